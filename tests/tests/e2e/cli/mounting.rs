//! Sub-folders as the roots of mounts.

use baton_tests::harness::{Cluster, Mount, folder, sh, try_sh, with_baton};

#[test]
fn a_sub_folder_is_mounted_and_its_caches_are_never_old() {
    let cluster = Cluster::start();
    let whole = cluster.mount();
    sh(whole.dir(), "mkdir -p a/b; echo inside > a/b/f; echo outside > f");
    let source = format!("{}:/a/b", cluster.addresses());
    let part = Mount::start(&source);
    assert_eq!(sh(part.dir(), "ls; cat f; findmnt -no SOURCE \"$PWD\""), format!("f\ninside\n{source}\n"));
    let look = "stat -c '%i %a %h' .; ls; cat new 2>&1 || true";
    for change in ["echo 1 > new", "chmod 750 .", "echo 2 > next; mv next new", "mkdir d", "rm new"] {
        sh(part.dir(), look);
        let there = sh(&whole.path("a/b"), &format!("{change}; {look}"));
        assert_eq!(sh(part.dir(), look), there, "after {change}");
    }
    let baton = with_baton(&cluster.addresses());
    assert_eq!(sh(part.dir(), &format!("{baton}unset BATON_CLUSTER; baton cat f")), "inside\n");
    sh(whole.dir(), "mv a/b moved");
    sh(part.dir(), "mv f d/g");
    assert_eq!(sh(whole.dir(), "cat moved/d/g"), "inside\n");
    for wrong in ["/none", "/f"] {
        let refused = try_sh(&folder("mnt"), &format!("{baton}baton mount $BATON_CLUSTER:{wrong} ."));
        assert!(refused.code == Some(1) && refused.err.contains(&format!("cannot mount {wrong}")), "{refused:?}");
    }
}
