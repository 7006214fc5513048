//! Files without a mount, as a person uses them: the built binary against real nodes. The letter and the number in a
//! test's name are those of the requirement that it shows.

mod transfers;

use baton_tests::harness::{
    Cluster, Mount, Place, baton, catch, copy_program, eventually, folder, is_root, need_fuse, number_from_env,
    ran_alone, secret_of, sh, sized,
};
use rustix::process::Signal;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

/// Three nodes and a mount for all tests; each keeps to a folder of its own.
fn cluster() -> &'static (Cluster, Mount) {
    static CLUSTER: OnceLock<(Cluster, Mount)> = OnceLock::new();
    need_fuse();
    CLUSTER.get_or_init(|| {
        let cluster = Cluster::start();
        let mount = cluster.mount();
        (cluster, mount)
    })
}

/// Makes a folder of the tree. Returns it as a place, and as the mount shows it.
fn place(name: &str) -> (Place, PathBuf) {
    let (cluster, mount) = cluster();
    let mounted = mount.path(name);
    std::fs::create_dir(&mounted).unwrap();
    (Place::new(cluster, name), mounted)
}

fn text(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(path).unwrap()
}

#[test]
fn a1_anybody_creates_reads_appends_and_deletes() {
    let (place, mounted) = place("a1");
    place.sh("baton create $T/notes; baton append $T/notes call the plumber; printf 'two\\nlines\\n' | baton append $T/notes");
    assert_eq!(text(mounted.join("notes")), "call the plumber\ntwo\nlines\n");
    assert_eq!(place.sh("baton cat $T/notes | head -1"), "call the plumber\n");
    place.sh("baton rm $T/notes");
    place.fails("baton cat $T/notes", 1, "/a1/notes: not found");
    place.fails("baton create $T/none/notes", 1, "the folder /a1/none does not exist");
}

#[test]
fn a1_lines_that_many_append_at_once_are_neither_lost_nor_torn() {
    // 2,500 make 10,000 lines, for a try by hand.
    let each = number_from_env("BATON_APPENDS", sized(15, 60)) as usize;
    let (place, mounted) = place("a1-many");
    let log = mounted.join("log");
    let file = log.display();
    let lines = format!(
        "for who in a b c; do (for n in $(seq {each}); do baton append $T/log $who $n; done) & done
         (for n in $(seq {each}); do echo mount $n >> '{file}'; done) &
         wait"
    );
    place.sh_within(Duration::from_secs(60 + each as u64 / 5), &lines);
    let log = text(&log);
    for who in ["a", "b", "c", "mount"] {
        let lines: Vec<String> = log.lines().filter(|line| line.starts_with(who)).map(str::to_owned).collect();
        assert_eq!(lines, (1..=each).map(|n| format!("{who} {n}")).collect::<Vec<_>>(), "{log}");
    }
    assert_eq!(log.lines().count(), 4 * each);
}

#[test]
fn b4_create_refuses_a_name_that_exists_and_a_list_shows_everything() {
    let (place, _) = place("b4");
    place.sh("baton create $T/one $T/two; baton mkdir -p $T/deep/er; baton create $T/deep/er/three");
    place.fails("baton create $T/one", 1, "exists already");
    assert_eq!(place.sh("baton ls $T"), "deep\none\ntwo\n");
    assert_eq!(place.sh("baton find $T -type f"), "/b4/deep/er/three\n/b4/one\n/b4/two\n");
    let long = place.sh("baton ls -l $T");
    assert!(long.lines().all(|line| line.starts_with(['-', 'd'])) && long.contains("rw"), "{long}");
    place.fails("baton rm $T/deep", 2, "add -r");
    place.fails("baton mv $T/deep $T/deep/er", 1, "into itself");
    place.sh("baton rm -r $T/deep $T/one");
    assert_eq!(place.sh("baton ls $T"), "two\n");
    place.fails("baton rm -r /", 1, "cannot remove /");
}

