use super::{Net, Process, baton, baton_in, guardian, is_root};
use rustix::mount::{UnmountFlags, unmount};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const READY: Duration = Duration::from_secs(40);

/// Fails if mounts are impossible here. Otherwise a test of mounts would pass without having tested anything.
pub fn need_fuse() {
    assert!(
        Path::new("/dev/fuse").exists(),
        "/dev/fuse is missing: the tests of real mounts need it (modprobe fuse; in a container --device /dev/fuse and \
         --cap-add SYS_ADMIN)"
    );
}

/// A directory for a mount. When this is dropped, whatever is mounted there is gone.
pub(super) struct Mountpoint(pub(super) PathBuf);

impl Mountpoint {
    pub(super) fn new() -> Mountpoint {
        need_fuse();
        Mountpoint(guardian::folder("mnt"))
    }

    pub(super) fn is_mounted(&self) -> bool {
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        mounts.lines().any(|line| line.split(' ').nth(1).is_some_and(|at| Path::new(at) == self.0))
    }

    fn detach(&self) {
        if !self.is_mounted() {
            return;
        }
        if is_root() {
            let _unmounted_meanwhile = unmount(&self.0, UnmountFlags::DETACH);
        } else {
            let quiet = Command::new("fusermount3").arg("-uz").arg(&self.0).stderr(Stdio::null()).status();
            let _unmounted_meanwhile = quiet;
        }
    }
}

impl Drop for Mountpoint {
    fn drop(&mut self) {
        self.detach();
    }
}

/// A `baton mount` process.
pub struct Mount {
    process: Process,
    at: Mountpoint,
}

impl Mount {
    pub fn start(addresses: &str) -> Mount {
        Mount::begin(addresses).ready()
    }

    /// Starts a mount with more words on its command line.
    pub fn start_with(addresses: &str, more: &[&str]) -> Mount {
        Mount::begin_with(addresses, more).ready()
    }

    /// Starts a mount on a directory below a folder of the test.
    pub fn start_on(at: PathBuf, addresses: &str) -> Mount {
        Mount::begin_on(Mountpoint(at), None, Some(addresses), &[]).ready()
    }

    /// Starts a mount, and does not wait until it is ready.
    pub fn begin(addresses: &str) -> Mount {
        Mount::begin_with(addresses, &[])
    }

    /// Starts a mount at a place of a network of the test's own.
    pub fn start_at(net: &Net, place: usize, addresses: &str) -> Mount {
        Mount::start_at_with(net, place, addresses, &[])
    }

    pub fn start_at_with(net: &Net, place: usize, addresses: &str, more: &[&str]) -> Mount {
        Mount::begin_in(Some(net.holder(place)), Some(addresses), more).ready()
    }

    /// Starts a mount at a place where it has to find the cluster by itself.
    pub fn find_at(net: &Net, place: usize) -> Mount {
        Mount::begin_in(Some(net.holder(place)), None, &[]).ready()
    }

    fn ready(mut self) -> Mount {
        self.process.wait_for_line("ready", READY);
        self
    }

    fn begin_with(addresses: &str, more: &[&str]) -> Mount {
        Mount::begin_in(None, Some(addresses), more)
    }

    fn begin_in(holder: Option<u32>, addresses: Option<&str>, more: &[&str]) -> Mount {
        Mount::begin_on(Mountpoint::new(), holder, addresses, more)
    }

    fn begin_on(at: Mountpoint, holder: Option<u32>, addresses: Option<&str>, more: &[&str]) -> Mount {
        let mut command = baton_in(holder);
        // `BATON_DURABLE=op` keeps the mounts of the tests from working ahead.
        let durable = std::env::var("BATON_DURABLE").map(|when| format!("-odurable={when}"));
        command.arg("mount").args(addresses).arg(&at.0).args(durable).args(more);
        command.env("BATON_LOG", "info").env_remove("BATON_CLUSTER");
        if is_root() {
            command.args(["-o", "allow_other"]);
        }
        Mount { process: Process::start("mount", command), at }
    }

