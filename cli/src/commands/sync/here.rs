//! The local folder.

use super::aside::names_beside;
use super::hidden::{Hidden, in_folder, last_of, staged};
use super::inode::{identity, modified};
use super::journal::Journal;
use super::late::Late;
use super::location::{Discard, Location, errno};
use super::marks::Marks;
use super::place::{Draft, Place, open_itself};
use super::plan::{Below, Body, Side, Thing};
use super::rules::Rules;
use baton_core::meta::ops::RenameHow;
use baton_core::types::Errno;
use baton_fs_mount::tree::{Why, is_part};
use rustix::fs::{AtFlags, CWD, OFlags, RenameFlags, StatxAttributes, StatxFlags, renameat_with, statx};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Seek};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FORGOTTEN_AFTER_SECS: i64 = 24 * 3600;

pub(super) struct Here {
    pub(super) root: PathBuf,
    pub(super) marks: Marks,
    late: Late,
}

impl Here {
    pub(super) fn new(root: PathBuf, journal: Arc<Journal>) -> Here {
        Here { root, marks: Marks(journal), late: Late::default() }
    }

    /// Returns the full path, for messages and watches. Files are reached by [`Self::place`].
    pub(super) fn at(&self, path: &[u8]) -> PathBuf {
        if path.is_empty() { self.root.clone() } else { self.root.join(OsStr::from_bytes(path)) }
    }

    pub(super) fn place(&self, path: &[u8]) -> io::Result<Place> {
        Place::find(&self.root, path)
    }

    /// Returns the path relative to the folder, or nothing for a path outside.
    pub(super) fn below(&self, path: &Path) -> Option<Below> {
        path.strip_prefix(&self.root).ok().map(|below| below.as_os_str().as_bytes().to_vec())
    }

    /// Opens a file in order to send or compare it, unless its name leads to another one by now.
    pub(super) fn open(&self, path: &[u8], thing: &Thing) -> io::Result<Option<File>> {
        let Some(file) = gone_is_none(self.place(path).and_then(|place| place.open(OFlags::RDONLY)))? else {
            return Ok(None);
        };
        let about = file.metadata()?;
        if identity(&about) != thing.id {
            return Ok(None);
        }
        self.marks.learn(&file, &about)?;
        Ok(Some(file))
    }

    /// Gives a fetched file its hidden name. Returns the file as it was before a program could change it.
    pub(super) fn publish(&self, fetched: &Draft, path: &[u8]) -> io::Result<Thing> {
        let place = self.place(path)?;
        let before = fetched.file.metadata()?;
        let body = Body::File { size: before.len(), mark: self.marks.learn(&fetched.file, &before)? };
        place.publish(fetched)?;
        self.marks.touched(&before, &fetched.file.metadata()?)?;
        Ok(thing_of(&before, modified(&before), body))
    }

    /// Gives new names to files that programs wrote to after the files were replaced or removed. With `all`, files that
    /// may still be written to are included. Returns the old names, each with the new one.
    pub(super) fn keep_late(&self, all: bool) -> Result<Vec<(Below, Below)>, Why> {
        let mut kept = Vec::new();
        for (name, file) in self.late.written(all)? {
            let now = match self.keep_content(&name, &file) {
                // The file's folder is gone, or something else has its name.
                Err(why) if matches!(errno(&why), Some(Errno::ENOENT | Errno::ENOTDIR)) => {
                    self.keep_content(last_of(&name), &file)?
                }
                outcome => outcome?,
            };
            kept.push((name, now));
        }
        Ok(kept)
    }

    fn keep_content(&self, name: &[u8], mut file: &File) -> Result<Below, Why> {
        let (made, about) = (staged(name), file.metadata()?);
        let mut copy = self.place(&made)?.create()?;
        file.rewind()?;
        io::copy(&mut file, &mut copy.file)?;
        // The copy belongs to this user, so it must not get another user's setuid bit.
        copy.file.set_permissions(Permissions::from_mode(about.mode() & 0o777))?;
        copy.file.set_modified(about.modified()?)?;
        self.place(&made)?.publish(&copy)?;
        let time = about.mtime().saturating_mul(1_000_000_000);
        for beside in names_beside(name, Side::Here, None, time) {
            match self.rename(&made, &beside, RenameHow::NoReplace) {
                Err(why) if errno(&why) == Some(Errno::EEXIST) => {}
                outcome => return outcome.map(|()| beside),
            }
        }
        Err(Errno::EEXIST.into())
    }