#[test]
fn b5_an_edited_text_takes_the_place_of_the_old_one() {
    let (place, mounted) = place("b5");
    let notes = mounted.join("notes");
    std::fs::write(&notes, "first\n").unwrap();
    let reader = std::fs::File::open(&notes).unwrap();
    place.sh("EDITOR='sed -i s/first/second/' baton edit $T/notes");
    assert_eq!(text(&notes), "second\n");
    let mut seen = String::new();
    std::io::Read::read_to_string(&mut &reader, &mut seen).unwrap();
    assert_eq!(seen, "second\n", "it is the same file still");
    assert!(place.sh("EDITOR=true baton edit $T/notes").contains("nothing changed"));
    place.fails("EDITOR=false baton edit $T/notes", 1, "nothing was stored");
    place.sh("EDITOR='sh -c \"echo new > \\$1\" sh' baton edit $T/another");
    assert_eq!(text(mounted.join("another")), "new\n");
}

#[test]
fn b5_an_editor_overwrites_nobodys_change() {
    let (place, mounted) = place("b5-both");
    let notes = mounted.join("notes");
    std::fs::write(&notes, "begun\n").unwrap();
    // While one edits, another program adds a line.
    std::fs::write(place.here.join("editor"), format!("echo theirs >> '{}'\necho mine >> \"$1\"\n", notes.display()))
        .unwrap();
    place.fails(
        "EDITOR=\"sh $PWD/editor\" baton edit $T/notes",
        1,
        "Theirs is /b5-both/notes, yours is /b5-both/notes.mine",
    );
    assert_eq!(text(&notes), "begun\ntheirs\n");
    assert_eq!(text(mounted.join("notes.mine")), "begun\nmine\n");
    // The file is gone. The saved text is there all the same.
    std::fs::write(place.here.join("editor"), format!("rm '{}'\necho mine >> \"$1\"\n", notes.display())).unwrap();
    place.fails("EDITOR=\"sh $PWD/editor\" baton edit $T/notes", 1, "yours is /b5-both/notes.mine-2");
    assert_eq!(text(mounted.join("notes.mine-2")), "begun\ntheirs\nmine\n");
}

#[test]
fn an_editor_does_not_write_into_the_backup_that_somebody_made_meanwhile() {
    let (place, mounted) = place("backup");
    std::fs::write(mounted.join("f"), "old\n").unwrap();
    let editor = format!("sed -i.bak s/old/theirs/ {:?}; echo mine > \"$1\"", mounted.join("f"));
    std::fs::write(place.here.join("editor"), editor).unwrap();
    place.fails("EDITOR=\"sh $PWD/editor\" baton edit $T/f", 1, "yours is /backup/f.mine");
    assert_eq!(sh(&mounted, "cat f f.bak f.mine"), "theirs\nold\nmine\n");
}

#[test]
fn b9_the_commands_of_the_second_system_work_in_the_shell() {
    let (place, mounted) = place("b9");
    std::fs::write(place.here.join("local"), "content\n").unwrap();
    std::fs::write(
        place.here.join("script"),
        "create empty\nupload local .\nshow\ndownload local copy\nedit local\ndelete empty\nshow\nbye\nnever said\n",
    )
    .unwrap();
    let said = place.sh("EDITOR='sed -i s/content/edited/' baton sh $T < script");
    assert!(
        said.starts_with("sent 1 file") && said.contains("\nempty\nlocal\n") && said.ends_with("\nlocal\n"),
        "{said}"
    );
    assert_eq!((text(place.here.join("copy")), text(mounted.join("local"))), ("content\n".into(), "edited\n".into()));
}

