use super::enter::LOCK;
use super::identity::IDENTITY;
use super::members::MEMBERS;
use super::text::SUM;
use super::*;
use baton_proto::SPEAKS;
use std::assert_matches;

const NODE: NodeId = NodeId(2);

/// Copies a file or a folder. A child process like `cp` would hold the locks of all other tests for a moment.
fn copy_all(from: &Path, to: &Path) {
    if from.is_file() {
        fs::copy(from, to).unwrap();
        return;
    }
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        copy_all(&entry.path(), &to.join(entry.file_name()));
    }
}

fn error(path: &Path) -> FolderError {
    DataFolder::open(path, NODE).unwrap_err()
}

#[test]
fn a_new_folder_is_made_and_keeps_its_identity() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a/b");
    let mut folder = DataFolder::open(&path, NODE).unwrap();
    assert_eq!(folder.cluster(), None);
    folder.set_cluster(ClusterId(u64::MAX)).unwrap();
    drop(folder);
    let mut folder = DataFolder::open(&path, NODE).unwrap();
    assert_eq!((folder.node(), folder.cluster()), (NODE, Some(ClusterId(u64::MAX))));
    folder.set_cluster(ClusterId(u64::MAX)).unwrap();
    assert_matches!(folder.set_cluster(ClusterId(1)), Err(FolderError::AnotherCluster { .. }));
}

#[test]
fn the_list_of_nodes_comes_back() {
    let dir = tempfile::tempdir().unwrap();
    let folder = DataFolder::open(dir.path(), NODE).unwrap();
    assert_eq!(folder.members().unwrap(), None);
    let (members, _) = Members::founding([(NODE, "host:1".to_owned())])
        .after(&baton_core::types::MemberChange::Join { address: "host:2".into() })
        .unwrap();
    folder.set_members(&members).unwrap();
    assert_eq!(folder.members().unwrap(), Some(members));
    let good = fs::read(dir.path().join(MEMBERS)).unwrap();
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1;
        fs::write(dir.path().join(MEMBERS), &bad).unwrap();
        let read = folder.members();
        let is_sum_lost = at >= good.len() - SUM.len() - 9;
        assert!(is_sum_lost || read.is_err_and(|error| error.is_damage()), "a bit of byte {at}");
    }
    fs::write(dir.path().join(MEMBERS), "next = x").unwrap();
    assert_matches!(folder.members(), Err(FolderError::Damaged { .. }));
}

#[test]
fn one_daemon_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let folder = DataFolder::open(dir.path(), NODE).unwrap();
    assert_matches!(error(dir.path()), FolderError::Locked { .. });
    drop(folder);
    DataFolder::open(dir.path(), NODE).unwrap();
}

#[test]
fn another_nodes_folder_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    drop(DataFolder::open(dir.path(), NodeId(7)).unwrap());
    assert_matches!(error(dir.path()), FolderError::AnotherNode { found: NodeId(7), .. });
    assert!(error(dir.path()).to_string().contains("belongs to node 7"));
}

#[test]
fn a_copied_folder_is_refused_until_somebody_says_that_it_was_moved() {
    let dir = tempfile::tempdir().unwrap();
    let (original, copy) = (dir.path().join("original"), dir.path().join("copy"));
    let mut folder = DataFolder::open(&original, NODE).unwrap();
    if made(&folder.lock).is_none() {
        eprintln!("SKIPPED: the file system does not say when it made a file");
        return;
    }
    folder.set_member().unwrap();
    // The kernel counts these times in ticks of some milliseconds. A copy that a person makes falls into a later tick.
    while made(&tempfile::tempfile_in(dir.path()).unwrap()) == made(&folder.lock) {}
    drop(folder);
    copy_all(&original, &copy);
    assert_matches!(error(&copy), FolderError::Copied { node: NODE, .. });
    assert_matches!(error(&copy), FolderError::Copied { .. }, "also when it is tried again");
    let renamed = dir.path().join("renamed");
    fs::rename(&original, &renamed).unwrap();
    assert!(DataFolder::open(&renamed, NODE).unwrap().is_member(), "it is the same folder");
    DataFolder::moved(&copy).unwrap();
    let mut folder = DataFolder::open(&copy, NODE).unwrap();
    assert!(folder.is_member());
    folder.unset_member().unwrap();
    drop(folder);
    DataFolder::open(&copy, NODE).unwrap();
    DataFolder::moved(&dir.path().join("none")).unwrap();
}

