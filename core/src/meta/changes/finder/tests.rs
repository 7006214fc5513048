use super::*;
use crate::meta::ops::{
    Create, Fallocate, FallocateHow, Link, Mkdir, Reap, RemoveXattr, Rename, RenameHow, Rmdir, SetAttr, SetTime,
    Unlink, Write, WriteAt, WriteData,
};
use crate::meta::testing::{SET_NOTHING, World, name};
use crate::meta::{Memory, Step, Txn};
use crate::types::{Cred, Stamp, XattrName};
use proptest::prelude::*;

const R: Ino = Ino::ROOT;

struct Watched {
    world: World,
    finder: Finder,
}

impl Watched {
    fn new() -> Watched {
        Watched { world: World::new(), finder: Finder::default() }
    }

    /// Applies a command and returns its events, one line each.
    fn told(&mut self, op: impl Into<Op>) -> Vec<String> {
        self.events(&op.into()).iter().map(line).collect()
    }

    fn events(&mut self, op: &Op) -> Vec<Event> {
        let now = Stamp::new(self.world.now.secs + 1, 0);
        let mut txn = Txn::new(&self.world.store, now);
        if op.run(&mut txn, &Cred::ROOT).is_err() {
            return Vec::new();
        }
        let changed = txn.into_changes();
        let events = self.finder.find(&self.world.store, op, &changed).unwrap();
        self.world.run(&Cred::ROOT, op.clone()).unwrap();
        events
    }

    fn find(&self, dir: Ino, text: &str) -> Ino {
        self.world.store.find_entry(dir, &name(text)).unwrap().unwrap().ino
    }
}

fn line(event: &Event) -> String {
    let text = |path: &[u8]| String::from_utf8_lossy(path).into_owned();
    let path = event.path.as_deref().map_or("?".into(), text);
    let to = event.to.as_deref().map_or(String::new(), |to| format!(" -> {}", text(to)));
    let more = if event.has_more_names { " and more" } else { "" };
    let replaced = if event.replaced { " (replaced)" } else { "" };
    format!("{:?} {path}{to}{more}{replaced}", event.what)
}

fn create(dir: Ino, text: &str) -> Create {
    let (exclusive, truncate) = (false, true);
    Create { dir, name: name(text), mode: 0o644, exclusive, truncate, read: true, write: true }
}

fn write(ino: Ino) -> Write {
    let data = WriteData::Inline(bytes::Bytes::from_static(b"abc"));
    Write { ino, at: WriteAt::End, data, kill_suid: false }
}

fn rename(from: (Ino, &str), to: (Ino, &str), how: RenameHow) -> Rename {
    Rename { dir: from.0, name: name(from.1), new_dir: to.0, new_name: name(to.1), how }
}

#[test]
fn each_change_is_reported_with_its_kind_and_path() {
    let mut watched = Watched::new();
    assert_eq!(watched.told(Mkdir { dir: R, name: name("d"), mode: 0o755 }), ["Created /d"]);
    let d = watched.find(R, "d");
    assert_eq!(watched.told(create(d, "f")), ["Created /d/f"]);
    let f = watched.find(d, "f");
    assert_eq!(watched.told(write(f)), ["Written /d/f"]);
    assert_eq!(watched.told(create(d, "f")), ["Written /d/f"], "it was there, and is cut to nothing");
    assert_eq!(watched.told(SetAttr { ino: f, mode: Some(0o600), ..SET_NOTHING }), ["Attributes /d/f"]);
    assert_eq!(watched.told(SetAttr { ino: d, mtime: Some(SetTime::Now), ..SET_NOTHING }), ["Attributes /d"]);
    assert_eq!(watched.told(SetAttr { ino: f, size: Some(9), ..SET_NOTHING }), ["Written /d/f"]);
    let zero = Fallocate { ino: f, offset: 0, len: 3, how: FallocateHow::PunchHole, keep_size: true };
    assert_eq!(watched.told(zero), ["Written /d/f"]);
    watched.world.set_xattr(f, "user.a");
    assert_eq!(watched.told(RemoveXattr { ino: f, name: XattrName::new(b"user.a").unwrap() }), ["Attributes /d/f"]);
    assert_eq!(watched.told(rename((d, "f"), (R, "g"), RenameHow::Replace)), ["Renamed /d/f -> /g"]);
    assert_eq!(watched.told(write(f)), ["Written /g"]);
    assert_eq!(watched.told(rename((R, "g"), (R, "d"), RenameHow::Exchange)), ["Exchanged /g -> /d"]);
    assert_eq!(watched.told(rename((R, "g"), (R, "e"), RenameHow::Whiteout)), ["Renamed /g -> /e", "Created /g"]);
    assert_eq!(watched.told(Rmdir { dir: R, name: name("e") }), ["Removed /e"]);
    assert_eq!(watched.told(rename((R, "g"), (R, "d"), RenameHow::Replace)), ["Renamed /g -> /d (replaced)"]);
    assert_eq!(watched.told(Unlink { dir: R, name: name("d") }), ["Removed /d"]);
    assert_eq!(watched.told(write(f)), [""; 0], "it has no name any more");
    assert_eq!(watched.told(Reap { ino: f }), [""; 0], "that is the cluster's own business");
}

