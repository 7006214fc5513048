//! Finds out which node to start, if the command line does not say its number.
//!
//! ```text
//!   the folder is a node's   -->  that node goes on
//!   --new                    -->  node 1 of a new cluster
//!   --join ADDR              -->  the number that this cluster gives it
//!   --join                   -->  the same, of the only cluster on the local network
//!   none of them             -->  nothing, and what could be typed
//! ```

use super::{Node, given, plain};
use crate::commands::member;
use crate::failure::Failure;
use crate::say::{complain, say};
use crate::{local_network, names};
use baton_core::node::Topology;
use baton_core::types::{Members, NodeId};
use baton_node::config::{check_address, is_loopback};
use baton_node::{NodeConfig, own_address, topology};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::path::Path;
use std::time::Duration;

const PORT: u16 = 7400;
/// Every address of this machine.
const EVERYWHERE: &str = "0.0.0.0:7400";
/// The time to find a cluster. Machines that start at the same time find the first of them only when its cluster has
/// formed.
const FOUND_WITHIN: Duration = Duration::from_secs(60);

impl Node {
    /// Returns the node's configuration and the socket at which it listens. Everything that could keep the node from
    /// starting is checked before a cluster takes the node in, because a member that never comes must be removed by
    /// hand.
    pub(super) fn by_itself(&self) -> Result<(NodeConfig, TcpListener), Failure> {
        let data = self.data.clone().ok_or_else(|| given("data"))?;
        let known = baton_node::whose(&data)?;
        let before = known.as_ref().and_then(|(id, members)| members.nodes.get(id)).map(|me| me.address.as_str());
        let listen = self.listen.clone().unwrap_or_else(|| listens(before));
        let edges = self.tree.as_deref().map(|file| plain(file, topology::parse_tree)).transpose()?.unwrap_or_default();
        let regions = self.regions()?;
        check_address("--listen", &listen)?;
        if let Some(address) = &self.advertise {
            check_address("--advertise", address)?;
        }
        if known.is_none() && !self.new && self.join.is_none() {
            return Err(nothing_to_do(&data));
        }
        let listener = baton_node::listen(&listen)?;
        let at = listener.local_addr().map_err(Failure::io("find out where this node listens"))?;
        let (id, members) = match known {
            Some(known) => known,
            None if self.new => {
                (NodeId(1), Members::founding([(NodeId(1), self.address(&listen, at, own_address::first()))]))
            }
            None => self.taken_in(&data, &listen, at)?,
        };
        let mut peers: BTreeMap<_, _> = members.nodes.into_iter().map(|(id, member)| (id, member.address)).collect();
        if let Some(address) = &self.advertise {
            peers.insert(id, address.clone());
        }
        let topology = Topology { edges, ..Topology::default() };
        let (away_after, announce, serves) = (self.away_after(), !self.no_announce, self.serves());
        let mut config = NodeConfig { id, listen, data, peers, topology, away_after, announce, serves }.checked()?;
        // The regions may also name nodes that are yet to come, so they are added after the check.
        config.topology.regions = regions;
        Ok((config, listener))
    }

    /// Returns the address at which the others reach this node: the advertised address, or else the one at which the
    /// node listens. If the node listens everywhere, that is this machine's own address.
    fn address(&self, listen: &str, at: SocketAddr, own: Option<IpAddr>) -> String {
        match (&self.advertise, own) {
            (Some(told), _) => told.clone(),
            (None, _) if !at.ip().is_unspecified() => listen.to_owned(),
            (None, Some(own)) => SocketAddr::new(own, at.port()).to_string(),
            (None, None) => {
                complain!(
                    "this machine is in no network: only its own programs will reach this node (--advertise ADDR says more)"
                );
                SocketAddr::new(Ipv4Addr::LOCALHOST.into(), at.port()).to_string()
            }
        }
    }

    fn taken_in(&self, data: &Path, listen: &str, at: SocketAddr) -> Result<(NodeId, Members), Failure> {
        let folder = baton_node::claim(data)?;
        let cluster = match self.join.as_ref().and_then(Option::as_ref) {
            Some(named) => resolved(named, at)?,
            None => on_the_local_network()?,
        };
        let own = cluster.iter().find_map(own_address::towards);
        let address = self.address(listen, at, own);
        let (id, members) = member::join(&cluster, &address)?;
        baton_node::prepare(folder, id, &members)?;
        say!("the cluster took this node in as node {id}");
        Ok((id, members))
    }
}