    /// Returns a path on the mount.
    pub fn path(&self, name: &str) -> PathBuf {
        self.at.0.join(name)
    }

    pub fn dir(&self) -> &Path {
        &self.at.0
    }

    /// Makes a new directory on the mount, for one test.
    pub fn folder(&self, name: &str) -> PathBuf {
        let folder = self.path(name);
        std::fs::create_dir(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
        folder
    }

    /// Waits until the nodes have all changes of the mount.
    pub fn sync(&self) {
        std::fs::File::open(self.dir()).and_then(|root| root.sync_all()).expect("the mount is synced");
    }

    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Returns the page of metrics that the mount serves, if it was told to.
    pub fn metrics(&self) -> String {
        metrics(&self.process.said())
    }

    /// Returns the number of calls of one kind so far. The kernel must have made one.
    pub fn calls(&self, kind: &str) -> u64 {
        let (page, label) = (self.metrics(), format!("call=\"{kind}\""));
        let line = page.lines().find(|line| line.contains("call_seconds_count") && line.contains(&label));
        line.unwrap_or_else(|| panic!("no {kind} in {page}")).rsplit(' ').next().unwrap().parse().unwrap()
    }

    /// Returns the number of messages of one kind that the mount has sent so far.
    pub fn sent(&self, kind: &str) -> u64 {
        self.count_of("baton_mount_messages_sent_total", kind)
    }

    /// Returns the number of messages of one kind that the mount has received so far.
    pub fn received(&self, kind: &str) -> u64 {
        self.count_of("baton_mount_messages_received_total", kind)
    }

    /// Returns the sum of a metric, whose name is given without `baton_mount_`.
    pub fn metric(&self, name: &str) -> u64 {
        sum_without(&self.metrics(), &format!("baton_mount_{name}"), &[])
    }

    fn count_of(&self, metric: &str, kind: &str) -> u64 {
        let page = self.metrics();
        sum_without(&page, metric, &[]) - sum_without(&page, metric, &[kind])
    }

    /// Kills the mount with SIGKILL. The mount point is free again when this returns.
    pub fn kill(mut self) {
        self.process.kill();
    }
}

/// Returns the page of metrics from the address that a process printed.
pub(super) fn metrics(said: &str) -> String {
    let at = said.lines().find_map(|line| line.strip_prefix("metrics at http://")?.strip_suffix("/metrics"));
    let mut stream = TcpStream::connect(at.expect("a line that says where the metrics are")).expect("a connection");
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("a request");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    let (head, page) = answer.split_once("\r\n\r\n").expect("a head and a page");
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    page.to_owned()
}

/// Returns the sum of a metric's lines that have none of these kinds.
pub fn sum_without(page: &str, metric: &str, kinds: &[&str]) -> u64 {
    let lines = page.lines().filter(|line| line.starts_with(&format!("{metric}{{")));
    let counted = lines.filter(|line| !kinds.iter().any(|kind| line.contains(&format!("kind=\"{kind}\""))));
    counted.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

/// A `baton up` process.
pub struct Up {
    process: Process,
    at: Vec<Mountpoint>,
}

impl Up {
    pub fn start(data: &Path, mounts: usize) -> Up {
        let at: Vec<Mountpoint> = (0..mounts).map(|_| Mountpoint::new()).collect();
        let mut command = baton();
        command
            .args(["up", "--metrics", "127.0.0.1:0"])
            .arg("--data")
            .arg(data)
            .args(at.iter().map(|at| &at.0))
            .env("BATON_LOG", "info");
        let mut process = Process::start("up", command);
        process.wait_for_line("ready", READY);
        Up { process, at }
    }

    pub fn dir(&self, mount: usize) -> &Path {
        &self.at[mount].0
    }

    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Returns the page of metrics that the process serves.
    pub fn metrics(&self) -> String {
        metrics(&self.process.said())
    }

    /// Returns the address on which the first node listens.
    pub fn address(&self) -> String {
        let said = self.process.said();
        let line = said.lines().find(|line| line.starts_with("node ")).expect("a node says where it listens");
        line.rsplit(' ').next().unwrap_or_default().to_owned()
    }
}