    /// Returns the current path of something hidden. Hidden names are unique, so it is found even if its folder has
    /// moved to `within` or below it.
    fn find_hidden(&self, at: &[u8], within: &[u8]) -> io::Result<Option<Below>> {
        if gone_is_none(self.place(at).and_then(|place| place.metadata()))?.is_some() {
            return Ok(Some(at.to_vec()));
        }
        let mut folders = vec![within.to_vec()];
        while let Some(folder) = folders.pop() {
            let listed = gone_is_none(self.place(&folder).and_then(|place| place.list()))?;
            let Some((_folder, entries)) = listed else { continue };
            for entry in entries.flatten() {
                let path = in_folder(&folder, entry.file_name().as_bytes());
                if last_of(&path) == last_of(at) {
                    return Ok(Some(path));
                }
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    folders.push(path);
                }
            }
        }
        Ok(None)
    }

    fn walk_into(&self, path: &[u8], rules: &Rules, found: &mut BTreeMap<Below, Thing>) -> io::Result<()> {
        let mut folders = vec![path.to_vec()];
        while let Some(folder) = folders.pop() {
            for (below, thing) in self.list(&folder, rules)? {
                folders.extend(thing.is_folder().then(|| below.clone()));
                found.insert(below, thing);
            }
        }
        Ok(())
    }

    /// Returns the things in a folder, except for those that the rules leave out.
    fn list(&self, path: &[u8], rules: &Rules) -> io::Result<Vec<(Below, Thing)>> {
        let mut found = Vec::new();
        let (_folder, entries) = match self.place(path).and_then(|place| place.list()) {
            Err(error) if is_gone(&error) => return Ok(found),
            // The system's error does not name the folder.
            Err(error) => {
                let why = format!("{}: {error}", String::from_utf8_lossy(path));
                return Err(io::Error::new(error.kind(), why));
            }
            Ok(listed) => listed,
        };
        for entry in entries {
            let entry = entry?;
            let below = in_folder(path, entry.file_name().as_bytes());
            let Some(about) = gone_is_none(entry.metadata())? else { continue };
            if is_part(&below) {
                self.remove_forgotten(&about, &below);
            } else if !rules.skip(&below, about.is_dir()) {
                found.extend(self.thing(&about, &entry.path())?.map(|thing| (below, thing)));
            }
        }
        Ok(found)
    }

    fn thing(&self, about: &Metadata, at: &Path) -> io::Result<Option<Thing>> {
        let (time, body) = if about.is_dir() {
            (0, if is_mount_point(at) { Body::MountPoint } else { Body::Folder })
        } else if about.is_file() {
            return self.file(about, || open_itself(at, OFlags::RDONLY)).map(Some);
        } else if about.is_symlink() {
            let Some(target) = gone_is_none(fs::read_link(at))? else { return Ok(None) };
            (modified(about), Body::Link(target.into_os_string().into_vec()))
        } else {
            return Ok(None);
        };
        Ok(Some(thing_of(about, time, body)))
    }

    fn file(&self, about: &Metadata, open: impl FnOnce() -> io::Result<File>) -> io::Result<Thing> {
        Ok(thing_of(about, modified(about), Body::File { size: about.len(), mark: self.marks.of(about, open)? }))
    }

    /// Removes a hidden file that a killed run left behind. A newer one stays, because another command may be at work
    /// on it. The age is that of the inode's last change, because the file's own time may be set to an old one already.
    fn remove_forgotten(&self, about: &Metadata, path: &[u8]) {
        if about.ctime() + FORGOTTEN_AFTER_SECS < jiff::Timestamp::now().as_second() {
            let _gone = self.remove(path, false);
        }
    }
}

fn thing_of(about: &Metadata, time: i64, body: Body) -> Thing {
    Thing { id: identity(about), mode: (about.mode() & 0o777) as u16, time, body }
}

