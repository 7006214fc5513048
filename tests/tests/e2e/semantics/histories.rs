//! The system calls that programs on two mounts record are linearizable; and if they are not, the judge notices.

use baton_tests::harness::{Cluster, Mount, number_from_env};
use baton_tests::history::{Recorders, wait_until_all_is_kept};
use std::thread::sleep;
use std::time::Duration;

/// In nearly every try, a program reads a page that another one changed while the mount was stopped.
const TRIES: usize = 12;

/// A mount that is stopped cannot tell its kernel that the pages of a mapped file are old (docs/semantics). The judge
/// knows when the mount was stopped. Without that knowledge the judge must object, which shows that it notices an old
/// page. On a busy machine it may be that no page is both changed and read in that time; then there is nothing to
/// notice.
#[test]
fn the_results_that_programs_see_are_linearizable_and_an_old_page_is_not() {
    let why = (0..TRIES).find_map(|_| fault_if_no_mount_was_stopped()).expect("old pages are seen");
    assert!(why.contains("is not linearizable"), "{why}");
    println!("as if none had been stopped: {why}");
}

fn fault_if_no_mount_was_stopped() -> Option<String> {
    let mut recorders = Recorders::default();
    let cluster = Cluster::start();
    let mut mounts = [Mount::start(&cluster.addresses()), Mount::start(&cluster.addresses())];
    let [_, stopped] = mounts.each_ref().map(|mount| recorders.start_on(mount));
    sleep(Duration::from_secs(number_from_env("BATON_HISTORY_SECONDS", 3)));
    wait_until_all_is_kept();
    recorders.while_stopped(stopped, &mut mounts[1], || sleep(Duration::from_millis(4_500)));
    let fresh = Mount::start(&cluster.addresses());
    println!("{}", recorders.finish(&fresh));
    recorders.judge_as_if_none_was_stopped().err()
}
