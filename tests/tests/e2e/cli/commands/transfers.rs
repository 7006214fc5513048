//! `put` and `get`: whole trees, transfers that break off, and targets that must not be replaced.

use super::*;
use baton_core::limits::SESSION_LEASE_MS;

#[test]
fn d1_a_tree_is_uploaded_renamed_listed_downloaded_and_deleted() {
    let (place, mounted) = place("d1");
    place.sh(
        "mkdir -p tree/sub/empty; for n in $(seq 200); do echo $n > tree/sub/$n; done
         head -c 9000000 /dev/urandom > tree/large; ln -s sub/7 tree/link; chmod 750 tree/sub/9; touch -d 2001-02-03 tree/sub/8
         : > 'tree/with blank'",
    );
    let first = place.sh("baton put tree $T/up");
    assert!(first.starts_with("sent 203 files"), "{first}");
    place.sh(&format!("diff -r tree '{}/up/tree'; test -z \"$(ls -A '{0}/up' | grep part)\"", mounted.display()));
    let again = place.sh("baton put tree $T/up");
    assert!(again.starts_with("sent 0 files, 0, 203 unchanged"), "{again}");
    place.sh("baton mv $T/up $T/moved; baton get $T/moved/tree down; diff -r tree down/tree; test $(stat -c %a-%Y down/tree/sub/9) = $(stat -c %a-%Y tree/sub/9)");
    assert!(place.sh("baton get $T/moved/tree down").contains(", 203 unchanged"));
    place.sh(
        "echo more >> tree/sub/1; baton put tree/. $T/moved/tree; baton cat $T/moved/tree/sub/1 | cmp - tree/sub/1",
    );
    assert!(place.sh("baton du -s $T/moved").split(' ').next().unwrap().parse::<u64>().unwrap() > 9_000_000);
    place.sh("baton rm -r $T/moved; test -z \"$(baton ls $T)\"");
}

/// Returns the length of the incomplete file in a folder.
fn part(folder: &Path) -> Option<u64> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap());
    let mut parts = entries.filter(|entry| entry.file_name().to_str().unwrap().ends_with(".part"));
    parts.next().and_then(|part| part.metadata().ok()).map(|about| about.len())
}

#[test]
fn a_suspended_put_does_not_write_into_the_file_that_a_second_one_has_completed() {
    let (place, mounted) = place("suspended");
    place.sh("head -c 150000000 /dev/urandom > film");
    let mut first = place.begin("baton put film $T/film");
    catch("a third of it is there", Duration::from_secs(60), || part(&mounted).filter(|length| *length > 50_000_000));
    first.signal(Signal::STOP);
    place.sh("baton put film $T/film");
    sh(&mounted, "echo edited | dd of=film bs=1M seek=140 conv=notrunc,fsync");
    first.signal(Signal::CONT);
    first.wait_for_end(Duration::from_secs(60));
    assert_eq!(sh(&mounted, "dd if=film bs=1M skip=140 count=1 | head -c 6 | od -An -c | tr -d ' '"), "edited\n");
}

/// Both files have the same number and the same count of writes.
#[test]
fn get_does_not_continue_the_part_of_another_clusters_file() {
    let clusters = [(); 2].map(|()| Cluster::start_in(&[folder("node")]));
    let [one, other] = clusters.each_ref().map(|cluster| Place::new(cluster, "films"));
    for place in [&one, &other] {
        place.sh("head -c 150000000 /dev/urandom > film; baton put film /");
    }
    let down = folder("down");
    let line = format!("baton get /film {}", down.display());
    let mut first = one.begin(&line);
    catch("some of it is there", Duration::from_secs(60), || part(&down).filter(|length| *length > 0));
    first.kill();
    assert!(!down.join("film").exists(), "it was done already");
    other.sh(&format!("{line}; cmp film {}/film", down.display()));
}

