//! `baton top`, and the answers behind the page. `deploy/check/page` tries the page in a browser.

use baton_tests::harness::{Cluster, eventually, eventually_ok, folder, root, sh, with_baton};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(30);

fn cluster() -> Cluster {
    let mut cluster = Cluster::plan(&["data"; 3].map(folder));
    (1..=3).for_each(|id| cluster.tell(id, &["--metrics", "127.0.0.1:0"]));
    cluster.start_all();
    cluster
}

fn baton(cluster: &Cluster, line: &str) -> String {
    sh(root(), &format!("{}baton {line}", with_baton(cluster.address(1))))
}

/// Returns the first overview that passes a test.
fn top(cluster: &Cluster, is_wanted: impl Fn(&Value) -> bool) -> Value {
    eventually_ok(SOON, || {
        let overview: Value = serde_json::from_str(&baton(cluster, "top --json")).unwrap();
        if is_wanted(&overview) { Ok(overview) } else { Err(overview) }
    })
}

/// Returns the address and the key of the first node's page.
fn login(cluster: &mut Cluster) -> (String, String) {
    cluster.process(1).wait_for_line("page at", SOON);
    let link = baton(cluster, "page");
    let (at, key) = link.trim().trim_start_matches("http://").split_once("/#key=").unwrap();
    (at.into(), key.into())
}

/// Returns the status and the body of an answer.
fn get(at: &str, path: &str, headers: &[&str]) -> (u16, String) {
    let (mut stream, mut answer) = (TcpStream::connect(at).unwrap(), String::new());
    write!(stream, "GET {path} HTTP/1.1\r\n{}\r\n\r\n", headers.join("\r\n")).unwrap();
    stream.read_to_string(&mut answer).unwrap();
    (answer.split(' ').nth(1).unwrap().parse().unwrap(), answer.split_once("\r\n\r\n").unwrap().1.into())
}

#[test]
fn top_says_who_works_who_waits_and_whether_all_is_well() {
    let mut cluster = cluster();
    let (one, two) = (cluster.mount_by(&[2]), cluster.mount_by(&[3]));
    let total = |name| cluster.ids().into_iter().map(|id| cluster.metric(id, name)).sum::<u64>();
    sh(one.dir(), "mkdir d; dd if=/dev/urandom of=d/f bs=1M count=2 iflag=fullblock");
    sh(two.dir(), "cat d/f > /dev/null");
    // A mount that changes its node may send one write to both.
    assert!((2 << 20..=3 << 20).contains(&total("baton_written_bytes_total")), "replicas do not count");
    assert!(total("baton_read_bytes_total") >= 2 << 20);
    top(&cluster, |seen| {
        sh(one.dir(), "echo more >> d/f");
        seen["files"][0]["path"] == "/d/f" && seen["mounts"][0]["written"].as_u64() > Some(0)
    });

    let (held, wanted) = (File::open(one.path("d/f")).unwrap(), File::open(two.path("d/f")).unwrap());
    held.lock().unwrap();
    let waiter = std::thread::spawn(move || wanted.lock().unwrap());
    top(&cluster, |seen| seen["waits"][0]["ms"].as_u64() > Some(1_500));
    let screen = baton(&cluster, "top");
    let (_, after) = screen.split_once(&format!("{} waits for /d/f\n", two.dir().display())).expect(&screen);
    assert!(after.lines().next().unwrap().ends_with(one.dir().to_str().unwrap()), "{screen}");
    let (_, public) = get(&login(&mut cluster).0, "/api/overview", &["Host: localhost"]);
    assert!(public.contains("holder") && !public.contains("/d/f"), "{public}");
    held.unlock().unwrap();
    waiter.join().unwrap();
    top(&cluster, |seen| seen["waits"] == json!([]) && seen["sentence"] == "All is well; any one node may fail.");

    cluster.kill(3);
    top(&cluster, |seen| seen["sentence"] == "The cluster runs on 2 of 3 nodes; no node may fail now.");
    cluster.kill(2);
    top(&cluster, |seen| seen["health"] == "down");
}

#[test]
fn the_page_shows_names_only_with_the_key_and_nothing_to_other_origins() {
    let mut cluster = cluster();
    baton(&cluster, "mkdir /private; head -c 1000000 /dev/urandom | baton append '/private/a b'");
    let (at, key) = login(&mut cluster);
    assert!(!cluster.process(1).said().contains(&key));
    let (here, key) = ("Host: localhost", &*format!("Authorization: Bearer {key}"));
    // A browser opens connections that it may never use.
    let _idle = TcpStream::connect(&at).unwrap();
    eventually_ok(SOON, || {
        let (_, body) = get(&at, "/api/files/private/a%20b", &[here, key]);
        if body.contains(r#""on":{"1":1000000,"2":1000000,"3":1000000}"#) { Ok(()) } else { Err(body) }
    });
    assert_eq!(get(&at, "/api/files/", &[here]).0, 401);
    assert_eq!(get(&at, "/api/files/", &[here, "Authorization: Bearer 0"]).0, 401);
    for path in ["/", "/metrics", "/api/overview", "/api/files/"] {
        assert_eq!(get(&at, path, &[here, key]).0, 200, "{path}");
        assert_eq!(get(&at, path, &["Host: localhost.example", key]).0, 403, "{path}");
        for foreign in ["Origin: http://localhost:8000", "Origin: null", "Sec-Fetch-Site: same-site"] {
            assert_eq!(get(&at, path, &[here, key, foreign]).0, 403, "{path}, {foreign}");
        }
    }

    // The line about a rule that cannot be met has a path too.
    baton(&cluster, "place set /private/ --on 3");
    cluster.kill(3);
    let overview = |headers: &[&str]| Some(get(&at, "/api/overview", headers).1).filter(|body| body.contains("lie on"));
    assert!(eventually("a line about the rule", SOON, || overview(&[here, key])).contains("private"));
    assert!(!eventually("a line about the rule", SOON, || overview(&[here])).contains("private"));
}