fn is_gone(error: &io::Error) -> bool {
    let is_a_link_now = error.raw_os_error() == Some(Errno::ELOOP.code());
    is_a_link_now || matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Turns the error for a missing file into `None`: a file that is removed during a look counts as missing.
fn gone_is_none<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Ok(found) => Ok(Some(found)),
        Err(error) if is_gone(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether something is mounted on a folder. Kernels before 5.8 do not say.
fn is_mount_point(folder: &Path) -> bool {
    let about = statx(CWD, folder, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
    about.is_ok_and(|about| about.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

impl Location for Here {
    fn look(&self, path: &[u8]) -> Result<Option<Thing>, Why> {
        let found = self.place(path).and_then(|place| self.thing(&place.metadata()?, place.path()));
        Ok(gone_is_none(found)?.flatten())
    }

    fn walk(&self, path: &[u8], rules: &Rules) -> Result<BTreeMap<Below, Thing>, Why> {
        let mut found = BTreeMap::new();
        let Some(thing) = self.look(path)? else { return Ok(found) };
        let is_folder = thing.is_folder();
        if !path.is_empty() {
            if rules.skip_with_folders(path, is_folder) {
                return Ok(found);
            }
            found.insert(path.to_vec(), thing);
        }
        if is_folder {
            self.walk_into(path, rules, &mut found)?;
        }
        Ok(found)
    }

    fn rename(&self, from: &[u8], to: &[u8], how: RenameHow) -> Result<(), Why> {
        let flags = match how {
            RenameHow::Exchange => RenameFlags::EXCHANGE,
            _ => RenameFlags::NOREPLACE,
        };
        let (from, to) = (self.place(from)?, self.place(to)?);
        let before = [from.metadata(), to.metadata()];
        match renameat_with(CWD, from.path(), CWD, to.path(), flags) {
            // Some file systems know neither flag. There, nobody else may write in the meantime.
            Err(rustix::io::Errno::INVAL) => plainly(from.path(), to.path(), how)?,
            outcome => outcome.map_err(io::Error::from)?,
        }
        for (before, after) in before.iter().zip([to.metadata(), from.metadata()]) {
            if let (Ok(before), Ok(after)) = (before, after) {
                self.marks.touched(before, &after)?;
            }
        }
        // The journal will say that the name is there. If a power cut took it away, that would pass for a removal.
        Ok(to.sync_folder()?)
    }

    fn remove(&self, path: &[u8], is_folder: bool) -> Result<(), Why> {
        let place = self.place(path)?;
        if is_folder {
            fs::remove_dir(place.path())?
        } else {
            fs::remove_file(place.path())?
        }
        Ok(())
    }

    fn discard(&self, hidden: &Hidden, within: &[u8]) -> Result<Discard, Why> {
        let Some(now) = self.find_hidden(&hidden.at, within)? else { return Ok(Discard::Missing) };
        let place = self.place(&now)?;
        let about = place.metadata()?;
        // A file that this process may not read is not held open.
        let file = if about.is_file() { place.open(OFlags::RDONLY).ok() } else { None };
        if self.thing(&about, place.path())?.is_none_or(|found| !hidden.knows(&found)) {
            return Ok(Discard::Kept(now));
        }
        match self.remove(&now, about.is_dir()) {
            Err(why) if matches!(errno(&why), Some(Errno::ENOTEMPTY | Errno::EEXIST)) => return Ok(Discard::Kept(now)),
            outcome => outcome?,
        }
        if let Some(file) = file {
            self.late.hold(&hidden.name, file, &about, self.marks.unsettled_sum(identity(&about)))?;
        }
        Ok(Discard::Removed)
    }

    fn make_folder(&self, path: &[u8], mode: u16) -> Result<(), Why> {
        let place = self.place(path)?;
        fs::create_dir(place.path())?;
        place.set_mode(mode)?;
        Ok(place.sync_folder()?)
    }

    fn make_link(&self, path: &[u8], target: &[u8]) -> Result<(), Why> {
        Ok(symlink(OsStr::from_bytes(target), self.place(path)?.path())?)
    }

    fn set_mode(&self, path: &[u8], mode: u16) -> Result<(), Why> {
        let place = self.place(path)?;
        let before = place.metadata()?;
        place.set_mode(mode)?;
        Ok(place.metadata().map_or(Ok(()), |after| self.marks.touched(&before, &after))?)
    }
}

fn plainly(from: &Path, to: &Path, how: RenameHow) -> io::Result<()> {
    let is_there = fs::symlink_metadata(to).is_ok();
    match how {
        RenameHow::Exchange if is_there => {
            let between = from.with_extension("old.part");
            fs::rename(to, &between)?;
            fs::rename(from, to)?;
            fs::rename(between, from)
        }
        RenameHow::Exchange => Err(io::Error::from_raw_os_error(Errno::ENOENT.code())),
        _ if is_there => Err(io::Error::from_raw_os_error(Errno::EEXIST.code())),
        _ => fs::rename(from, to),
    }
}

#[cfg(test)]
mod tests {
    use super::super::inode::TICK;
    use super::*;

    fn here_in(root: &Path) -> Here {
        Here::new(root.to_owned(), Journal::in_memory())
    }

    /// Otherwise the file would be sent back, and would replace one that a program is still writing in the tree.
    #[test]
    fn a_file_that_was_fetched_right_after_its_change_does_not_count_as_changed_here() {
        let root = tempfile::tempdir().unwrap();
        let here = here_in(root.path());
        let draft = here.place(b"log").unwrap().create().unwrap();
        // This gives the file its time, as after a fetch within one tick of the tree's change.
        io::Write::write_all(&mut &draft.file, b"line").unwrap();
        let fetched = here.publish(&draft, b"log").unwrap();
        assert_eq!(here.look(b"log").unwrap(), Some(fetched));
    }

    #[test]
    fn a_hidden_file_is_found_though_its_folder_was_renamed() {
        let folder = std::env::temp_dir().join(format!("baton-hidden-{}", std::process::id()));
        fs::create_dir_all(folder.join("new/in")).unwrap();
        let here = here_in(&folder);
        let hidden = Hidden { on: Side::Here, at: staged(b"old/in/a"), name: b"old/in/a".to_vec(), known: Vec::new() };
        assert_eq!(here.discard(&hidden, b"").unwrap(), Discard::Missing);
        let now = [b"new/in/", last_of(&hidden.at)].concat();
        fs::write(here.at(&now), "somebody's").unwrap();
        symlink("new", folder.join("link")).unwrap();
        for within in ["", "new", "new/in"] {
            assert_eq!(here.discard(&hidden, within.as_bytes()).unwrap(), Discard::Kept(now.clone()), "{within}");
        }
        for within in ["old", "link", "link/in"] {
            assert_eq!(here.discard(&hidden, within.as_bytes()).unwrap(), Discard::Missing, "{within}");
        }
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn nothing_is_read_or_changed_through_a_link() {
        let (root, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(outside.path().join("secret"), "").unwrap();
        symlink(outside.path(), root.path().join("d")).unwrap();
        fs::write(root.path().join("file"), "").unwrap();
        let here = here_in(root.path());
        assert_eq!(here.look(b"d/secret").unwrap(), None);
        let mut found = BTreeMap::new();
        here.walk_into(b"d", &Rules::read(root.path(), &[]).unwrap(), &mut found).unwrap();
        assert!(found.is_empty());
        let changes = [
            here.make_link(b"d/link", b"target"),
            here.make_folder(b"d/folder", 0o755),
            here.rename(b"file", b"d/file", RenameHow::NoReplace),
            here.remove(b"d/secret", false),
            here.set_mode(b"d/secret", 0o777),
            here.set_mode(b"d", 0o777),
        ];
        assert!(changes.iter().all(Result::is_err), "{changes:?}");
    }

    #[test]
    fn a_new_file_is_not_taken_for_one_that_was_removed() {
        let path = std::env::temp_dir().join(format!("baton-identity-{}", std::process::id()));
        let mut known = std::collections::HashSet::new();
        for _ in 0..5 {
            fs::write(&path, "").unwrap();
            assert!(known.insert(identity(&fs::metadata(&path).unwrap())));
            fs::remove_file(&path).unwrap();
            std::thread::sleep(std::time::Duration::from_nanos(TICK as u64));
        }
    }

    #[test]
    fn data_written_to_a_file_that_was_just_removed_gets_a_name_again() {
        use std::io::Write;
        let folder = std::env::temp_dir().join(format!("baton-late-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let here = here_in(&folder);
        for name in ["written", "left"] {
            fs::write(folder.join(name), "old").unwrap();
        }
        std::thread::sleep(std::time::Duration::from_nanos(TICK as u64));
        let mut open = File::options().write(true).open(folder.join("written")).unwrap();
        for name in ["written", "left"] {
            let known = here.look(name.as_bytes()).unwrap().into_iter().collect();
            let hidden = Hidden { on: Side::Here, at: name.into(), name: name.into(), known };
            assert_eq!(here.discard(&hidden, b"").unwrap(), Discard::Removed);
        }
        open.write_all(b"late!").unwrap();
        open.set_permissions(Permissions::from_mode(0o4755)).unwrap();
        assert_eq!(here.keep_late(false).unwrap(), [], "more may come");
        let kept = here.keep_late(true).unwrap();
        assert!(kept.len() == 1 && kept[0].0 == b"written", "{kept:?}");
        assert_eq!(fs::read(here.at(&kept[0].1)).unwrap(), b"late!");
        assert_eq!(fs::metadata(here.at(&kept[0].1)).unwrap().mode() & 0o7777, 0o755);
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        fs::remove_dir_all(folder).unwrap();
    }
}
