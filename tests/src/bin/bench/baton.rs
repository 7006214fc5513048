//! A cluster that `bench` starts by itself: three node processes and two mount processes, with TLS.
//!
//! A mount moves to the nearest node that it can reach. So distant mounts get a network namespace of their own, from
//! which only the delayed ways lead to the nodes. With limited links, each of the five processes gets a namespace.

use baton_tests::harness::{Cluster, Delay, Mount, Net, folder};
use std::io;
use std::path::Path;
use std::time::Duration;

pub(crate) struct Baton {
    mounts: [Mount; 2],
    /// Ends after the mounts.
    _cluster: Cluster,
    /// The network with limited links, if there is one.
    net: Option<Net>,
}

/// The network between distant mounts and their nodes.
pub(crate) struct Distance {
    net: Net,
    each_way: Duration,
}

impl Distance {
    /// Makes the network, and moves this thread to the nodes' side of it.
    pub(crate) fn new(round_trip: Duration) -> io::Result<Distance> {
        let net = Net::start(1).ok_or_else(|| io::Error::other("--round-trip needs root, ip, nsenter and unshare"))?;
        net.enter();
        Ok(Distance { net, each_way: round_trip / 2 })
    }

    fn mount(&self, cluster: &Cluster, options: &[&str]) -> Mount {
        let mut ids = cluster.ids();
        let leader = cluster.leader();
        ids.sort_by_key(|id| *id != leader);
        let way = |id| Delay::at(Net::HUB, cluster.address(id), self.each_way).address();
        let ways = Vec::from_iter(ids.into_iter().map(way)).join(",");
        let metrics = format!("{}:0", self.net.address(0));
        Mount::start_at_with(&self.net, 0, &ways, &[options, &["--metrics", &metrics]].concat())
    }
}

impl Baton {
    /// Starts the cluster. `options` are those of `baton mount -o`, and may be empty.
    pub(crate) fn start(options: &str, distance: Option<&Distance>) -> Baton {
        let cluster = Cluster::start_for_measuring();
        let options = &words(options)[..];
        let mounts = [(); 2].map(|()| match distance {
            Some(distance) => distance.mount(&cluster, options),
            None => {
                Mount::start_with(cluster.address(cluster.leader()), &[options, &["--metrics", "127.0.0.1:0"]].concat())
            }
        });
        Baton { mounts, _cluster: cluster, net: None }
    }

    /// Starts the cluster on a network in which each node and each mount has a link of this rate.
    pub(crate) fn start_with_links(options: &str, mbit: u32) -> io::Result<Baton> {
        let net = Net::start(5).filter(|net| (0..5).all(|place| net.limit(place, mbit)));
        let net = net.ok_or_else(|| io::Error::other("--link needs root, ip, tc, nsenter and unshare"))?;
        net.enter();
        let cluster = Cluster::start_on(&net, &[(); 3].map(|()| folder("node")), &[]);
        let mounts = [3, 4].map(|place| {
            let metrics = format!("{}:0", net.address(place));
            let words = [words(options), vec!["--metrics", &metrics]].concat();
            Mount::start_at_with(&net, place, &cluster.addresses(), &words)
        });
        Ok(Baton { mounts, _cluster: cluster, net: Some(net) })
    }

    pub(crate) fn dirs(&self) -> [&Path; 2] {
        self.mounts.each_ref().map(Mount::dir)
    }

    /// Returns how many questions the second mount has sent so far, and how many directory entries it has received.
    pub(crate) fn traffic(&self) -> [u64; 2] {
        self.net.iter().for_each(Net::enter);
        [self.mounts[1].sent("ask"), self.mounts[1].metric("listed_total")]
    }
}

/// Returns the words on a mount's command line for these options.
fn words(options: &str) -> Vec<&str> {
    if options.is_empty() { Vec::new() } else { vec!["-o", options] }
}
