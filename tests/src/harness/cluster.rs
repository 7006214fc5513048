use super::mount::metrics;
use super::{
    Admin, Delay, FalseClock, Mount, Narrow, Net, Process, SmallDisk, baton, baton_in, eventually, eventually_ok,
    guardian, sized,
};
use baton_proto::v1::StatusReply;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// A cluster of `baton node` processes on this machine.
pub struct Cluster {
    nodes: Vec<Node>,
    /// `iplist.txt` and `tree.txt`, if these files name the nodes.
    plain: Option<(PathBuf, PathBuf)>,
    /// Further words on every node's command line.
    options: Vec<String>,
    /// Whether the nodes fill their logs with zeros in advance, as they do outside of tests.
    prefills: bool,
}

struct Node {
    id: u64,
    address: String,
    data: PathBuf,
    process: Option<Process>,
    /// The addresses at which this node finds the others, if they are not the others' own.
    peers: Option<String>,
    /// The process that holds the node's network namespace, if that is not the test's own.
    holder: Option<u32>,
    /// The clock that the node believes, if that is not the machine's.
    clock: Option<FalseClock>,
    /// Further words on this node's command line alone.
    options: Vec<String>,
}

/// The state of a node, by its own account.
#[derive(Debug)]
pub struct NodeState {
    pub leader: Option<u64>,
    pub applied: u64,
    pub slices: u64,
    pub votes: bool,
}

impl Cluster {
    /// Starts three nodes, and waits until they have a leader.
    pub fn start() -> Cluster {
        let folder = guardian::folder("cluster");
        Cluster::start_in(&(1..=3).map(|id| folder.join(format!("node-{id}"))).collect::<Vec<_>>())
    }

    /// Starts three nodes that save nothing for the sake of a test.
    pub fn start_for_measuring() -> Cluster {
        let mut cluster = Cluster::plan(&[(); 3].map(|()| guardian::folder("node")));
        cluster.prefills = true;
        cluster.start_all();
        cluster
    }

    /// Starts a node for each data folder.
    pub fn start_in(folders: &[PathBuf]) -> Cluster {
        Cluster::start_told(folders, &[])
    }

    /// Does the same, with further words on each node's command line.
    pub fn start_told(folders: &[PathBuf], options: &[&str]) -> Cluster {
        let mut cluster = Cluster::plan(folders);
        cluster.options = options.iter().map(|option| option.to_string()).collect();
        cluster.start_all();
        cluster
    }

    /// Waits until every node votes. A new cluster works as soon as a majority does, and that majority has nobody to
    /// spare.
    fn wait_formed(&self) {
        self.leader();
        self.ids().into_iter().for_each(|id| self.wait_caught_up_in_log(id, Duration::from_secs(60)));
    }

    /// Plans a cluster as [`Self::start_in`] does, and starts nothing yet.
    pub fn plan(folders: &[PathBuf]) -> Cluster {
        let addresses = free_addresses(folders.len());
        let nodes = folders.iter().zip(1..).zip(addresses);
        let nodes = nodes.map(|((data, id), address)| Node {
            id,
            address,
            data: data.clone(),
            process: None,
            peers: None,
            holder: None,
            clock: None,
            options: Vec::new(),
        });
        Cluster { nodes: nodes.collect(), plain: None, options: Vec::new(), prefills: sized(false, true) }
    }

    /// Gives one node further words on its command line, from its next start on.
    pub fn tell(&mut self, id: u64, options: &[&str]) {
        self.node_mut(id).options = options.iter().map(|option| option.to_string()).collect();
    }

    /// Gives each node a clock of its own, from its next start on.
    pub fn believe(&mut self, clocks: &[FalseClock]) {
        self.nodes.iter_mut().zip(clocks).for_each(|(node, clock)| node.clock = Some(clock.clone()));
    }

