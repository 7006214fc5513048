//! Strangers at the port, false nodes, and a man in the middle.

use super::hostile::{call, connect};
use super::site::Site;
use baton_proto::connection::Credentials;
use baton_proto::keys::{GuestKey, Invitation};
use baton_tests::harness::{Cluster, Process, baton, folder, operator};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tonic::Code;

/// Returns every method in the `.proto` files, so that a new one is attacked without anybody thinking of it.
fn methods() -> Vec<String> {
    let mut methods = Vec::new();
    for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../proto/proto/baton/v1")).unwrap() {
        let (text, mut service) = (std::fs::read_to_string(file.unwrap().path()).unwrap(), "");
        for line in text.lines() {
            match line.trim().split([' ', '(']).collect::<Vec<_>>()[..] {
                ["service", name, ..] => service = name,
                ["rpc", name, ..] => methods.push(format!("{service}/{name}")),
                _ => {}
            }
        }
    }
    methods.sort();
    methods
}

/// Strangers' handshakes would use up a low limit, and the node would stop at the next file of its log.
#[test]
fn a_node_raises_its_limit_of_open_files_and_warns_of_a_low_one() {
    let mut command = Command::new("prlimit");
    command.arg("--nofile=64:512").arg(baton().get_program());
    command.args(["node", "--listen", "127.0.0.1:0", "--metrics", "none", "--id", "1", "--peers", "1=127.0.0.1:1"]);
    command.arg("--data").arg(folder("node"));
    let mut node = Process::start("node", command);
    node.wait_for_line("node 1 listens", Duration::from_secs(60));
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", node.id())).unwrap();
    let files = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap();
    assert_eq!(Vec::from_iter(files.split_whitespace()), ["512", "512", "files"]);
    assert!(node.said().contains("may open only 512 files"), "{}", node.said());
}

#[test]
fn each_role_gets_only_its_own_methods() {
    let mut site = Site::start(1);
    let unknown = site.shell.here.join("unknown");
    GuestKey::new(&Invitation { cluster: operator().cluster()[0], ticket: [0; 16] }).write(&unknown).unwrap();
    // More silent connections than there are places for handshakes keep nobody out.
    let _silent: Vec<_> = (0..300).map(|_| TcpStream::connect(site.cluster.address(1)).unwrap()).collect();
    let open_to = |me: Credentials| {
        let channel = connect(site.cluster.address(1), &me);
        let is_open =
            |method: &String| !matches!(call(&channel, method), Code::Unauthenticated | Code::PermissionDenied);
        methods().into_iter().filter(is_open).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(open_to(operator()), methods().join(" "));
    assert_eq!(open_to(Credentials::plaintext()), "");
    assert_eq!(open_to(Credentials::guest(&unknown).unwrap()), "Access/Admit");
    let (first, last) = ("Access/Admit Admin/Status", "Mount/Session Slices/Get Slices/Put");
    let jobs = "Compute/Cancel Compute/Follow Compute/Jobs Compute/Run Compute/Submit";
    assert_eq!(open_to(site.guest("eve", "--no-root")), format!("{first} {last}"));
    assert_eq!(open_to(site.guest("bob", "")), format!("{first} Changes/Watch {jobs} {last}"));
    methods().iter().for_each(|method| site.logged("a stranger", method));
    site.logged("guest bob", "Peers/Snapshot");
    site.shell.fails("baton invite --key bob friend", 7, "only an operator");
    site.shell.fails("baton ls --plaintext /", 7, "Leave out --plaintext");
}

#[test]
fn a_command_for_a_cluster_with_another_secret_works_in_a_mounted_folder() {
    let site = Site::start(1);
    site.shell.sh("baton secret new other");
    let (mount, secret) = (site.cluster.mount(), site.shell.here.join("other"));
    let mut other = Cluster::plan(&[folder("node")]);
    other.tell(1, &["--secret", secret.to_str().unwrap()]);
    other.restart(1);
    let there = format!("--cluster {} --secret {secret:?}", other.addresses());
    site.shell.sh(&format!("cd {:?}; baton mkdir {there} made; baton stat {there} /made; test ! -e made", mount.dir()));
}

#[test]
fn a_false_node_gets_no_place_no_mount_and_no_invitation() {
    let mut site = Site::start(1);
    site.shell.sh("baton secret new false; mkdir mnt");
    site.shell.fails(
        "baton node --secret false --join $BATON_CLUSTER --listen 127.0.0.1:0 --data d",
        7,
        "is no node of",
    );
    site.logged("a stranger", "handshake failed");
    assert_eq!(site.cluster.status(1).nodes.len(), 1);

    let (invitation, secret) = (site.invite("laptop"), site.shell.here.join("false"));
    for (options, says) in
        [(&["--secret", secret.to_str().unwrap()][..], "is no node of"), (&["--plaintext"], "not speak TLS")]
    {
        let mut impostor = Cluster::plan(&[folder("node")]);
        impostor.tell(1, options);
        impostor.restart(1);
        let address = impostor.addresses();
        site.shell.sh(&format!("baton ls --cluster {address} {} /", options.join(" ")));
        site.shell.fails(&format!("baton mount {address} mnt"), 7, says);
        site.shell.fails(&format!("baton mount {address} mnt --key key --invitation {invitation}"), 7, says);
        assert!(!impostor.process(1).said().contains("Admit"), "the ticket was shown");
    }
    site.shell.sh(&format!("baton accept --key key {invitation}"));
}

/// Passes connections on, and flips one bit when this many bytes have passed. Returns its address, and all bytes.
fn tap(to: String, flip: usize) -> (String, Arc<Mutex<Vec<u8>>>) {
    let (listener, seen) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::<Mutex<Vec<u8>>>::default());
    let result = (listener.local_addr().unwrap().to_string(), seen.clone());
    let pass = move |mut from: TcpStream, mut to: TcpStream| {
        let mut bytes = [0; 16_384];
        while let Ok(len @ 1..) = from.read(&mut bytes) {
            let mut seen = seen.lock().unwrap();
            if let Some(at) = flip.checked_sub(seen.len()).filter(|at| *at < len) {
                bytes[at] ^= 1;
            }
            seen.extend(&bytes[..len]);
            drop(seen);
            let _closed = to.write_all(&bytes[..len]);
        }
        let _closed = to.shutdown(Shutdown::Both);
    };
    std::thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let far = TcpStream::connect(&to).unwrap();
            for (from, to) in [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)] {
                let pass = pass.clone();
                std::thread::spawn(move || pass(from, to));
            }
        }
    });
    result
}

#[test]
fn a_man_in_the_middle_reads_and_changes_nothing() {
    // Without TLS, the checksums find the bit: once on its way to the node, and once on its way back.
    for (options, flip) in [(&[][..], 100_000), (&["--plaintext"], 100_000), (&["--plaintext"], 450_000)] {
        let mut cluster = Cluster::plan(&[folder("node")]);
        cluster.tell(1, options);
        cluster.restart(1);
        let ((address, seen), site) = (tap(cluster.addresses(), flip), Site::of(cluster));
        let how = format!("--cluster {address} {}", options.join(" "));
        site.shell.sh(&format!("yes private | head -c 300000 > private; baton put {how} private /; baton cat {how} /private | cmp - private"));
        let seen = seen.lock().unwrap();
        assert!(seen.len() > 600_000);
        assert_eq!(seen.windows(7).any(|bytes| bytes == b"private"), !options.is_empty());
    }
}