#[test]
fn c1_a_person_sees_where_a_file_lies_and_who_uses_it() {
    if ran_alone() {
        return;
    }
    let (place, mounted) = place("c1");
    let film = mounted.join("film");
    std::fs::write(&film, vec![7; 3 << 20]).unwrap();
    let found = |line: &str| -> Value { serde_json::from_str(&place.sh(line)).unwrap() };
    let lies = found("baton where --json $T/film");
    let parts = lies["on"].as_array().unwrap();
    assert_eq!(parts.iter().map(|part| part["bytes"].as_u64().unwrap()).sum::<u64>(), 3 << 20, "{lies}");
    for part in parts {
        assert!(part["nodes"].as_array().unwrap().len() >= 2 && part["primary"] == part["nodes"][0], "{lies}");
    }
    assert_eq!((&lies["open"], &lies["locks"]), (&Value::Array(vec![]), &Value::Array(vec![])));
    let file = std::fs::OpenOptions::new().append(true).open(&film).unwrap();
    file.lock().unwrap();
    let lies = found("baton where --json $T/film");
    assert!(lies["open"][0]["writes"] == true && lies["locks"][0]["exclusive"] == true, "{lies}");
    let said = place.sh("baton where $T/film");
    assert!(
        said.contains("primary on node") && said.contains("open for writing on") && said.contains("has it locked"),
        "{said}"
    );
}

#[test]
fn c5_texts_are_written_up_to_their_end() {
    let (place, _) = place("c5");
    std::fs::write(
        place.here.join("script"),
        "# a remark\nwrite letter\nDear friend,\n\nbye\nend\nappend letter\nPS\nend\nread letter\nlist\ninstructions\nquit\n",
    )
    .unwrap();
    let said = place.sh("baton sh $T < script");
    assert!(said.starts_with("Dear friend,\n\nbye\nPS\nletter\n") && said.contains("download"), "{said}");
}

#[test]
fn c5_a_script_ends_at_its_first_error_with_its_exit_code() {
    let (place, _) = place("c5-errors");
    place.fails("printf 'create a\\ncat none\\ncreate b\\n' | baton sh $T", 1, "line 2 failed");
    place.fails("echo dance | baton sh $T", 2, "dance");
    place.fails("printf 'write a\\ntext\\n' | baton sh $T", 2, "a line `end` is missing");
    assert_eq!(place.sh("baton ls $T"), "a\n");
    let nobody = "BATON_CLUSTER=127.0.0.1:1 baton ls /";
    place.fails(nobody, 3, "no node could be reached");
}

#[test]
fn e3_fetch_lists_or_brings_a_file_and_says_what_is_wrong_with_it() {
    let (place, mounted) = place("e3");
    std::fs::write(mounted.join("song.mp3"), "la").unwrap();
    assert_eq!(place.sh("echo fetch | baton sh $T"), "song.mp3\n");
    place.sh("mkdir target; echo fetch song.mp3 target | baton sh $T; test $(cat target/song.mp3) = la");
    place.fails("echo fetch none.mp3 | baton sh $T", 1, "/e3/none.mp3: not found");
    let writer = std::fs::OpenOptions::new().append(true).open(mounted.join("song.mp3")).unwrap();
    let outcome = place.try_sh("baton get $T/song.mp3 target");
    assert!(outcome.is_ok() && outcome.err.contains("has it open for writing"), "{outcome:?}");
    let mut waiting = ["$T/song.mp3 target", "$T/. all"].map(|paths| place.begin(&format!("baton get --wait {paths}")));
    for waits in &mut waiting {
        waits.wait_for_line("baton: /e3/song.mp3: ", Duration::from_secs(20));
    }
    std::io::Write::write_all(&mut &writer, b" la").unwrap();
    drop(writer);
    for waits in &mut waiting {
        assert!(waits.wait_for_end(Duration::from_secs(20)).success(), "{}", waits.said());
    }
    assert_eq!(["target/song.mp3", "all/song.mp3"].map(|file| text(place.here.join(file))), ["la la"; 2]);
}

#[test]
fn paths_in_a_mount_are_places_in_the_tree() {
    let (place, mounted) = place("mounted");
    let mounted = mounted.display();
    let lines = format!(
        "unset BATON_CLUSTER; baton create '{mounted}/a'; cd '{mounted}'; baton ls; baton append b text; cat b; baton ls ../mounted/b"
    );
    assert_eq!(place.sh(&lines), "a\ntext\n../mounted/b\n");
    place.fails(&format!("cd '{mounted}'; baton rm -r ../../secret"), 2, "leads out of the mount");
}

