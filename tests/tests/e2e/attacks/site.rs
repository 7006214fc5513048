//! A cluster with its operator's shell.

use baton_proto::connection::Credentials;
use baton_tests::harness::{Cluster, Mount, Place, eventually_ok, folder};
use std::time::Duration;

pub(super) const SOON: Duration = Duration::from_secs(20);

pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) shell: Place,
}

impl Site {
    pub(super) fn start(nodes: usize) -> Site {
        Site::of(Cluster::start_in(&(0..nodes).map(|_| folder("node")).collect::<Vec<_>>()))
    }

    pub(super) fn of(cluster: Cluster) -> Site {
        Site { shell: Place::new(&cluster, "site"), cluster }
    }

    /// Returns an invitation.
    pub(super) fn invite(&self, name_and_rights: &str) -> String {
        self.shell.sh(&format!("baton invite {name_and_rights}")).split_whitespace().last().unwrap().to_owned()
    }

    /// Has a guest admitted, and waits until all nodes know. The key file has the guest's name, in the shell's folder.
    pub(super) fn guest(&self, name: &str, rights: &str) -> Credentials {
        self.shell.sh(&format!("baton accept --key {name} {}", self.invite(&format!("{name} {rights}"))));
        self.cluster.ids().into_iter().for_each(|id| self.cluster.wait_caught_up_in_log(id, SOON));
        Credentials::guest(&self.shell.here.join(name)).unwrap()
    }

    /// Mounts the tree as a new guest does.
    pub(super) fn mount(&self, name: &str, rights: &str) -> Mount {
        let (key, invitation) = (self.shell.here.join(name), self.invite(&format!("{name} {rights}")));
        Mount::start_with(&self.cluster.addresses(), &["--key", key.to_str().unwrap(), "--invitation", &invitation])
    }

    /// Waits until a node has logged the refusal of somebody, with these words.
    #[track_caller]
    pub(super) fn logged(&mut self, who: &str, words: &str) {
        eventually_ok(SOON, || {
            let logs: String = self.cluster.ids().into_iter().map(|id| self.cluster.process(id).said()).collect();
            let has = logs.lines().any(|line| line.contains(&format!("refused {who}")) && line.contains(words));
            has.then_some(()).ok_or(format!("a node logs {who:?} with {words:?}"))
        });
    }
}
