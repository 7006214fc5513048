//! A network of the test's own: each place has a network namespace with one address, and a bridge joins them.
//!
//! A namespace lives as long as the process that holds it. That process is one of the harness's, so the namespace ends
//! with the test, however that ends. Nothing of it is seen outside.
//!
//! A cut loses packets without a word, in the direction of the cut: the sender is told a wrong hardware address.

use super::{Process, baton_in, is_root, program};
use std::process::{Command, Stdio};
use std::time::Duration;

const NOBODY: &str = "02:00:00:00:00:99";

pub struct Net {
    hub: Process,
    places: Vec<Process>,
}

impl Net {
    /// The address of a thread that has [entered](Self::enter) the network.
    pub const HUB: &str = "10.77.0.254";

    /// Makes a network with this many places, or returns `None` with the reason printed if no namespaces can be made.
    pub fn start(places: usize) -> Option<Net> {
        if !is_root() {
            eprintln!("SKIPPED: network namespaces need root");
            return None;
        }
        if ["ip", "nsenter", "unshare"].iter().any(|name| program(name).is_none()) {
            return None;
        }
        let hub = namespace("hub");
        run(&hub, "ip link set lo up");
        run(&hub, "ip link add br0 type bridge");
        run(&hub, "ip link set br0 up");
        run(&hub, &format!("ip addr add {}/24 dev br0", Net::HUB));
        let mut net = Net { hub, places: Vec::new() };
        for at in 0..places {
            let place = namespace("place");
            run(&net.hub, &format!("ip link add v{at} type veth peer name eth0 netns {}", place.id()));
            run(&net.hub, &format!("ip link set v{at} master br0 up"));
            run(&place, "ip link set lo up");
            run(&place, &format!("ip addr add {}/24 dev eth0", net.address(at)));
            run(&place, "ip link set eth0 up");
            net.places.push(place);
        }
        Some(net)
    }

    pub fn address(&self, place: usize) -> String {
        format!("10.77.0.{}", place + 1)
    }

    /// Returns the process that holds the network namespace of this place.
    pub fn holder(&self, place: usize) -> u32 {
        self.places[place].id()
    }

    /// Returns the `baton` command as somebody at this place calls it. The command knows only the cluster that it
    /// finds.
    pub fn baton(&self, place: usize) -> Command {
        let mut command = baton_in(Some(self.holder(place)));
        command.env_remove("BATON_CLUSTER");
        command
    }

    /// Lets this thread, and everything that it starts from now on, talk to every place.
    pub fn enter(&self) {
        let namespace = std::fs::File::open(format!("/proc/{}/ns/net", self.hub.id())).expect("a namespace");
        let kind = Some(rustix::thread::LinkNameSpaceType::Network);
        rustix::thread::move_into_link_name_space(std::os::fd::AsFd::as_fd(&namespace), kind).expect("to enter it");
    }

    /// Limits a place's link in both directions, as a cable to a switch does. Returns false, with the reason printed, if
    /// this machine cannot do that.
    pub fn limit(&self, place: usize, mbit: u32) -> bool {
        let limit = |(end, device): (&Process, &str)| {
            let line = format!("tc qdisc replace dev {device} root tbf rate {mbit}mbit burst 256k latency 20ms");
            into(end.id()).args(line.split(' ')).stderr(Stdio::null()).status().is_ok_and(|status| status.success())
        };
        let is_limited = [(&self.places[place], "eth0"), (&self.hub, &format!("v{place}"))].into_iter().all(limit);
        if !is_limited {
            eprintln!("SKIPPED: a link's rate needs tc and the kernel's tbf");
        }
        is_limited
    }

    /// Returns the bytes that a place has received so far, and those that it has sent.
    pub fn traffic(&self, place: usize) -> [u64; 2] {
        let table = std::fs::read_to_string(format!("/proc/{}/net/dev", self.holder(place))).expect("the devices");
        let (_, counts) = table.split_once("eth0:").expect("the place's device");
        [0, 8].map(|at| counts.split_whitespace().nth(at).and_then(|count| count.parse().ok()).expect("a count"))
    }

    /// Lets nothing through from one place to the other.
    pub fn cut_one_way(&self, from: usize, to: usize) {
        if from != to {
            let to = self.address(to);
            run(&self.places[from], &format!("ip neigh replace {to} lladdr {NOBODY} nud permanent dev eth0"));
        }
    }

    pub fn cut(&self, one: usize, other: usize) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Lets nothing through to or from a place while something is done. This takes one command at each end, so it
    /// keeps the time better than several cuts do.
    pub fn unplug_while<T>(&self, place: usize, act: impl FnOnce() -> T) -> T {
        run(&self.hub, &format!("ip link set v{place} nomaster"));
        let outcome = act();
        run(&self.hub, &format!("ip link set v{place} master br0"));
        outcome
    }

    /// Ends all cuts.
    pub fn heal(&self) {
        for place in &self.places {
            run(place, "ip neigh flush dev eth0 nud permanent");
        }
    }
}

/// Starts a process that does nothing but hold a namespace.
fn namespace(name: &str) -> Process {
    let mut command = Command::new("unshare");
    command.args(["--net", "sh", "-c", "echo held; exec sleep 86400"]);
    let mut process = Process::start(name, command);
    process.wait_for_line("held", Duration::from_secs(10));
    process
}

fn run(place: &Process, command: &str) {
    let output = into(place.id()).args(command.split(' ')).stdin(Stdio::null()).output().expect("nsenter starts");
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Returns a command whose program starts in the network namespace of that process.
pub(super) fn into(holder: u32) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/proc/{holder}/ns/net"));
    command
}