#[test]
fn a_path_on_another_file_system_in_a_mount_does_not_mean_the_hidden_file() {
    if !is_root() {
        return;
    }
    let (place, mounted) = place("covered");
    sh(&mounted, "mkdir usb; touch usb/file");
    let lines = "mount -t tmpfs x usb; touch usb/file; $0 rm usb/file";
    let line = format!("cd {mounted:?}; unshare -m sh -ec '{lines}' {:?}", baton().get_program());
    place.fails(&line, 2, "leads out of the mount");
    assert!(mounted.join("usb/file").exists());
}

#[test]
fn the_commands_of_operators_find_the_cluster_by_themselves() {
    let (place, mounted) = place("operators");
    let mounted = mounted.display();
    for (line, code, words) in [
        ("status", 0, "leader"),
        ("fsck", 0, "no problems found"),
        ("lock ls --json", 0, "locks"),
        ("lock break 1", 0, "nobody holds a lock on inode 1"),
        ("member stay 2", 1, "node 2 was not being removed"),
        ("member rm 9", 1, "node 9 is not one of the cluster's nodes"),
        ("token ls --json", 0, "tokens"),
        (&format!("token ls --json '{mounted}'"), 0, "tokens"),
        (&format!("who '{mounted}'"), 0, "is inode"),
    ] {
        place.fails(&format!("baton {line}"), code, words);
        place.fails(&format!("at=$BATON_CLUSTER; unset BATON_CLUSTER; baton {line} --cluster $at"), code, words);
        place.fails(&format!("unset BATON_CLUSTER; cd '{mounted}'; baton {line}"), code, words);
    }
    place.fails(&format!("unset BATON_CLUSTER; baton who '{mounted}'"), 0, "is inode");
    place.fails("baton fsck a:1 --cluster b:1", 2, "named twice");
}

#[test]
fn a_name_gives_no_orders_to_a_terminal_and_reaches_a_pipe_as_it_is() {
    let (place, mounted) = place("escapes");
    std::fs::write(mounted.join("a\x1b[2Jb"), "").unwrap();
    assert_eq!(place.sh("baton ls $T"), "a\x1b[2Jb\n");
    for command in ["ls", "ls -l", "find"] {
        let said = place.sh(&format!("script -qec \"'{}' {command} $T\" /dev/null", baton().get_program().display()));
        assert!(said.contains(r"a\u{1b}[2Jb") && !said.contains('\x1b'), "{said:?}");
    }
}

#[test]
fn the_shell_expands_wildcards_on_the_right_side_and_names_a_missing_argument() {
    let (place, _) = place("wildcards");
    place.sh("mkdir -p home/d got; cd home; touch -- a.mp3 b.mp3 c.txt .hidden.mp3 '*' -r d/e.mp3");
    let script = "put ~/*\nget *.mp3 */*.mp3 got\nrm '*' ?r\nappend c.txt why? *\nrm ?.mp3\n";
    std::fs::write(place.here.join("script"), script).unwrap();
    place.sh("HOME=$PWD/home baton sh $T < script");
    assert_eq!(place.sh("ls -A got"), "a.mp3\nb.mp3\ne.mp3\n");
    assert_eq!(place.sh("baton ls -a $T; baton cat $T/c.txt"), "c.txt\nd\nwhy? *\n");
    place.fails("echo 'rm *.pdf' | baton sh $T", 1, "/wildcards/*.pdf: not found");
    place.fails("echo cat | baton sh $T", 2, "<PATH>");
}

#[test]
fn a_watch_after_the_end_of_the_log_is_refused() {
    place("ahead").0.fails("baton watch --after 99999999", 2, "the log ends at entry");
}

