//! Asks all nodes of a cluster at once, again and again, over connections that stay open.

use super::overview::{Overview, Report};
use crate::commands::{admin, told};
use crate::failure::Failure;
use baton_proto::v1::admin_client::AdminClient;
use baton_proto::v1::{ActivityRequest, StatusRequest};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use tonic::transport::Channel;

/// The time for a node to answer. A frozen node delays each overview by this much.
const PATIENCE: Duration = Duration::from_secs(2);

type Client = AdminClient<Channel>;

pub(crate) struct Observer {
    /// The addresses that were named, and those of the other nodes as last heard.
    named: Vec<String>,
    others: Vec<String>,
    clients: BTreeMap<String, Client>,
}

impl Observer {
    pub(crate) fn new(named: Vec<String>) -> Observer {
        Observer { named, others: Vec::new(), clients: BTreeMap::new() }
    }

    /// Returns the cluster as it is now. Fails only if no node answers.
    pub(crate) async fn look(&mut self) -> Result<Overview, Failure> {
        let first = match self.ask(self.named.clone()).await {
            Ok(reports) => reports,
            Err(why) => self.ask(self.others.clone()).await.map_err(|_| why)?,
        };
        let nodes = &Report::best(&first).status.nodes;
        self.others = nodes.iter().map(|node| node.address.clone()).collect();
        let unheard = nodes.iter().filter(|node| first.iter().all(|report| report.status.node != node.id));
        let unasked = unheard.map(|node| node.address.clone()).filter(|address| !self.named.contains(address));
        let more = self.ask(unasked.collect()).await.unwrap_or_default();
        Ok(Overview::of(first.into_iter().chain(more).collect()))
    }

    /// Returns the reports of the nodes that answer: at least one.
    async fn ask(&mut self, addresses: Vec<String>) -> Result<Vec<Report>, Failure> {
        let mut why = Failure::Unreachable(format!("nothing answered at {}", addresses.join(", ")));
        let (mut asked, mut reports) = (JoinSet::new(), Vec::new());
        for address in addresses {
            asked.spawn(tokio::time::timeout(PATIENCE, ask_one(self.clients.remove(&address), address)));
        }
        for answer in asked.join_all().await.into_iter().flatten() {
            match answer {
                Ok((address, client, report)) => {
                    self.clients.insert(address, client);
                    reports.push(report);
                }
                Err(failure) => why = failure,
            }
        }
        if reports.is_empty() { Err(why) } else { Ok(reports) }
    }
}

async fn ask_one(client: Option<Client>, address: String) -> Result<(String, Client, Report), Failure> {
    let mut client = match client {
        Some(client) => client,
        None => admin(std::slice::from_ref(&address)).await?,
    };
    let status = client.status(StatusRequest {}).await.map_err(told)?.into_inner();
    let activity = client.activity(ActivityRequest {}).await.map_err(told)?.into_inner();
    Ok((address, client, Report { status, activity }))
}