    /// Starts all nodes, and waits until they vote.
    pub fn start_all(&mut self) {
        self.ids().into_iter().for_each(|id| self.restart(id));
        self.wait_formed();
    }

    /// Returns a node's page of metrics. The node must have been told to serve it.
    pub fn metrics(&self, id: u64) -> String {
        let process = self.node(id).process.as_ref().expect("a node that runs");
        eventually("a node says where its metrics are", Duration::from_secs(20), || {
            process.said().contains("metrics at ").then(|| metrics(&process.said()))
        })
    }

    pub fn metric(&self, id: u64, name: &str) -> u64 {
        let page = self.metrics(id);
        let line = page.lines().find(|line| line.starts_with(&format!("{name}{{"))).expect("the metric");
        line.rsplit(' ').next().and_then(|value| value.parse().ok()).expect("a number")
    }

    /// Starts a node at each of the first places of a network (node 1 at place 0). Clocks of their own are optional.
    pub fn start_on(net: &Net, folders: &[PathBuf], clocks: &[FalseClock]) -> Cluster {
        let mut cluster = Cluster::plan(folders);
        for (place, node) in cluster.nodes.iter_mut().enumerate() {
            node.address = format!("{}:7400", net.address(place));
            node.holder = Some(net.holder(place));
            node.clock = clocks.get(place).cloned();
        }
        cluster.start_all();
        cluster
    }

    /// Starts all nodes from these two files.
    pub fn start_from(&mut self, iplist: &Path, tree: &Path) {
        self.plain = Some((iplist.to_owned(), tree.to_owned()));
        self.start_all();
    }