#[test]
fn commands_say_in_one_sentence_that_they_wait_and_that_a_majority_is_missing() {
    let mut cluster = Cluster::start();
    let place = Place::new(&cluster, "few");
    place.sh("mkdir tree; cd tree; seq 5000 | xargs touch; baton mkdir -p $T/tree");
    let mut put = place.begin("baton put tree $T");
    place.sh("until [ -n \"$(baton ls $T/tree)\" ]; do :; done");
    [1, 2].into_iter().for_each(|id| cluster.kill(id));
    place.fails("baton ls /", 4, "no majority of the nodes");
    cluster.restart(1);
    let ended = put.wait_for_end(Duration::from_secs(60));
    let said = put.said();
    assert!(ended.success() && said.lines().count() < 6 && !said.contains("WARN"), "{said}");
    assert_eq!(place.sh("baton ls $T/tree | wc -l"), "5000\n");
}

#[test]
fn only_a_name_that_was_typed_is_removed_or_moved() {
    let (place, mounted) = place("typed");
    place.sh(&format!("baton mkdir $T/d; baton create $T/d/f; ln -s '{}/d' link", mounted.display()));
    for line in ["baton rm -r link", "baton mv link $T/e", "baton rm -r $T/d/./", "cd link; baton rm -r ."] {
        place.fails(line, 2, "only leads to /typed/d");
    }
    place.fails("echo \"rm -rf ''\" | baton sh $T/d", 2, "a path is empty");
    place.fails("baton rm $T/d/f/", 1, "cannot remove");
    assert_eq!(place.sh("baton ls link; baton rm link/f; baton ls link"), "f\n");
}

#[test]
fn a_move_into_a_folder_loses_no_file() {
    let (place, _) = place("into");
    place.sh("baton mkdir $T/x $T/y $T/z; baton append $T/x/f x; baton append $T/y/f y");
    place.fails("baton mv $T/x/f $T/none/", 1, "cannot rename");
    place.fails("baton mv $T/x/f $T/y/f/", 1, "cannot rename");
    place.fails("echo new | baton put - $T/y/f/", 2, "name a file");
    place.fails("baton mv $T/x/f $T/y/f $T/z", 1, "exists already");
    assert_eq!(place.sh("baton mv $T/z/ $T/new/; baton cat $T/new/f $T/y/f"), "x\ny\n");
}

#[test]
fn a_single_sync_fails_unless_it_has_finished() {
    let (place, mounted) = place("once");
    place.sh("mkdir many; cd many; seq 5000 | xargs touch");
    let (mut sync, within) =
        (place.begin("baton sync --once --state many.state many $T/many"), Duration::from_secs(60));
    catch("a first file", within, || mounted.join("many").read_dir().ok()?.next()?.ok());
    sync.signal(rustix::process::Signal::TERM);
    assert_eq!(sync.wait_for_end(within).code(), Some(130), "{}", sync.said());

    place.sh("mkdir d; echo new > d/f; chmod 0 d/f; baton mkdir $T/d; echo old | baton put - $T/d/f");
    let weak = if is_root() { "setpriv --bounding-set -dac_override,-dac_read_search" } else { "" };
    let line = format!("{weak} '{}' sync --once --state d.state d $T/d", baton().get_program().display());
    place.fails(&line, 1, "ermission denied");
}

#[test]
fn a_signal_ends_a_script_of_the_shell() {
    let (place, mounted) = place("signalled");
    std::fs::write(place.here.join("script"), "append /signalled/log line\n".repeat(1_000_000)).unwrap();
    let mut shell = place.begin("baton sh < script");
    eventually("the script runs", Duration::from_secs(20), || mounted.join("log").exists().then_some(()));
    shell.signal(Signal::TERM);
    assert_eq!(shell.wait_for_end(Duration::from_secs(20)).code(), Some(130), "{}", shell.said());
}