#[test]
fn files_below_a_moved_folder_have_new_paths() {
    let mut watched = Watched::new();
    watched.told(Mkdir { dir: R, name: name("a"), mode: 0o755 });
    let a = watched.find(R, "a");
    watched.told(Mkdir { dir: a, name: name("b"), mode: 0o755 });
    let b = watched.find(a, "b");
    watched.told(create(b, "f"));
    let f = watched.find(b, "f");
    assert_eq!(watched.told(write(f)), ["Written /a/b/f"]);
    watched.told(rename((R, "a"), (R, "z"), RenameHow::Replace));
    assert_eq!(watched.told(write(f)), ["Written /z/b/f"]);
    assert_eq!(watched.told(create(b, "g")), ["Created /z/b/g"]);
}

#[test]
fn a_file_with_several_names_is_told_of_under_the_newest() {
    let mut watched = Watched::new();
    watched.told(create(R, "f"));
    let ino = watched.find(R, "f");
    assert_eq!(watched.told(Link { ino, dir: R, name: name("g") }), ["Created /g"]);
    assert_eq!(watched.told(write(ino)), ["Written /g and more"]);
    assert_eq!(watched.told(Unlink { dir: R, name: name("f") }), ["Removed /f"]);
    assert_eq!(watched.told(write(ino)), ["Written /g"]);
    watched.told(Link { ino, dir: R, name: name("h") });
    watched.told(Unlink { dir: R, name: name("h") });
    assert_eq!(watched.told(write(ino)), ["Written ?"], "the file's other names are not searched");
    assert_eq!(watched.told(rename((R, "g"), (R, "i"), RenameHow::Replace)), ["Renamed /g -> /i"]);
    assert_eq!(watched.told(write(ino)), ["Written /i"]);
}

#[test]
fn a_path_that_is_too_long_is_not_reported() {
    let mut watched = Watched::new();
    let (mut dir, long) = (R, "x".repeat(255));
    for depth in 1..=17 {
        let told = watched.told(Mkdir { dir, name: name(&long), mode: 0o755 });
        assert_eq!(told == ["Created ?"], depth > 16, "{depth}: {told:?}");
        dir = watched.find(dir, &long);
    }
    assert_eq!(watched.told(create(dir, "f")), ["Created ?"]);
}

#[test]
fn changes_below_a_path_that_is_too_long_read_few_keys_and_have_paths_again_when_it_is_short() {
    let mut watched = Watched::new();
    let mut dirs = vec![R];
    for depth in 0..3_000 {
        watched.told(Mkdir { dir: dirs[depth], name: name("d"), mode: 0o755 });
        dirs.push(watched.find(dirs[depth], "d"));
    }
    assert!(watched.finder.keys() <= 2 * dirs.len());
    watched.told(rename((dirs[2_998], "d"), (R, "up"), RenameHow::Replace));
    assert_eq!(watched.told(create(dirs[3_000], "f")), ["Created /up/d/f"]);
}