/// The test has its own cluster, so that a failure shows the nodes' logs.
#[test]
fn d1_a_transfer_that_was_killed_goes_on_where_it_broke_off() {
    let cluster = Cluster::start();
    let mount = cluster.mount();
    let (place, mounted) = (Place::new(&cluster, "d1-killed"), mount.folder("d1-killed"));
    place.sh("head -c 150000000 /dev/urandom > film; mkdir down");
    for (line, folder) in [("baton put film $T/film", &mounted), ("baton get $T/film down", &place.here.join("down"))] {
        let mut first = place.begin(line);
        catch("half of it is there", Duration::from_secs(60), || part(folder).filter(|length| *length > 60_000_000));
        first.kill();
        assert!(part(folder).is_some() && !folder.join("film").exists(), "it was done already:\n{}", first.said());
        let said = place.sh(line);
        assert!(said.contains("were there from before"), "{said}");
        assert_eq!(part(folder), None);
    }
    place.sh("cmp film down/film");
}

/// A new leader gives the killed command's session a whole lease again, and the session has the lock on the part.
#[test]
fn a_killed_put_goes_on_although_the_leader_changes_before_its_lock_ends() {
    let mut cluster = Cluster::start();
    let mount = cluster.mount();
    let (place, mounted) = (Place::new(&cluster, "election"), mount.folder("election"));
    place.sh("head -c 150000000 /dev/urandom > film");
    let mut first = place.begin("baton put film $T/film");
    catch("a third of it is there", Duration::from_secs(60), || part(&mounted).filter(|length| *length > 50_000_000));
    first.kill();
    let mut second = place.begin("baton put film $T/film");
    std::thread::sleep(Duration::from_millis(SESSION_LEASE_MS * 7 / 10));
    cluster.kill(cluster.leader());
    assert!(second.wait_for_end(Duration::from_secs(120)).success(), "{}", second.said());
    assert!(second.said().contains("were there from before"), "{}", second.said());
    place.sh("baton cat $T/film | cmp - film");
}

#[test]
fn a_user_fetches_the_readable_files_of_a_folder_and_hears_of_the_rest() {
    if !is_root() {
        return eprintln!("SKIPPED: only root can be another user");
    }
    let (place, _) = place("rights");
    // The program may lie where that user cannot go.
    let program = place.here.join("baton");
    copy_program(&program);
    place.sh("mkdir tree; cd tree; for mode in 644 600 640 604; do echo $mode > $mode; chmod $mode $mode; done; baton put . $T");
    for (groups, may) in [("--clear-groups", "604 644"), ("--groups 0", "640 644")] {
        let line = format!(
            "rm -rf got; mkdir -m 777 got; cd got
             setpriv --reuid 65534 --regid 65534 {groups} '{}' --secret {} get $T/. . || echo failed with $?; cat *",
            program.display(),
            secret_of(65534).display()
        );
        let said = place.try_sh(&line);
        let read: Vec<&str> = said.out.lines().skip_while(|line| !line.starts_with("failed with 1")).skip(1).collect();
        assert_eq!(read.join(" "), may, "{said:?}");
        assert_eq!(said.err.matches("permission denied").count(), 2, "{said:?}");
    }
}

#[test]
fn a_file_is_fetched_through_a_link_and_takes_no_pipes_place() {
    let (place, _) = place("over");
    place.sh("echo new > new; baton put new $T; echo old > real; ln -s real link; mkfifo pipe");
    place.sh("baton get $T/new link");
    assert_eq!(place.sh("readlink link; cat real"), "real\nnew\n");
    place.fails("baton get $T/new pipe", 1, "pipe is a device, a pipe or a socket, and stays");
    place.sh("test -p pipe");
}