#[test]
fn cat_waits_for_a_writer_whose_mount_does_not_answer() {
    let cluster = Cluster::start();
    let (place, mut mount) =
        (Place::new(&cluster, "silent"), Mount::start_with(&cluster.addresses(), &["-odurable=op"]));
    let (pid, file) = (mount.process().id(), mount.path("file"));
    let got = place.sh(&format!(
        "mkfifo go; {{ echo half; touch opened; read line < go; echo rest; }} > {file:?} &
         until test -e opened; do sleep 0.1; done; trap 'kill -CONT {pid}' EXIT; kill -STOP {pid}
         baton cat --wait /file > got 2> said & until grep -qs waiting said || test -s got; do sleep 0.1; done
         kill -CONT {pid}; echo > go; wait; cat got"
    ));
    assert_eq!(got, "half\nrest\n");
}

#[test]
fn cat_reads_the_file_that_an_awaited_writer_has_put_in_the_place_of_its_own() {
    let (place, mounted) = place("replaced");
    let file = mounted.join("file");
    let got = place.sh(&format!(
        "mkfifo go; {{ echo old; touch opened; read line < go; echo new > {file:?}~; mv {file:?}~ {file:?}; }} > {file:?} &
         until test -e opened; do sleep 0.1; done
         baton cat --wait $T/file > got 2> said & until grep -qs waiting said || test -s got; do sleep 0.1; done
         echo > go; wait; cat got"
    ));
    assert_eq!(got, "new\n");
}

#[test]
fn a_path_in_a_mount_keeps_its_meaning_if_the_command_names_another_node() {
    let (cluster, foreign) = (Cluster::start(), Cluster::start_in(&[folder("node")]));
    let (place, mount) = (Place::new(&cluster, "named"), Mount::start(cluster.address(1)));
    sh(mount.dir(), "mkdir sub; echo top > notes; echo below > sub/notes");
    let cat = |address: &str| place.sh(&format!("cd {:?}; baton cat --cluster {address} notes", mount.path("sub")));
    assert_eq!(cat(cluster.address(2)), "below\n");
    place.sh(&format!("baton append --cluster {} notes foreign", foreign.address(1)));
    assert_eq!(cat(foreign.address(1)), "foreign\n");
}

#[test]
fn a_path_in_a_mount_is_refused_if_nobody_says_which_cluster_the_mount_shows() {
    let mut cluster = Cluster::start();
    let place = Place::new(&cluster, "unsure");
    let mount = Mount::start(&cluster.address(3).replace("127.0.0.1", "localhost"));
    sh(mount.dir(), "mkdir sub; touch notes sub/notes; sync notes");
    cluster.process(3).kill();
    place.fails(&format!("cd {:?}; baton rm notes", mount.path("sub")), 1, "cannot tell whether");
    place.sh(&format!("cd {:?}; baton stat /notes", mount.path("sub")));
}

#[test]
fn a_relative_path_is_refused_if_the_current_folder_has_lost_its_path() {
    let (place, mounted) = place("gone");
    sh(&mounted, "mkdir removed moved");
    for (folder, change) in
        [("removed", "rmdir ../removed"), ("moved", "baton mv $T/moved $T/old; baton mkdir $T/moved")]
    {
        place.fails(&format!("cd {:?}; {change}; baton mkdir astray", mounted.join(folder)), 1, "was removed or moved");
    }
}

#[test]
fn new_folders_below_a_local_link_are_made_where_it_leads() {
    let (place, mounted) = place("below");
    place.sh(&format!("ln -s {mounted:?} link; baton mkdir -p $PWD/link/new/deep"));
    assert!(mounted.join("new/deep").is_dir());
}

/// `timeout` sends its signal to the command, and then to the command's group.
#[test]
fn two_signals_at_once_end_a_command_in_good_order() {
    let (place, mounted) = place("twice");
    place.sh("mkfifo pipe");
    let mut put = place.begin("baton put - $T/f < pipe");
    let (id, reads) = (put.id(), format!("grep -q pipe /proc/{}/wchan", put.id()));
    place.sh(&format!("exec > pipe; until {reads}; do sleep 0.05; done; kill -INT {id}; kill {id}; sleep 0.5"));
    assert_eq!(put.wait_for_end(Duration::from_secs(30)).code(), Some(130), "{}", put.said());
    assert_eq!(mounted.read_dir().unwrap().count(), 0, "its part is removed");
}