/// All names in a tree, with their objects.
fn tree(store: &Memory) -> BTreeMap<String, Ino> {
    let mut found = BTreeMap::new();
    let mut open = vec![(R, String::new())];
    while let Some((dir, path)) = open.pop() {
        for (key, value) in &store.0 {
            if let (Key::Entry(at, name), Value::Entry(entry)) = (key, value)
                && *at == dir
            {
                let path = format!("{path}/{name}");
                found.insert(path.clone(), entry.ino);
                if entry.kind == Kind::Directory {
                    open.push((entry.ino, path));
                }
            }
        }
    }
    found
}

/// Updates a list of all names from events alone.
fn follow(known: &mut BTreeMap<String, Ino>, event: &Event) {
    let text = |path: &Option<super::super::Path>| String::from_utf8(path.as_ref().unwrap().to_vec()).unwrap();
    fn take(known: &mut BTreeMap<String, Ino>, path: &str) -> Vec<(String, Ino)> {
        let is_in = |other: &str| super::super::is_in(other.as_bytes(), path.as_bytes());
        let taken: Vec<(String, Ino)> = known.iter().filter(|(p, _)| is_in(p)).map(|(p, i)| (p.clone(), *i)).collect();
        known.retain(|path, _| !is_in(path));
        taken.into_iter().map(|(p, ino)| (p[path.len()..].to_owned(), ino)).collect()
    }
    let path = text(&event.path);
    match event.what {
        What::Created => assert_eq!(known.insert(path, event.ino), None),
        What::Removed => assert_eq!(known.remove(&path), Some(event.ino)),
        What::Renamed | What::Exchanged => {
            let to = text(&event.to);
            let (moved, there) = (take(known, &path), take(known, &to));
            known.extend(moved.into_iter().map(|(below, ino)| (format!("{to}{below}"), ino)));
            if event.what == What::Exchanged {
                known.extend(there.into_iter().map(|(below, ino)| (format!("{path}{below}"), ino)));
            }
        }
        What::Written | What::Attributes => assert!(event.has_more_names || known.get(&path) == Some(&event.ino)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]
    /// A follower of the events always knows which names exist and what they refer to.
    #[test]
    fn the_changes_together_are_the_tree(steps in proptest::collection::vec((0..8u8, any::<u8>(), any::<u8>(), 0..3u8, 0..3u8), 1..60)) {
        let mut watched = Watched::new();
        let mut known = BTreeMap::new();
        for (what, one, other, old, new) in steps {
            let dirs: Vec<Ino> = watched.world.store.0.iter().filter_map(|(key, value)| match (key, value) {
                (Key::Inode(ino), Value::Inode(inode)) if inode.kind == Kind::Directory && inode.nlink > 0 => Some(*ino),
                _ => None,
            }).collect();
            let files: Vec<Ino> = watched.world.store.0.iter().filter_map(|(key, value)| match (key, value) {
                (Key::Inode(ino), Value::Inode(inode)) if inode.kind == Kind::File => Some(*ino),
                _ => None,
            }).collect();
            let dir = dirs[one as usize % dirs.len()];
            let new_dir = dirs[other as usize % dirs.len()];
            let (old, new) = (["a", "b", "c"][old as usize], ["a", "b", "c"][new as usize]);
            let file = files.get(other as usize % files.len().max(1)).copied();
            let op: Op = match (what, file) {
                (0, _) => create(dir, old).into(),
                (1 | 2, _) => Mkdir { dir, name: name(old), mode: 0o755 }.into(),
                (3, _) => Unlink { dir, name: name(old) }.into(),
                (4, _) => Rmdir { dir, name: name(old) }.into(),
                (5, Some(ino)) => Link { ino, dir, name: name(new) }.into(),
                (6, Some(ino)) => write(ino).into(),
                (what, _) => {
                    let how = if what % 2 == 0 { RenameHow::Exchange } else { RenameHow::Replace };
                    rename((dir, old), (new_dir, new), how).into()
                }
            };
            for event in watched.events(&op) {
                if event.path.is_some() {
                    follow(&mut known, &event);
                }
            }
            prop_assert_eq!(&known, &tree(&watched.world.store), "after {:?}", op);
        }
    }
}
