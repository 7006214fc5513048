//! Computation next to the data: requirements D4 to D6, and jobs whose nodes are lost.

use baton_proto::v1::{Job, JobFunction, JobRecord, JobState};
use baton_tests::harness::{
    Cluster, Place, catch, copy_program, eventually, eventually_ok, folder, is_root, number_from_env, secret_of, sh,
    sized, without_late_replicas,
};
use prost::Message;
use serde_json::Value;
use std::sync::OnceLock;
use std::time::Duration;

/// A busy machine may take this long for something that is done at once otherwise.
const SOON: Duration = Duration::from_secs(30);

/// Makes a folder of the tree.
fn place(cluster: &Cluster, name: &str) -> Place {
    let place = Place::new(cluster, name);
    place.sh("baton mkdir $T");
    place
}

/// A job as `baton job ls` shows it.
fn job(place: &Place, number: &str) -> Value {
    let said = place.sh("baton job ls --json");
    let mut jobs = said.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    jobs.find(|job| job["job"] == number.parse::<u32>().unwrap())
        .unwrap_or_else(|| panic!("job {number} is not in {said}"))
}

fn wait_for(place: &Place, number: &str, state: &str) -> Value {
    eventually_ok(SOON, || {
        let job = job(place, number);
        if job["state"] == state { Ok(job) } else { Err(format!("job {number} is in state {state}, and not {job}")) }
    })
}

/// Three nodes for all tests that harm none of them.
fn shared(name: &str) -> Place {
    static CLUSTER: OnceLock<Cluster> = OnceLock::new();
    place(CLUSTER.get_or_init(Cluster::start), name)
}

#[test]
fn d4_numbers_are_added_and_sorted_while_one_waits() {
    let place = shared("d4");
    assert_eq!(place.sh("baton compute add 3 4 5"), "12\n");
    assert_eq!(place.sh("baton compute add 0.1 0.2 -3"), "-2.7\n");
    assert_eq!(place.sh("baton compute sort 9 -1.5 2 10 7"), "-1.5\n2\n7\n9\n10\n");
    let said: Value = serde_json::from_str(&place.sh("baton compute add --json 3 4")).unwrap();
    assert_eq!(said["result"], "7\n", "{said}");
    assert_eq!(place.sh("baton compute add 3 4 --then 'sed s/7/seven/'"), "seven\n");
    place.fails("baton compute add 3 four", 2, "\"four\" is not a number");
    place.fails("baton compute sort 3 four", 2, "numbers, or one file");
}

#[test]
fn d4_files_are_computed_as_the_systems_own_programs_do() {
    let place = shared("d4-files");
    // Lines that sort by bytes in another way than by numbers, and a last one without an end.
    place.sh(
        "export LC_ALL=C
         awk 'BEGIN { srand(7); for (n = 0; n < 60000; n++) printf \"%s%d.%d %c\\n\", n % 3 ? \"\" : \"-\", rand() * 5000, \
         rand() * 100, 65 + n % 26; printf \"last  one\" }' > lines
         seq 1 100000 > numbers
         baton put lines numbers $T
         sort lines > sorted; baton compute sort $T/lines | cmp - sorted
         sort -n lines > sorted-n; baton compute sort -n $T/lines -o $T/sorted; baton cat $T/sorted | cmp - sorted-n
         baton compute sort $T/sorted -o $T/sorted; baton cat $T/sorted | cmp - sorted
         test $(baton compute sum $T/numbers) = 5000050000
         test \"$(baton compute count $T/lines)\" = \"$(wc < lines | awk '{ print $1, $2, $3 }')\"",
    );
    place.sh(
        "mkdir -p tree/sub; cp lines tree/sub/lines; : > tree/empty; echo x > 'tree/with blank'; printf y > 'tree/back\\slash'
         baton put tree $T; find tree -type f -exec sha256sum {} + | LC_ALL=C sort > expected
         baton compute sha256 $T/tree | sed \"s:$T/::\" | LC_ALL=C sort | cmp - expected",
    );
    assert_eq!(place.sh("baton ls $T"), "lines\nnumbers\nsorted\ntree\n", "nothing else is left");
}

