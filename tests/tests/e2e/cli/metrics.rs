//! The page for Prometheus.

use baton_tests::harness::{Up, folder};
use std::collections::BTreeSet;
use std::fs;

/// The metrics of a whole cluster in one process: every line has a name, a value, and a description before it.
#[test]
fn metrics_are_served_as_prometheus_reads_them() {
    let up = Up::start(&folder("up"), 1);
    fs::write(up.dir(0).join("f"), "x").unwrap();
    let page = up.metrics();
    let mut described = BTreeSet::new();
    for line in page.lines() {
        if let Some(about) = line.strip_prefix("# HELP ") {
            assert!(described.insert(about.split(' ').next().unwrap()), "twice: {line}");
        } else if !line.starts_with("# TYPE ") {
            let name = line.split(['{', ' ']).next().unwrap();
            let metric = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end)).unwrap_or(name);
            assert!(described.contains(metric) || described.contains(name), "{line}");
            line.rsplit(' ').next().unwrap().parse::<f64>().unwrap();
        }
    }
    let leaders = page.lines().filter(|line| line.starts_with("baton_raft_leads{") && line.ends_with(" 1")).count();
    assert_eq!(leaders, 1, "{page}");
    assert!(page.contains("op=\"Create\"") && page.contains("call=\"Create\""), "{page}");
}