#[test]
fn d3_many_threads_upload_rename_download_and_delete_in_one_folder() {
    let (place, _) = place("d3");
    let rounds = sized(1, 3);
    std::thread::scope(|scope| {
        for me in 0..8 {
            let lines = format!(
                "yes {me} | head -50000 > {me}
                 for round in $(seq {rounds}); do
                     baton put {me} $T; baton mv $T/{me} $T/last; baton cat $T/last | uniq -c > seen{me}
                     test $(wc -l < seen{me}) = 1; grep -q 50000 seen{me}
                     baton create $T/{me}; baton rm $T/{me}
                 done"
            );
            let place = &place;
            scope.spawn(move || place.sh(&lines));
        }
    });
    assert_eq!(place.sh("baton ls -a $T"), "last\n");
}

#[test]
fn an_interrupted_pipe_replaces_nothing() {
    let (place, mounted) = place("pipe");
    place.sh("echo good | baton put - $T/f; mkfifo pipe");
    let (mut put, within) = (place.begin("baton put - $T/f < pipe"), Duration::from_secs(30));
    let reads = format!("grep -q pipe /proc/{}/wchan", put.id());
    place.sh(&format!("exec > pipe; echo half; until {reads}; do sleep 0.05; done; kill {}", put.id()));
    assert_eq!(put.wait_for_end(within).code(), Some(130), "{}", put.said());
    assert_eq!((&*text(mounted.join("f")), mounted.read_dir().unwrap().count()), ("good\n", 1));
}

#[test]
fn one_source_of_put_or_get_does_not_replace_another() {
    let (place, mounted) = place("namesakes");
    place.sh("mkdir a b; echo first > a/f; echo second > b/f; baton put a b $T");
    place.fails("baton put a/f b/f $T", 1, "b/f is left out");
    place.fails("baton get $T/a/f $T/b/f .", 1, "b/f is left out");
    assert_eq!([text(mounted.join("f")), text(place.here.join("f"))], ["first\n"; 2]);
}

#[test]
fn get_waits_also_for_the_file_that_a_writer_has_put_in_the_place_of_its_own() {
    let (place, mounted) = place("replaced-twice");
    let file = mounted.join("file");
    let got = place.sh(&format!(
        "exec 3> {file:?} 4> {file:?}~; echo half >&4; sleep 60 3>&- & second=$!; exec 4>&-
         (exec 3>&-; baton get --wait $T/file got > said 2>&1) & get=$!
         until grep -qs waiting said; do sleep 0.1; done; mv {file:?}~ {file:?}; exec 3>&-
         until test -e got || test $(grep -c waiting said) -gt 1; do sleep 0.1; done
         echo rest >> {file:?}; kill $second; wait $get; cat got"
    ));
    assert_eq!(got, "half\nrest\n");
}

#[test]
fn a_folder_is_not_copied_into_itself() {
    let (place, mounted) = place("itself");
    sh(&mounted, "mkdir work; touch work/file");
    for command in ["put", "get"] {
        let line = format!("cd {:?}; baton {command} .", mounted.join("work"));
        place.fails(&format!("{line} backup"), 1, "cannot copy /itself/work into itself");
        place.sh(&format!("{line} ../{command}; test -e ../{command}/file"));
    }
}

#[test]
fn put_leaves_out_a_mount_below_its_source_that_shows_its_target() {
    let (place, mounted) = place("shown");
    place.sh("mkdir -p home/tree; touch home/file");
    let (one, other) = (cluster().0.address(1), cluster().0.address(2));
    let _tree = Mount::start_on(place.here.join("home/tree"), &format!("{one}:/shown"));
    let at_other_node = format!("baton put --cluster {other} home $T/backup");
    for line in ["baton put home $T/backup", &at_other_node, "echo put home $T/backup | baton sh"] {
        place.fails(line, 1, "home/tree is left out: cannot copy /shown into itself");
    }
    assert_eq!(sh(&mounted, "find backup -mindepth 2"), "backup/home/file\n");
    place.sh("baton put home /not-shown; baton stat /not-shown/home/tree/backup/home/file");
}