#[test]
fn a_folder_is_claimed_before_the_node_has_a_number() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("new");
    let claimed = ClaimedFolder::claim(&path).unwrap();
    assert_matches!(error(&path), FolderError::Locked { .. });
    drop(claimed);
    // A node is killed after its first write.
    drop(ClaimedFolder::claim(&path).unwrap().among(&Members::default()).unwrap());
    let claimed = ClaimedFolder::claim(&path).unwrap();
    let folder = claimed.of(NODE).unwrap();
    assert_matches!(error(&path), FolderError::Locked { .. });
    drop(folder);
    assert_matches!(ClaimedFolder::claim(&path), Err(FolderError::Taken { found: NODE, .. }));
    assert_eq!(DataFolder::open(&path, NODE).unwrap().node(), NODE);
    fs::write(dir.path().join("thesis.tex"), "x").unwrap();
    assert_matches!(ClaimedFolder::claim(dir.path()), Err(FolderError::NotBatons { .. }));
}

#[test]
fn a_founder_does_not_take_the_list_of_an_interrupted_join() {
    let dir = tempfile::tempdir().unwrap();
    drop(ClaimedFolder::claim(dir.path()).unwrap().among(&Members::default()).unwrap());
    assert_eq!(DataFolder::open(dir.path(), NODE).unwrap().members().unwrap(), None);
}

#[test]
fn foreign_files_are_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("thesis.tex"), "x").unwrap();
    assert_matches!(error(dir.path()), FolderError::NotBatons { .. });
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    assert_matches!(error(&dir.path().join("thesis.tex")), FolderError::NotADirectory { .. });
}

#[test]
fn a_first_start_cut_short_can_be_repeated() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(LOCK), "").unwrap();
    fs::write(dir.path().join("baton.toml.new"), "form").unwrap();
    DataFolder::open(dir.path(), NODE).unwrap();
}

#[test]
fn newer_and_damaged_identities_are_told_apart() {
    let dir = tempfile::tempdir().unwrap();
    let identity = |text: &str| fs::write(dir.path().join(IDENTITY), text).unwrap();
    identity("format = 2\nowner = 'n2'\n");
    assert_matches!(error(dir.path()), FolderError::Newer { found: 2, .. });
    for damaged in
        ["", "format = 1\nno", "format = 1\n", "format = -1\nnode = 2\n", "format = 1\nnode = 2\ncluster = 'x'"]
    {
        identity(damaged);
        assert_matches!(error(dir.path()), FolderError::Damaged { .. }, "{damaged:?}");
    }
}

#[test]
fn a_folder_of_another_version_is_refused_before_anything_is_opened() {
    for (version, is_spoken) in [(SPEAKS.newest, true), (SPEAKS.newest + 1, false), (SPEAKS.oldest - 1, false)] {
        let dir = tempfile::tempdir().unwrap();
        let mut folder = DataFolder::open(dir.path(), NODE).unwrap();
        folder.set_version(version).unwrap();
        folder.set_version(version - 1).unwrap(); // it is the newest that counts
        folder.set_member().unwrap();
        drop(folder);
        let identity = fs::read(dir.path().join(IDENTITY)).unwrap();
        match DataFolder::open(dir.path(), NODE) {
            Ok(_) => assert!(is_spoken, "{version}"),
            Err(error) => {
                assert_matches!(&error, FolderError::Unspoken { why, .. } if why.found == version);
                assert!(!is_spoken && !error.is_damage());
                assert_matches!(DataFolder::whose(dir.path(), |_| Ok(None)), Err(FolderError::Unspoken { .. }));
            }
        }
        assert_eq!(fs::read(dir.path().join(IDENTITY)).unwrap(), identity);
    }
}

#[test]
fn a_disk_has_room() {
    let dir = tempfile::tempdir().unwrap();
    let space = space_of(dir.path()).unwrap();
    assert!(space.free > 0 && space.free <= space.total);
}

#[test]
fn a_folder_that_cannot_be_made_is_told() {
    assert_matches!(error(Path::new("/proc/baton")), FolderError::Io { .. });
}
