//! Other users of a machine that has a node.

use super::site::{SOON, Site};
use baton_tests::harness::{
    Cluster, Place, Process, catch, copy_program, eventually, folder, is_root, need_fuse, sh, skip,
};
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;

/// Returns the number of TCP and UDP sockets of a process.
fn ports_of(process: &Process) -> usize {
    let open = sh("/".as_ref(), &format!("ls -l /proc/{}/fd || true", process.id()));
    let tables = sh("/proc/net".as_ref(), "cat tcp* udp*");
    let sockets = tables.lines().filter_map(|line| line.split_whitespace().nth(9));
    sockets.filter(|socket| open.contains(&format!("socket:[{socket}]"))).count()
}

#[test]
fn baton_up_has_no_port_until_it_shares_the_tree_by_invitation() {
    need_fuse();
    let shell = Place::new(&Cluster::plan(&[]), "up");
    // The path of a socket there is longer than an address can be.
    let data = format!("XDG_DATA_HOME=$PWD/{}", "x".repeat(100));
    // The user has the secret of another cluster too.
    shell.sh("baton secret new --secret config/baton/secret");
    let new_user = format!("unset BATON_SOCKET BATON_SECRET_FILE; export {data} XDG_CONFIG_HOME=$PWD/config;");
    for (options, ports) in [("", 0), ("--listen 127.0.0.1:0", 1)] {
        let mut up = shell.begin(&format!("env -u BATON_SECRET_FILE {data} baton up mnt {options}"));
        up.wait_for_line("ready", 2 * SOON);
        assert_eq!(ports_of(&up), ports);
        assert_eq!(
            shell.sh(&format!("{new_user} echo text > mnt/f; baton cat /f; stat -c %a x*/baton")),
            "text\n700\n"
        );
        shell.sh(&format!("{new_user} baton fsck --deep; baton compute count /f"));
        match up.said().lines().find(|line| line.contains("--invitation")) {
            None => shell.fails(&format!("{new_user} baton invite laptop"), 1, "--listen"),
            Some(line) => {
                shell.sh("mkdir far");
                let mut far = shell.begin(&(line.replace("/mnt/baton", "far") + " --key key"));
                far.wait_for_line("ready", SOON);
                assert_eq!(shell.sh("echo more >> far/f; cat mnt/f"), "text\nmore\n");
                far.signal(Signal::TERM);
                far.wait_for_end(SOON);
            }
        }
        up.signal(Signal::TERM);
        assert!(up.wait_for_end(SOON).success(), "{}", up.said());
    }
    assert!(shell.here.join("key").exists());
}

#[test]
fn a_transfer_does_not_go_on_in_a_part_of_another_user() {
    if !is_root() {
        return skip("only root can be another user");
    }
    let site = Site::start(1);
    let mount = site.cluster.mount();
    site.shell.sh("head -c 100000000 /dev/urandom > film; mkdir down");
    for (line, folder) in
        [("baton put film /film", mount.dir()), ("baton get /film down", &site.shell.here.join("down"))]
    {
        let is_part = |path: &PathBuf| path.extension().is_some_and(|end| end == "part");
        let part = || fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).find(is_part);
        let part = eventually("a transfer breaks off", SOON, || {
            sh(folder, "rm -f film");
            let mut first = site.shell.begin(line);
            catch("the transfer has begun", SOON, || (part().is_some() || !first.is_running()).then_some(()));
            first.kill();
            part()
        });
        sh(folder, &format!("rm {0}; truncate -s 100000000 {0}; chown 1000 {0}", part.display()));
        site.shell.sh(line);
        site.shell.sh(&format!("cmp film {}/film; cmp -n 100000000 /dev/zero {}", folder.display(), part.display()));
    }
}

#[test]
fn a_local_user_is_who_the_kernel_says() {
    if !is_root() {
        return skip("only root can be another user");
    }
    let socket = folder("run").join("node.sock").display().to_string();
    let mut site = Site::of(Cluster::start_told(&[folder("node")], &["--socket", &socket]));
    // The program may lie where that user cannot go.
    copy_program(&site.shell.here.join("program"));
    let here = format!("unset BATON_SECRET_FILE; BATON_CLUSTER={socket};");
    site.shell
        .sh(&format!("{here} echo text | tee open closed; chmod 644 open; chmod 600 closed; baton put open closed /"));
    let user = |groups: &str| format!("{here} setpriv --reuid 1000 --regid 1000 --groups {groups}");
    let (outsider, member) = (user("1000"), user("0"));
    site.shell.fails(&format!("{outsider} ./program ls /"), 7, "join that group");
    site.shell.fails(&format!("{outsider} ./program ls --cluster {} /", site.cluster.address(1)), 7, "baton invite");
    site.shell.fails(&format!("{member} ls {}", site.cluster.data(1).display()), 2, "Permission denied");
    // In a user namespace of its own, a program believes that it is root.
    let can_unshare = site.shell.try_sh(&format!("{member} unshare -Ur true")).is_ok();
    let liar = format!("{member} {} ./program", if can_unshare { "unshare -Ur" } else { "" });
    assert_eq!(site.shell.sh(&format!("{liar} cat /open")), "text\n");
    site.shell.fails(&format!("{liar} cat /closed"), 1, "permission denied");
    site.shell.fails(&format!("{liar} invite me"), 7, "only an operator");
    site.logged("user 1000", "Access/Change");
}

#[test]
fn a_link_in_the_place_of_a_folder_leads_no_transfer_elsewhere() {
    let site = Site::start(1);
    let mount = site.cluster.mount();
    site.shell.sh("mkdir outside");
    sh(mount.dir(), &format!("mkdir private shared; ln -s {}/outside shared/d", site.shell.here.display()));
    site.shell.sh("baton get /shared .");
    sh(mount.dir(), "rm shared/d; mkdir shared/d; touch shared/d/job");
    site.shell.fails("baton get /shared .", 1, "is a symbolic link");

    sh(mount.dir(), "rm -r shared/d; ln -s ../private shared/d");
    site.shell.fails("rm shared/d; mkdir shared/d; touch shared/d/job; baton put shared /", 1, "not a folder");
    assert_eq!(site.shell.sh("ls outside; baton ls /private"), "");
}