/// Returns the default address at which a node listens: every address of the machine, at the port at which the others
/// reached the node before. A node that only its own machine could reach stays on loopback.
fn listens(before: Option<&str>) -> String {
    let Some(before) = before else { return EVERYWHERE.into() };
    match before.rsplit_once(':') {
        Some(_) if is_loopback(before) => before.to_owned(),
        Some((_, port)) => format!("0.0.0.0:{port}"),
        None => EVERYWHERE.into(),
    }
}

/// Returns the addresses that the user named. A name can stand for several machines. This one may be among them, and a
/// node cannot ask itself.
fn resolved(named: &str, me: SocketAddr) -> Result<Vec<String>, Failure> {
    let with_port = |name: &str| if name.contains(':') { name.to_owned() } else { format!("{name}:{PORT}") };
    let named: Vec<String> = named.split(',').map(|name| with_port(name.trim())).collect();
    let mut found = Vec::new();
    for address in names::addresses(&named.join(","))? {
        match address.to_socket_addrs() {
            Ok(all) => {
                let is_me = |at: &SocketAddr| at.port() == me.port() && own_address::is_own(at.ip());
                found.extend(all.filter(|at| !is_me(at)).map(|at| at.to_string()));
            }
            // The attempt to connect will say what is wrong with this address.
            Err(_) => found.push(address),
        }
    }
    match found.is_empty() {
        true => Err(Failure::Usage(format!("--join {}: that is this node itself", named.join(",")))),
        false => Ok(found),
    }
}

fn on_the_local_network() -> Result<Vec<String>, Failure> {
    if let Some(cluster) = local_network::the_only_cluster(local_network::ANSWERED_WITHIN)? {
        return Ok(cluster);
    }
    say!("no cluster answers on the local network yet; waiting for one (baton node --new begins one)");
    let found = local_network::the_only_cluster(FOUND_WITHIN)?;
    found.ok_or_else(|| {
        Failure::Unreachable(format!(
            "no cluster answered on the local network for {} s. Begin one with baton node --new, or name a node with --join ADDR",
            FOUND_WITHIN.as_secs()
        ))
    })
}

/// Returns the failure that says what to type instead, and which clusters answer here.
fn nothing_to_do(data: &Path) -> Failure {
    let data = data.display();
    // If the network cannot be searched, the user can still name an address, and need not hear of it.
    let clusters = local_network::all().unwrap_or_default();
    let answers = match clusters.is_empty() {
        true => "No cluster answers on the local network".to_owned(),
        false => format!("These clusters answer on the local network:{}", local_network::listed(&clusters)),
    };
    Failure::Usage(format!(
        "{data} holds no node yet, and no cluster was named. {answers}\nTo join a cluster:  baton node \
         --join [ADDR] --data {data}\nTo begin a new one: baton node --new --data {data}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_listens_at_the_port_that_it_had() {
        assert_eq!(listens(None), "0.0.0.0:7400");
        assert_eq!(listens(Some("10.0.0.3:7500")), "0.0.0.0:7500");
        assert_eq!(listens(Some("127.0.0.1:7500")), "127.0.0.1:7500");
        assert_eq!(listens(Some("[::1]:7500")), "[::1]:7500");
    }

    #[test]
    fn named_addresses_get_a_port_and_are_not_this_node() {
        let me: SocketAddr = "0.0.0.0:7400".parse().unwrap();
        let found = |named: &str| resolved(named, me).map_err(|why| why.to_string());
        assert_eq!(found("192.0.2.1, 192.0.2.2:1"), Ok(vec!["192.0.2.1:7400".into(), "192.0.2.2:1".into()]));
        assert_eq!(found("127.0.0.1:7400,192.0.2.1"), Ok(vec!["192.0.2.1:7400".into()]));
        assert_eq!(found("127.0.0.1:7401"), Ok(vec!["127.0.0.1:7401".into()]), "another node of this machine");
        assert!(found("127.0.0.1").unwrap_err().contains("this node itself"));
    }
}
