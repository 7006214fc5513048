//! Commands that give an existing file a new content.

use baton_tests::harness::{Cluster, Place, is_root, need_fuse, sh};

#[test]
fn a_file_that_gets_a_new_content_keeps_its_owner_its_mode_and_its_links() {
    need_fuse();
    let cluster = Cluster::start();
    let (place, mount) = (Place::new(&cluster, "kept"), cluster.mount());
    let (there, give) = (mount.folder("kept"), if is_root() { "chown 1234:567 real" } else { "" });
    sh(&there, &format!("echo old > real; chmod 640 real; ln -s real link; {give}"));
    let access = || sh(&there, "stat -c '%A %u %g' real link");
    let before = access();
    for (line, text) in [
        (r#"printf "write $T/link\n1\nend\n" | baton sh"#, "1\n"),
        (r#"printf "write $T/real\nend\n" | baton sh"#, ""),
        ("baton compute sort 2 -o $T/real", "2\n"),
        ("echo 3 | baton put - $T/real", "3\n"),
    ] {
        place.sh(line);
        assert_eq!((sh(&there, "cat real").as_str(), &access()), (text, &before), "{line}");
    }
    place.fails("baton compute sort 4 -o $T/link", 1, "is a symbolic link");
    place.fails(r#"printf "write $T/new/\nend\n" | baton sh"#, 1, "it is a folder");
    place.fails("baton create $T/new/", 1, "it is a folder");
}

#[test]
fn a_file_does_not_take_the_place_of_a_typed_link_or_pipe() {
    need_fuse();
    let cluster = Cluster::start();
    let (place, mount) = (Place::new(&cluster, "stays"), cluster.mount());
    let there = mount.folder("stays");
    sh(&there, "mkdir dir; touch real; ln -s real link; ln -s $PWD/dir whole; mkfifo pipe");
    place.sh("touch f");
    for (line, words) in [
        ("put f $T/whole", "leads out of the tree"),
        ("mv $T/real $T/whole", "leads out of the tree"),
        ("put f $T/link", "is a symbolic link"),
        ("put - $T/link < f", "is a symbolic link"),
        ("put f $T/pipe", "a pipe"),
        ("compute sort 1 -o $T/pipe", "a pipe"),
    ] {
        place.fails(&format!("baton {line}"), 1, words);
    }
    sh(&there, "test -L whole && test -L link && test -p pipe");
}

#[test]
fn a_file_stays_closed_that_was_closed_to_others_while_its_new_content_came() {
    need_fuse();
    let cluster = Cluster::start();
    let (place, mount) = (Place::new(&cluster, "closed"), cluster.mount());
    let there = mount.folder("closed");
    sh(&there, "touch f; chmod 644 f");
    let meanwhile = format!("cd {there:?}; until ls -A | grep -q part; do sleep 0.05; done; chmod 600 f; echo new");
    place.sh(&format!("({meanwhile}) | baton put - $T/f"));
    assert_eq!(sh(&there, "cat f; stat -c %a f"), "new\n600\n");
}

#[test]
fn a_file_that_changes_while_it_is_sent_replaces_no_whole_one() {
    need_fuse();
    let cluster = Cluster::start();
    let (place, mount) = (Place::new(&cluster, "torn"), cluster.mount());
    let there = mount.folder("torn");
    sh(&there, "echo whole > f");
    // The file is too long to be sent before it is cut.
    let meanwhile = format!("until ls -A {there:?} | grep -q part; do sleep 0.01; done; truncate -s 1M f");
    place.fails(&format!("truncate -s 8G f; ({meanwhile}) & baton put f $T/f"), 1, "changed while it was sent");
    assert_eq!(sh(&there, "ls -A; head -c 9 f"), "f\nwhole\n");
}
