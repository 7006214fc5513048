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
