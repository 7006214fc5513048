//! The secret: missing, exposed, changed while programs work, and used under wrong dates.

use super::site::Site;
use baton_tests::harness::{Cluster, FalseClock, Mount, folder, secret, sh, skip};
use std::path::Path;
use std::time::UNIX_EPOCH;

#[test]
fn a_node_does_not_start_with_a_missing_exposed_or_damaged_secret() {
    let shell = Site::of(Cluster::plan(&[folder("node")])).shell;
    let node = "baton node --new --listen 127.0.0.1:0 --data d";
    if !Path::new("/etc/baton/secret").exists() {
        shell.fails(
            &format!("unset BATON_SECRET_FILE XDG_CONFIG_HOME XDG_DATA_HOME HOME; {node}"),
            2,
            "baton secret new",
        );
    }
    assert!(shell.sh("umask 0; baton secret new s; stat -c %a s").ends_with("600\n"));
    shell.fails("baton secret new s", 1, "exists already");
    shell.fails(&format!("chmod 640 s; {node} --secret s"), 2, "chmod 600 s");
    shell.fails(&format!("chmod 604 s; {node} --secret s"), 2, "chmod 600 s");
    shell.fails(&format!("chmod 600 s; truncate -s 60 s; {node} --secret s"), 2, "damaged");
}

#[test]
fn the_secret_changes_under_running_mounts_and_the_old_one_is_worthless() {
    let file = folder("secret").join("secret");
    std::fs::copy(secret(), &file).unwrap();
    let options = ["--secret", file.to_str().unwrap()];
    let mut site = Site::of(Cluster::start_told(&[(); 3].map(|()| folder("node")), &options));
    let mounts = [site.mount("laptop", ""), Mount::start_with(&site.cluster.addresses(), &options)];
    for step in ["add", "retire"] {
        site.shell.sh(&format!("baton secret {step} {}", file.display()));
        for id in site.cluster.ids() {
            site.cluster.restart_in_good_order(id);
            for mount in &mounts {
                sh(mount.dir(), "dd if=/dev/zero bs=100000 count=1 >> log");
            }
        }
    }
    assert_eq!(site.shell.sh("baton cat --key laptop /log | wc -c; grep -c cluster laptop"), "1200000\n1\n");
    site.shell.fails("baton ls /", 7, "is no node of");
}

#[test]
fn wrong_dates_and_two_years_without_power_stop_nothing() {
    const YEAR: i64 = 31_556_952;
    let Some(clocks) = (0..3).map(|_| FalseClock::new()).collect::<Option<Vec<_>>>() else {
        return skip("faketime is not installed");
    };
    assert!(clocks[0].is_believed());
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs() as i64;
    clocks[0].is_off_by((1990 - 1970) * YEAR - now);
    clocks[1].is_off_by((2090 - 1970) * YEAR - now);
    let mut cluster = Cluster::plan(&[(); 3].map(|()| folder("node")));
    cluster.believe(&clocks);
    cluster.start_all();
    let mut site = Site::of(cluster);
    site.guest("laptop", "");
    let (unused, at_each) = (site.invite("unused"), "for at in $(echo $BATON_CLUSTER | tr , ' '); do");
    site.shell.sh(&format!("echo text > f; {at_each} baton put --key laptop --cluster $at f /; done"));

    site.cluster.kill_all();
    clocks.iter().for_each(|clock| clock.is_off_by(2 * YEAR));
    site.cluster.start_all();
    assert_eq!(site.shell.sh(&format!("{at_each} baton cat --key laptop --cluster $at /f; done")), "text\n".repeat(3));
    site.shell.fails(&format!("baton accept --key k {unused}"), 1, "has expired");
}