    pub fn ids(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    fn node(&self, id: u64) -> &Node {
        self.nodes.iter().find(|node| node.id == id).expect("a node of the cluster")
    }

    fn node_mut(&mut self, id: u64) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id == id).expect("a node of the cluster")
    }

    pub fn address(&self, id: u64) -> &str {
        &self.node(id).address
    }

    pub fn data(&self, id: u64) -> &Path {
        &self.node(id).data
    }

    /// Returns the output of all running nodes so far.
    pub(super) fn said(&self) -> String {
        self.nodes.iter().filter_map(|node| node.process.as_ref()).map(Process::said).collect()
    }

    pub fn process(&mut self, id: u64) -> &mut Process {
        self.node_mut(id).process.as_mut().expect("a node that runs")
    }

    /// All addresses, as `baton mount` takes them.
    pub fn addresses(&self) -> String {
        self.nodes.iter().map(|node| node.address.clone()).collect::<Vec<_>>().join(",")
    }

    /// Starts three nodes, the last of which is this far away from the others. Also returns the address at which
    /// somebody near the last node finds the first.
    pub fn start_apart(each_way: Duration) -> (Cluster, String) {
        let folder = guardian::folder("cluster");
        let mut cluster = Cluster::plan(&(1..=3).map(|id| folder.join(format!("node-{id}"))).collect::<Vec<_>>());
        let far = |id: u64| Delay::to(cluster.address(id), each_way).address();
        let (one, two, three) = (far(1), far(2), far(3));
        let near = |id: u64| cluster.address(id).to_owned();
        let here = format!("1={},2={},3={three}", near(1), near(2));
        let there = format!("1={one},2={two},3={}", near(3));
        for (id, peers) in [(1, &here), (2, &here), (3, &there)] {
            cluster.node_mut(id).peers = Some(peers.clone());
        }
        cluster.start_all();
        (cluster, one)
    }

    /// Starts three nodes, the last of which is this far away from everybody, mounts too.
    pub fn start_with_one_far(each_way: Duration) -> Cluster {
        let mut cluster = Cluster::plan(&[(); 3].map(|()| guardian::folder("node")));
        let far = Delay::to(cluster.address(3), each_way).address();
        let peers = format!("1={},2={},3={far}", cluster.address(1), cluster.address(2));
        cluster.nodes.iter_mut().for_each(|node| node.peers = Some(peers.clone()));
        cluster.start_all();
        cluster
    }

    /// Starts three nodes with a slow link to each of them, for the others and for mounts.
    pub fn start_with_narrow_ways(bytes_a_second: u32) -> Cluster {
        let mut cluster = Cluster::plan(&[(); 3].map(|()| guardian::folder("node")));
        let way = |id: u64| format!("{id}={}", Narrow::to(cluster.address(id), bytes_a_second).address());
        let peers = [1, 2, 3].map(way).join(",");
        cluster.nodes.iter_mut().for_each(|node| node.peers = Some(peers.clone()));
        cluster.start_all();
        cluster
    }

    /// Starts three nodes, each of which is this far away from the others, with further words on their command lines.
    pub fn start_all_apart(each_way: Duration, options: &[&str]) -> Cluster {
        let mut cluster = Cluster::plan(&[(); 3].map(|()| guardian::folder("node")));
        let far = [1, 2, 3].map(|id| Delay::to(cluster.address(id), each_way).address());
        for id in cluster.ids() {
            let way = |to: u64| format!("{to}={}", if to == id { cluster.address(id) } else { &far[to as usize - 1] });
            cluster.node_mut(id).peers = Some([1, 2, 3].map(way).join(","));
            cluster.tell(id, options);
        }
        cluster.start_all();
        cluster
    }

    /// Returns the address at which one node finds another.
    pub fn way(&self, from: u64, to: u64) -> String {
        let peers = self.node(from).peers.clone().unwrap_or_else(|| self.peers());
        let way = peers.split(',').find_map(|peer| peer.strip_prefix(&format!("{to}=")));
        way.expect("a node of the cluster").to_owned()
    }

    /// Returns the node that a mount works with, according to the nodes themselves.
    pub fn node_of(&self, mount: &Mount) -> u64 {
        let at = mount.dir().to_str().expect("a name in UTF-8");
        let has_it = |id: &u64| {
            let mounts = Admin::new(self.address(*id)).status().map(|status| status.mounts).unwrap_or_default();
            mounts.iter().any(|mount| mount.client.ends_with(at) && mount.node == *id)
        };
        eventually(&format!("one node has the mount at {at}"), Duration::from_secs(20), || {
            let mut having = self.running().filter(has_it);
            having.next().filter(|_| having.next().is_none())
        })
    }

    /// Mounts the cluster with the nodes' addresses in this order. The mount stays with the first while that works.
    pub fn mount_by(&self, order: &[u64]) -> Mount {
        Mount::start_with(&order.iter().map(|id| self.address(*id)).collect::<Vec<_>>().join(","), &["-o", "stay"])
    }

    /// Returns the list of peers, as `baton node` takes it.
    pub fn peers(&self) -> String {
        self.nodes.iter().map(|node| format!("{}={}", node.id, node.address)).collect::<Vec<_>>().join(",")
    }

    pub fn mount(&self) -> Mount {
        Mount::start(&self.addresses())
    }

    /// Starts one more node on an empty folder, which gets its number by asking the cluster. Returns when the node
    /// runs.
    pub fn join(&mut self) -> u64 {
        let folder = guardian::unused("joined");
        let address = free_address();
        let mut command = baton();
        command.args(["node", "--join", &self.addresses(), "--listen", &address]).args(&self.options);
        command.args(["--metrics", "none", "--data"]);
        command.arg(&folder).env("BATON_LOG", "info");
        let mut process = Process::start("joined", command);
        process.wait_for_line("node ", Duration::from_secs(20));
        let said = process.said();
        let number = said.lines().find_map(|line| line.strip_prefix("the cluster took this node in as node "));
        let id = number.and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("it has no number:\n{said}"));
        self.nodes.push(Node {
            id,
            address,
            data: folder,
            process: Some(process),
            peers: None,
            holder: None,
            clock: None,
            options: Vec::new(),
        });
        id
    }

    /// Removes a node for good, as an operator does, and waits until its process has ended by itself.
    pub fn remove(&mut self, id: u64, within: Duration) {
        let rm = self.begin_removal(id);
        self.removed(id, rm, within);
    }

    pub fn begin_removal(&self, id: u64) -> Process {
        let others: Vec<&str> = self.nodes.iter().filter(|n| n.id != id).map(|n| n.address.as_str()).collect();
        let mut command = baton();
        command.args(["member", "rm", &others.join(","), &id.to_string()]);
        Process::start("member-rm", command)
    }

    pub fn removed(&mut self, id: u64, mut rm: Process, within: Duration) {
        let status = rm.wait_for_end(within);
        assert!(status.success(), "baton member rm:\n{}", rm.said());
        let at = self.nodes.iter().position(|node| node.id == id).expect("a node of the cluster");
        let mut node = self.nodes.remove(at);
        if let Some(process) = &mut node.process {
            let status = process.wait_for_end(Duration::from_secs(20));
            let said = process.said();
            assert!(said.contains("this node was removed from its cluster"), "it does not say why it ended:\n{said}");
            assert_eq!(status.code(), Some(5), "the exit code after which systemd does not start it again");
        }
    }

    /// Stops a node with SIGTERM, and starts it again when it has ended.
    pub fn restart_in_good_order(&mut self, id: u64) {
        let process = self.process(id);
        process.signal(rustix::process::Signal::TERM);
        let status = process.wait_for_end(Duration::from_secs(20));
        assert!(status.success(), "node {id} ends with {status}:\n{}", process.said());
        self.restart(id);
    }

    /// Kills a node with SIGKILL. The process is gone when this returns.
    pub fn kill(&mut self, id: u64) {
        self.node_mut(id).process = None;
    }

    /// Sends SIGKILL to all nodes before waiting for any.
    pub fn kill_all(&mut self) {
        for node in &self.nodes {
            if let Some(process) = &node.process {
                process.signal(rustix::process::Signal::KILL);
            }
        }
        for node in &mut self.nodes {
            node.process = None;
        }
    }

    pub fn restart(&mut self, id: u64) {
        let mut process = self.begin(id);
        process.wait_for_line("node ", Duration::from_secs(20));
        self.node_mut(id).process = Some(process);
    }

    /// Starts a node that may have a reason not to start. Returns whether it runs.
    pub fn try_restart(&mut self, id: u64) -> bool {
        let mut process = self.begin(id);
        let started = eventually("a node starts or gives up", Duration::from_secs(20), || {
            let runs = process.is_running();
            let listens = process.said().lines().any(|line| line.starts_with("node "));
            (listens || !runs).then_some(runs)
        });
        if started {
            self.node_mut(id).process = Some(process);
        } else {
            assert!(process.said().contains("baton: "), "it does not say why:\n{}", process.said());
        }
        started
    }

    /// Whether a node's process runs. A process that ended by itself is forgotten.
    pub fn is_running(&mut self, id: u64) -> bool {
        let process = &mut self.node_mut(id).process;
        if process.as_mut().is_some_and(|process| !process.is_running()) {
            *process = None;
        }
        process.is_some()
    }

    /// Starts one node's process. The caller has to wait for it.
    pub fn begin(&self, id: u64) -> Process {
        let node = self.node(id);
        // A node that joined finds in its folder who it is, and the others know of it without this list.
        let peers = node.peers.clone().unwrap_or_else(|| self.peers());
        let mut command = baton_in(node.holder);
        command.args(["node", "--id", &id.to_string(), "--listen", &node.address]);
        command.args(&self.options).args(&node.options);
        match &self.plain {
            Some((iplist, tree)) => command.arg("--iplist").arg(iplist).arg("--tree").arg(tree),
            None => command.args(["--peers", &peers]),
        };
        if !self.options.iter().chain(&node.options).any(|option| option == "--metrics") {
            command.args(["--metrics", "none"]);
        }
        command.arg("--data").arg(&node.data).env("BATON_LOG", "info");
        // Hundreds of nodes would write 32 MiB of zeros each. On a small disk, that room is a part of the test.
        if !self.prefills && !SmallDisk::has(&node.data) {
            command.env("BATON_PREFILL", "0");
        }
        if let Some(clock) = &node.clock {
            clock.give_to(&mut command);
        }
        Process::start(&format!("node-{id}"), command)
    }

    /// Sets the `--peers` of a node's next start.
    pub fn tell_peers(&mut self, id: u64, peers: &str) {
        self.node_mut(id).peers = Some(peers.to_owned());
    }

    /// Gives a stopped node another address, and does not tell the other nodes.
    pub fn move_away(&mut self, id: u64) {
        let told = self.peers();
        self.nodes.iter_mut().filter(|node| node.id != id).for_each(|node| node.peers = Some(told.clone()));
        self.node_mut(id).address = free_address();
    }

    /// Removes everything that a node kept. The node must not run.
    pub fn wipe(&mut self, id: u64) {
        let node = self.node(id);
        assert!(node.process.is_none(), "node {id} runs");
        std::fs::remove_dir_all(&node.data).expect("a data folder that can be removed");
    }

    /// Returns the running leader that a majority knows.
    pub fn leader(&self) -> u64 {
        eventually("a leader that a majority knows", Duration::from_secs(30), || {
            let leaders: Vec<u64> = self.running().filter_map(|id| self.state(id)?.leader).collect();
            let majority = self.nodes.len() / 2 + 1;
            // The others go on naming a leader for a moment after it was killed.
            self.running().find(|one| leaders.iter().filter(|other| *other == one).count() >= majority)
        })
    }

    /// Returns a node that does not lead.
    pub fn follower(&self) -> u64 {
        let leader = self.leader();
        self.ids().into_iter().find(|id| *id != leader).expect("several nodes")
    }

    /// Makes one of these nodes lead: any other leader is killed and started again.
    pub fn lead_from(&mut self, wanted: &[u64]) {
        while let leader = self.leader()
            && !wanted.contains(&leader)
        {
            // In a new cluster the last node may not vote yet, and the others are no majority without it.
            self.running().for_each(|id| self.wait_caught_up_in_log(id, Duration::from_secs(60)));
            self.kill(leader);
            let another = || Some(self.leader()).filter(|now| *now != leader);
            eventually("another leader", Duration::from_secs(30), another);
            self.restart(leader);
        }
    }

    fn running(&self) -> impl Iterator<Item = u64> {
        self.nodes.iter().filter(|node| node.process.is_some()).map(|node| node.id)
    }

    /// Returns a node's state; `None` if the node does not answer.
    pub fn state(&self, id: u64) -> Option<NodeState> {
        let status = Admin::new(self.address(id)).status()?;
        let me = status.nodes.iter().find(|node| node.id == id)?;
        let not_yet = |line: &String| line.contains("does not vote") || line.contains("waiting to hear");
        let votes = !status.health.iter().any(not_yet);
        Some(NodeState { leader: status.leader, applied: me.applied, slices: me.slices, votes })
    }

    /// Returns everything that a running node says of the cluster.
    pub fn status(&self, id: u64) -> StatusReply {
        eventually("a node answers", Duration::from_secs(20), || Admin::new(self.address(id)).status())
    }

    /// Waits until a node votes, has applied all that the others had applied when this was called, and holds as many
    /// slices.
    pub fn wait_caught_up(&self, id: u64, within: Duration) {
        let others: Vec<u64> = self.running().filter(|other| *other != id).collect();
        let of_others = || others.iter().filter_map(|other| self.state(*other)).collect::<Vec<NodeState>>();
        let applied = of_others().iter().map(|state| state.applied).max().unwrap_or(0);
        // The others may still hold slices that were deleted a moment ago, so their number is asked for again each
        // time.
        let slices = || of_others().iter().map(|state| state.slices).max().unwrap_or(0);
        let full = |now: &NodeState| now.votes && now.applied >= applied && now.slices >= slices();
        let what = format!("node {id} votes, has applied {applied} and holds as many slices as the others");
        eventually(&what, within, || self.state(id).filter(full));
    }

    /// Waits until a node has applied all that the others had applied when this was called, and may vote.
    pub fn wait_caught_up_in_log(&self, id: u64, within: Duration) {
        let others = self.running().filter(|other| *other != id).collect::<Vec<_>>();
        let applied = others.iter().filter_map(|other| Some(self.state(*other)?.applied)).max().unwrap_or(0);
        let full = |now: &NodeState| now.votes && now.applied >= applied;
        eventually(&format!("node {id} has applied {applied}"), within, || self.state(id).filter(full));
    }

    /// Waits until a node has every slice that is listed for it.
    pub fn wait_has_its_slices(&self, id: u64, within: Duration) {
        eventually_ok(within, || {
            let status = self.status(self.leader());
            let has_all = status.nodes.iter().any(|node| node.id == id && node.lacks == Some(0));
            has_all.then_some(()).ok_or_else(|| format!("node {id} has what it should have, and not {status:#?}"))
        });
    }

    /// Runs `baton fsck --deep`. Returns its output, as an error if it found something.
    pub fn deep_check(&self, more: &[&str]) -> Result<String, String> {
        let output = baton().args(["fsck", "--deep", &self.addresses()]).args(more).output().expect("baton starts");
        let said = [output.stdout, output.stderr].map(|said| String::from_utf8_lossy(&said).into_owned()).concat();
        if output.status.success() { Ok(said) } else { Err(said) }
    }

    /// Returns how many `what` ("slices", "extents") the files consist of. A check counts them even if a node is dead.
    pub fn counted(&self, what: &str) -> u64 {
        let (Ok(said) | Err(said)) = self.deep_check(&[]);
        let (before, _) = said.split_once(&format!(" {what}")).expect("their number");
        let number = before.rsplit([' ', '\n']).next().and_then(|number| number.parse().ok());
        number.expect("a number")
    }

    /// Runs `baton fsck` on every node that runs. None may find a problem.
    pub fn assert_sound(&self) {
        for id in self.running() {
            let output = baton().args(["fsck", self.address(id)]).output().expect("baton starts");
            let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
            assert!(output.status.success(), "baton fsck of node {id}:\n{out}{err}");
        }
    }
}

impl Drop for Cluster {
    /// Removes the data folders. Each may have a log of 32 MiB, and the tests start hundreds of nodes.
    fn drop(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.process = None);
        if !guardian::keeps() {
            self.nodes.iter().for_each(|node| _ = std::fs::remove_dir_all(&node.data));
        }
    }
}

/// Returns an address on which nothing listens, and which no other test gets.
pub fn free_address() -> String {
    free_addresses(1).remove(0)
}

/// Returns addresses on which nothing listens. Their ports are below the range from which the kernel picks ports by
/// itself. So a node that is down cannot find another test's listener in its place, or a connection of its own.
fn free_addresses(count: usize) -> Vec<String> {
    const PORTS: std::ops::Range<u32> = 10_000..32_000;
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Test programs that run at the same time begin at different places.
    let first = std::process::id().wrapping_mul(2_654_435_761) >> 8;
    let port = || PORTS.start + (first + NEXT.fetch_add(1, Ordering::Relaxed)) % (PORTS.end - PORTS.start);
    let free = std::iter::repeat_with(port).map(|port| format!("127.0.0.1:{port}"));
    // A trial listener could live on in a child that another test starts at this moment.
    free.filter(|address| TcpStream::connect(address).is_err()).take(count).collect()
}