#[test]
fn d5_a_job_in_the_background_calls_back_when_it_is_done() {
    let place = shared("d5");
    let number = place.sh("secret=$BATON_SECRET_FILE; unset BATON_SECRET_FILE
         baton compute sort 9 2 7 --secret $secret --background --then 'cat > called; mv called back'");
    let number = number.trim_end();
    let called = place.here.join("back");
    eventually("the command was run", SOON, || called.exists().then_some(()));
    assert_eq!(std::fs::read_to_string(called).unwrap(), "2\n7\n9\n");
    assert_eq!(job(&place, number)["state"], "done");
    // The job is remembered, and can be asked for again.
    for _ in 0..2 {
        assert_eq!(place.sh(&format!("baton job wait {number}")), "2\n7\n9\n");
    }
    place.fails("baton job wait 7", 1, "there is no job 7");
}

#[test]
fn a_job_that_fails_says_why_and_leaves_nothing() {
    let place = shared("fails");
    place.sh("printf '1\\n2\\nthree\\n' > numbers; baton put numbers $T");
    place.fails("baton compute sum $T/numbers", 1, "line 3: \"three\"");
    place.fails("baton compute count $T/none", 1, "/fails/none: not found");
    place.fails("baton compute sort $T/numbers -o $T/none/sorted", 1, "the folder /fails/none does not exist");
    place.fails("baton compute sort $T/numbers -o $T", 1, "it is a folder");
    let number = place.sh("baton compute sum $T/numbers --background");
    wait_for(&place, number.trim_end(), "failed");
    place.fails(&format!("baton job wait {number}"), 1, "three");
    assert_eq!(place.sh("baton ls -a $T"), "numbers\n");
}

/// The walk used to overflow the stack of one node after the other.
#[test]
fn a_job_in_a_folder_of_any_depth_ends_no_node() {
    let mut cluster = Cluster::start();
    let (mount, place) = (cluster.mount(), place(&cluster, "deep"));
    sh(&mount.path("deep"), "python3 -c 'import os\nfor _ in range(10_000): os.mkdir(\"d\"); os.chdir(\"d\")'");
    place.fails("baton compute sha256 $T", 1, "a path below /deep is longer than 4096 bytes");
    assert!(cluster.ids().into_iter().all(|id| cluster.is_running(id)));
}

/// The owner of the tree's root may rename a folder without being allowed into it.
#[test]
fn a_private_folder_of_root_is_not_taken_for_the_folder_of_jobs() {
    let cluster = Cluster::start();
    let place = place(&cluster, "private");
    place.sh("mkdir -m 700 backups; touch -d 2020-01-01 backups/old; baton put backups $T");
    place.sh("baton mv $T/backups /.baton-jobs");
    place.fails("baton compute add 1 2 --background", 1, "is not the cluster's own");
    assert_eq!(place.sh("baton ls /.baton-jobs"), "old\n");
}

#[test]
fn a_job_reads_and_writes_with_its_callers_rights() {
    if !is_root() {
        return eprintln!("only root can be another user");
    }
    let place = shared("rights");
    // The program may lie where that user cannot go.
    let program = place.here.join("baton");
    copy_program(&program);
    place.sh("echo open > open; cp open closed; chmod 644 open; chmod 600 closed; baton put open closed $T");
    place.sh("mkdir unsearchable; cp open unsearchable; chmod 744 unsearchable; baton put unsearchable $T");
    let as_other = |line: &str| {
        let user = "setpriv --reuid 65534 --regid 65534 --clear-groups";
        place.try_sh(&format!("{user} '{}' --secret {} {line}", program.display(), secret_of(65534).display()))
    };
    assert_eq!(as_other("compute count $T/open").out, "1 1 5\n");
    let number = place.sh("baton compute count $T/closed --background");
    for (line, words) in [
        ("compute count $T/closed", "permission denied"),
        ("compute sha256 $T/unsearchable", "permission denied"),
        ("compute sort $T/open -o $T/theirs", "permission denied"),
        (&format!("job wait {number}"), "there is no job"),
        // The cluster's own records of jobs are not to be read directly.
        ("ls /.baton-jobs", "permission denied"),
    ] {
        let refused = as_other(line);
        assert!(refused.code == Some(1) && refused.err.contains(words), "{line}: {refused:?}");
    }
}

#[test]
fn a_node_that_is_killed_is_replaced_and_the_job_ends_right() {
    let mib = number_from_env("BATON_JOB_MIB", sized(4, 300));
    // The job lasts long enough for a kill in its middle, because the file is long or the links are slow.
    let mut cluster = if mib < 100 { Cluster::start_with_narrow_ways(mib as u32 * 300_000) } else { Cluster::start() };
    let place = place(&cluster, "killed");
    // The lines differ, so that a part is not taken for the whole.
    let patience = Duration::from_secs(120 + mib);
    let make = format!(
        "awk 'BEGIN {{ srand(3); for (n = 0; n < {mib} * 10000; n++) printf \"%099d\\n\", rand() * 1e9 }}' > lines
         LC_ALL=C sort lines > sorted; baton put lines $T"
    );
    place.sh_within(patience, &make);
    let number = place.sh("baton compute sort $T/lines -o $T/sorted --background");
    let number = number.trim_end();
    let begun = wait_for(&place, number, "runs");
    let node = begun["node"].as_u64().unwrap();
    cluster.kill(node);
    assert!(!place.sh("baton ls $T").contains("sorted"), "it was done already");
    place.sh_within(patience, &format!("baton job wait {number}"));
    let ended = job(&place, number);
    assert!(ended["node"] != begun["node"] && ended["attempt"] == 2, "{ended}");
    place.sh_within(patience, "baton cat $T/sorted | cmp - sorted");
    assert_eq!(place.sh("baton ls -a $T"), "lines\nsorted\n", "the part that the dead node wrote is gone");
    cluster.restart(node);
    cluster.wait_caught_up_in_log(node, Duration::from_secs(60));
    cluster.assert_sound();
}

#[test]
fn few_jobs_run_at_once_the_others_wait_and_one_that_is_cancelled_makes_room() {
    let cluster = Cluster::start();
    let place = place(&cluster, "many");
    place.sh("yes | head -c 64000000 > long; baton put long $T");
    // Each of three nodes carries out two at a time, and these last for minutes.
    let begin = "baton compute sha256 $(for n in $(seq 1000); do echo $T/long; done) --background";
    let long: Vec<String> = (0..6).map(|_| place.sh(begin).trim_end().to_owned()).collect();
    long.iter().for_each(|number| _ = wait_for(&place, number, "runs"));
    let waits = place.sh("baton compute add 1 2 --background").trim_end().to_owned();
    assert_eq!(job(&place, &waits)["state"], "waits");
    place.sh(&format!("baton job cancel {}", long[0]));
    place.fails(&format!("baton job wait {}", long[0]), 1, "was cancelled");
    assert_eq!(place.sh(&format!("baton job wait {waits}")), "3\n");
    long.iter().for_each(|number| _ = place.sh(&format!("baton job cancel {number}")));
}

#[test]
fn a_job_goes_to_a_node_that_has_the_bytes_and_these_stay_there() {
    let mut cluster = without_the_fourth(&[]);
    let place = place(&cluster, "near");
    without_late_replicas(&cluster, || place.sh("head -c 30000000 /dev/urandom > film; baton put film $T"));
    cluster.restart(4);
    cluster.wait_caught_up_in_log(4, Duration::from_secs(60));
    let before: Vec<u64> = cluster.ids().iter().map(|id| cluster.metric(*id, FETCHED)).collect();
    // The node that has nothing is asked.
    let number = place.sh(&format!("BATON_CLUSTER={} baton compute count $T/film --background", cluster.address(4)));
    let job = wait_for(&place, number.trim_end(), "done");
    assert_ne!(job["node"], 4, "{job}");
    let after: Vec<u64> = cluster.ids().iter().map(|id| cluster.metric(*id, FETCHED)).collect();
    let moved = after.iter().sum::<u64>() - before.iter().sum::<u64>();
    // On a busy machine a disk may let a reader wait, and then other nodes are asked too.
    assert!(moved < 10_000_000, "{moved} bytes went from node to node: {before:?}, then {after:?}");
}

#[test]
fn d6_jobs_go_to_the_servers_that_are_there_for_them() {
    // The first three keep files and carry out nothing, and only they have the bytes.
    let mut cluster = without_the_fourth(&["--serve", "files"]);
    let place = place(&cluster, "d6");
    without_late_replicas(&cluster, || place.sh("head -c 3000000 /dev/urandom > film; baton put film $T"));
    cluster.restart(4);
    cluster.wait_caught_up_in_log(4, Duration::from_secs(60));
    let before = cluster.metric(4, FETCHED);
    let number = place.sh(&format!("BATON_CLUSTER={} baton compute count $T/film --background", cluster.address(1)));
    assert_eq!(wait_for(&place, number.trim_end(), "done")["node"], 4);
    assert_eq!(cluster.metric(4, FETCHED) - before, 3_000_000);
    assert_eq!(place.sh("baton compute add 1 2"), "3\n");
}

const FETCHED: &str = "baton_fetched_bytes_total";

/// Starts four nodes that serve metrics, and kills the last one, so that new data lies on the others. These get further options.
fn without_the_fourth(options: &[&str]) -> Cluster {
    let metrics = ["--metrics", "127.0.0.1:0"];
    let mut cluster = Cluster::plan(&[(); 4].map(|()| folder("node")));
    (1..=3).for_each(|id| cluster.tell(id, &[&metrics[..], options].concat()));
    cluster.tell(4, &metrics);
    cluster.start_all();
    cluster.kill(4);
    cluster.leader();
    cluster
}

#[test]
fn sorting_a_file_that_is_larger_takes_little_memory() {
    let mib = number_from_env("BATON_SORT_MIB", sized(56, 200));
    let digits = sized(399, 19);
    let lines = (mib << 20) / (digits + 1);
    let mut cluster = Cluster::start();
    let place = place(&cluster, "memory");
    let patience = Duration::from_secs(120 + mib);
    let make = format!(
        "awk 'BEGIN {{ srand(5); for (n = 0; n < {lines}; n++) printf \"%0{digits}d\\n\", rand() * 1e9 }}' > lines
         baton put lines $T"
    );
    place.sh_within(patience, &make);
    let number = place.sh("baton compute sort $T/lines -o $T/sorted --background");
    let number = number.trim_end();
    let mut most = 0;
    let mut waits = place.begin(&format!("baton job wait {number}"));
    catch("it is done", patience, || {
        most = most.max(cluster.ids().into_iter().map(|id| cluster.process(id).resident()).max().unwrap());
        (!waits.is_running()).then_some(())
    });
    wait_for(&place, number, "done");
    println!("sorting {mib} MiB took {} MiB of a node's memory", most >> 20);
    assert!(most < 256 << 20, "a node took {} MiB", most >> 20);
    place.sh_within(patience, "baton cat $T/sorted | LC_ALL=C sort -c");
    let counted = place.sh("baton compute count $T/sorted");
    assert_eq!(counted, format!("{lines} {lines} {}\n", lines * (digits + 1)));
}

#[test]
fn two_dots_after_a_link_lead_no_job_and_no_sync_to_another_file() {
    let place = shared("paths");
    place.sh("mkdir -p all/new; ln -s all/new now; echo 1 > list; echo 2 > all/list; baton put . $T");
    assert_eq!(place.sh("baton compute sum $T/now/../list"), "2\n");
    place.sh("baton compute sort 3 -o $T/now/../list");
    place.fails("baton compute sort 4 -o $T/list/", 1, "it is a folder");
    place.fails("baton sync all $T/now/../other --once --state state", 2, "now is a symbolic link");
    assert_eq!(place.sh("baton cat $T/list $T/all/list"), "1\n3\n");
}

/// Stores `$T/long`, which is sorted already, and much longer than the buffers of a connection.
const PUT_LONG: &str = "seq -f %09999g 3200 | baton put - $T/long";

#[test]
fn the_command_after_a_job_gets_the_whole_result_though_its_caller_dies() {
    let place = shared("whole");
    place.sh(PUT_LONG);
    assert_eq!(place.sh("baton compute sort $T/long --then 'kill -9 $PPID; wc -l' | cat || true"), "3200\n");
}

#[test]
fn callers_that_do_not_read_their_results_hold_up_nobody() {
    // Over TCP, a node drops such callers after a few seconds.
    let socket = folder("run").join("node.sock").display().to_string();
    let cluster = Cluster::start_told(&[folder("node")], &["--socket", &socket]);
    let place = place(&cluster, "unread");
    place.sh(&format!("{PUT_LONG}; ln -s {socket} node.sock"));
    let said = place.sh("BATON_CLUSTER=$(readlink node.sock)
         job=$(baton compute sort $T/long --background)
         beside_readers() {
             if [ $1 = 0 ]; then baton compute add 1 2; return; fi
             baton job wait $job | { head -c 1; beside_readers $(($1 - 1)); }
         }
         beside_readers 6");
    assert_eq!(said, "0000003\n");
}

#[test]
fn a_job_fails_if_its_hidden_result_is_removed() {
    let place = shared("removed");
    place.sh("seq 1000000 > lines; baton put lines $T");
    // The job may end before the hidden name is found.
    let number = eventually("a hidden result is removed", 4 * SOON, || {
        place.sh("echo old | baton put - $T/sorted");
        let number = place.sh("baton compute sort $T/lines -o $T/sorted --background").trim_end().to_owned();
        let removes = || place.try_sh("baton rm $T/$(baton ls -a $T | grep '[.]part$' || echo none)").code == Some(0);
        let is_removed =
            || if removes() { Some(true) } else { (job(&place, &number)["state"] == "done").then_some(false) };
        catch("the job has a hidden result", SOON, is_removed).then_some(number)
    });
    place.fails(&format!("baton job wait {number}"), 1, "its result was removed");
    assert_eq!(place.sh("baton cat $T/sorted"), "old\n");
}

/// The records are those of a node that has died while it published the result. The hidden name is gone in both cases.
#[test]
fn a_job_that_is_taken_over_is_done_only_if_its_result_has_its_name() {
    if !is_root() {
        return eprintln!("only root can write the record of a job");
    }
    let cluster = Cluster::start();
    let place = place(&cluster, "taken");
    place.sh("echo 3 | baton put - $T/sum; baton compute add 1 2 --background");
    let sum: Value = serde_json::from_str(&place.sh("baton stat --json $T/sum")).unwrap();
    let job = Job {
        function: JobFunction::Sum.into(),
        caller: Some(Default::default()),
        text: "1 2".into(),
        output: "/taken/sum".into(),
        ..Job::default()
    };
    for (number, inode) in [(98, sum["inode"].as_u64().unwrap()), (99, u64::MAX)] {
        let (job, state) = (Some(job.clone()), JobState::Publishing.into());
        let record = JobRecord { job, state, attempt: 1, part: ".gone.part".into(), inode, ..JobRecord::default() };
        std::fs::write(place.here.join("record"), record.encode_to_vec()).unwrap();
        place.sh(&format!("baton put - /.baton-jobs/{number} < record"));
    }
    place.sh("baton job wait 98");
    place.fails("baton job wait 99", 1, "its result was removed");
}
