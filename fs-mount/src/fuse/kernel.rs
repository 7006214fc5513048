//! # Notices to the kernel
//!
//! Before another mount changes an object, this mount's kernel must forget its cached data about the object. This
//! module sends the notices that make the kernel do that. The kernel forgets attributes at once. To forget a name, the
//! kernel takes the lock of the name's directory, and an operation that waits for this process may hold that lock. To
//! forget pages, the kernel first writes those that a program changed through a mapping, and these writes come to this
//! process, too. So three threads that hold no lock send the notices: one for attributes, one for pages and one for
//! names. Nothing depends on how long the last two take (see the machine's `copies` and `pages`).
//!
//! Notices about names pass through the thread for attributes, so that they overtake none of its notices. A file leaves
//! the kernel with its name, and the mount has to wait if the kernel does not know a file that it is told to forget.
//!
//! A name that programs may be using is not dropped: the kernel keeps the name and revalidates it before the next use.
//! Linux before 6.2 cannot do that. Such a kernel gets no notice about these names, and uses them until their time runs
//! out.

use super::root::Root;
use crate::poison::unpoisoned;
use baton_core::mount::{Forget, Pages, Part};
use baton_core::types::{Ino, Name};
use fuser::INodeNo;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, RwLock, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

/// The parts of an answer that the kernel may cache. Names and attributes are valid until a moment on this process's
/// clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Kept {
    pub entry: Option<Duration>,
    pub attr: Option<Duration>,
    pub subdirectories: bool,
    pub pages: Pages,
    pub has_moved: bool,
    pub removed: Option<Ino>,
}

/// The mount that sends notices to its kernel.
pub trait Forgetting: Send + Sync + 'static {
    /// Announces a notice about a part of a file. Returns the pieces that the kernel can forget now without waiting for
    /// this process, or `None` if the file's pages are to stay.
    fn begin_to_forget(&self, ino: Ino, part: Part) -> Option<Vec<Part>>;

    /// Whether a program has a file open for writing, or has mapped it with that right.
    fn is_written(&self, ino: Ino) -> bool;

    /// Reports that the kernel has carried out a notice, and whether the kernel knew the object. In a notice about
    /// pages, only the pages that stayed are left.
    fn forgot(&self, what: Forget, knew: bool);
}

/// The replies that the mount has given, and that have not gone to the kernel yet.
pub(super) trait HeldReplies: Send + Sync {
    /// Waits until none has pages of this file. The kernel has these pages locked, and a notice that waited there would
    /// also wait for a repeated read.
    fn wait_for_pages(&self, ino: Ino);

    /// Waits until none makes this process ask its own mount. The process could not end during such a request.
    fn finish(&self);
}

/// FUSE_EXPIRE_ONLY: the kernel keeps the name, and revalidates it before the next use.
const EXPIRE_ONLY: u32 = 1;
/// The bytes that one notice about pages covers.
const STEP: u64 = 2 << 20;
/// The same for a file that is open for writing. The kernel writes a changed page before forgetting it, and the mount should
/// see the first such write before the next notice.
const WRITTEN_STEP: u64 = 4_096;
/// If a part of a file would need more notices, each covers more.
const STEPS_MAX: u64 = 4_096;

/// The kernel's reaction to a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Did {
    Forget,
    /// The kernel does not know the object, or does not know the object yet because an answer is still on its way.
    NotKnow,
}

pub struct Kernel {
    device: Arc<Device>,
    /// One thread each for attributes, pages and names; `None` when the mount is about to end.
    threads: Mutex<Option<([Thread; 3], Order)>>,
    /// Whether the mount is about to end. Other threads hold this lock during their notices.
    is_finished: RwLock<bool>,
}

/// Puts the notices about pages into the order of their numbers. Several threads carry out the mount's steps, and the
/// mount takes the end of one notice for the end of all earlier ones.
#[derive(Default)]
struct Order {
    sent: u64,
    early: BTreeMap<u64, Forget>,
}

impl Order {
    /// Adds a notice. Returns those that are due.
    fn add(&mut self, number: u64, notice: Forget) -> impl Iterator<Item = Forget> {
        self.early.insert(number, notice);
        std::iter::from_fn(|| self.early.remove(&(self.sent + 1)).inspect(|_| self.sent += 1))
    }
}

struct Thread {
    tell: Sender<Forget>,
    runs: JoinHandle<()>,
}

impl Kernel {
    /// Starts the threads.
    pub fn start(device: Device, mount: impl Forgetting) -> io::Result<Kernel> {
        let (device, mount) = (Arc::new(device), Arc::new(mount));
        let start = |name: &str, names: Option<Sender<Forget>>| {
            let (tell, told) = channel();
            let (device, mount) = (device.clone(), mount.clone());
            let work = move || forget_all(&device, &told, names.as_ref(), &*mount);
            let runs = std::thread::Builder::new().name(name.into()).spawn(work)?;
            Ok::<_, io::Error>(Thread { tell, runs })
        };
        let names = start("baton-forget-n", None)?;
        let threads = [start("baton-forget", Some(names.tell.clone()))?, start("baton-forget-p", None)?, names];
        Ok(Kernel { device, threads: Mutex::new(Some((threads, Order::default()))), is_finished: RwLock::default() })
    }

    /// Makes the kernel forget an object's attributes, during a request of the kernel about that object. This never
    /// waits: the object stays in the kernel's memory until the request is answered, so nothing has to be written
    /// first.
    pub fn forget_at_once(&self, ino: Ino) {
        // This fails only if the mount is gone.
        let _gone = self.device.tell(&inode_notice(self.device.root.number(ino), -1, 0));
    }

    /// Has the kernel write the pages that programs have changed through mappings, and forget all pages in this part of a
    /// file. Returns when the mount has answered these writes.
    pub fn write_back(&self, ino: Ino, part: Part) {
        if let Some(replies) = self.device.replies.upgrade() {
            replies.wait_for_pages(ino);
        }
        let _gone = self.device.tell(&pages_notice(self.device.root.number(ino), part));
    }

    /// Does the same on a thread that nobody joins. [`finish`](Self::finish) waits for it, and later calls do nothing.
    pub fn write_back_unless_finished(&self, ino: Ino, part: Part) {
        let is_finished = unpoisoned(self.is_finished.read());
        if !*is_finished {
            self.write_back(ino, part);
        }
    }

    pub fn forget(&self, what: Forget) {
        let mut threads = unpoisoned(self.threads.lock());
        let Some(([attrs, pages, _names], order)) = &mut *threads else { return };
        let to = match what {
            Forget::UsedName(..) if !self.device.expires_names => return,
            Forget::Attr(_) | Forget::Name(..) | Forget::UsedName(..) | Forget::Location(..) => attrs,
            Forget::Pages { notice, .. } => return order.add(notice, what).for_each(|due| drop(pages.tell.send(due))),
        };
        // The threads end with the mount, and then there is nothing to forget.
        let _gone = to.tell.send(what);
    }

    /// Waits until the kernel has carried out all notices, and sends no more. If the process ended during a notice, the
    /// thread would stay in the kernel and keep the device open, and the kernel would go on waiting for answers.
    pub fn finish(&self) {
        *unpoisoned(self.is_finished.write()) = true;
        let threads = unpoisoned(self.threads.lock()).take();
        for Thread { tell, runs } in threads.into_iter().flat_map(|(threads, _)| threads) {
            drop(tell);
            let _panicked = runs.join();
        }
        if let Some(replies) = self.device.replies.upgrade() {
            replies.finish();
        }
    }
}

/// Sends the notices of one thread. If there is a thread for `names`, this one sends only those about attributes.
fn forget_all(device: &Device, told: &Receiver<Forget>, names: Option<&Sender<Forget>>, mount: &impl Forgetting) {
    while let Ok(mut what) = told.recv() {
        if let Some(names) = names.filter(|_| !matches!(what, Forget::Attr(_))) {
            // That thread ends after this one.
            let _gone = names.send(what);
            continue;
        }
        let did = match &mut what {
            Forget::Name(dir, name) | Forget::Location(dir, name) => {
                device.tell(&entry_notice(device.root.number(*dir), name, 0))
            }
            Forget::UsedName(dir, name) => device.tell(&entry_notice(device.root.number(*dir), name, EXPIRE_ONLY)),
            // A negative offset means the attributes alone.
            Forget::Attr(ino) => device.tell(&inode_notice(device.root.number(*ino), -1, 0)),
            Forget::Pages { ino, parts, .. } => device.tell_pages(*ino, parts, mount),
        };
        match did {
            Ok(did) => mount.forgot(what, did == Did::Forget),
            // The kernel then uses its cached answer until the time runs out.
            Err(error) => tracing::debug!(%error, ?what, "the kernel did not forget"),
        }
    }
}

/// The mount's device. fuser can send notices, too, but does not tell whether the kernel knew the object.
pub struct Device {
    pub(super) file: OwnedFd,
    pub(crate) root: Root,
    /// Whether this kernel can revalidate a cached name without dropping it first.
    pub(crate) expires_names: bool,
    pub(super) replies: Weak<dyn HeldReplies>,
}

impl Device {
    fn tell(&self, notice: &[u8]) -> Result<Did, Errno> {
        match rustix::io::write(&self.file, notice) {
            Ok(_) => Ok(Did::Forget),
            Err(Errno::NOENT) => Ok(Did::NotKnow),
            Err(error) => Err(error),
        }
    }

    /// Makes the kernel forget parts of a file, a little at a time. The kernel may have to write changed pages first.
    /// As soon as the mount sees such a write, the other pages stay in the kernel, and their parts are left in `parts`.
    fn tell_pages(&self, ino: Ino, parts: &mut Vec<Part>, mount: &impl Forgetting) -> Result<Did, Errno> {
        while let Some((from, to)) = parts.last_mut() {
            let least = if *to == u64::MAX { *to } else { (*to - *from).div_ceil(STEPS_MAX) };
            while from < to {
                if let Some(replies) = self.replies.upgrade() {
                    replies.wait_for_pages(ino);
                }
                let step = if mount.is_written(ino) { WRITTEN_STEP } else { STEP };
                let end = from.saturating_add(step.max(least)).min(*to);
                let Some(now) = mount.begin_to_forget(ino, (*from, end)) else { return Ok(Did::Forget) };
                for part in now {
                    if self.tell(&pages_notice(self.root.number(ino), part))? == Did::NotKnow {
                        parts.clear();
                        return Ok(Did::NotKnow);
                    }
                }
                *from = end;
            }
            parts.pop();
        }
        Ok(Did::Forget)
    }
}

fn pages_notice(ino: INodeNo, (from, to): Part) -> Vec<u8> {
    let offset = i64::try_from(from).unwrap_or(i64::MAX);
    // A length of 0 means up to the end.
    inode_notice(ino, offset, i64::try_from(to).map_or(0, |to| to - offset))
}

/// FUSE_NOTIFY_INVAL_INODE, as in the kernel's `fuse.h`.
fn inode_notice(ino: INodeNo, offset: i64, len: i64) -> Vec<u8> {
    const INVAL_INODE: u32 = 2;
    notice(INVAL_INODE, [ino.0.to_ne_bytes(), offset.to_ne_bytes(), len.to_ne_bytes()].as_flattened())
}

/// FUSE_NOTIFY_INVAL_ENTRY.
fn entry_notice(dir: INodeNo, name: &Name, flags: u32) -> Vec<u8> {
    const INVAL_ENTRY: u32 = 3;
    let name = name.as_bytes();
    let mut body = dir.0.to_ne_bytes().to_vec();
    body.extend((name.len() as u32).to_ne_bytes());
    body.extend(flags.to_ne_bytes());
    body.extend(name);
    body.push(0);
    notice(INVAL_ENTRY, &body)
}

/// Returns a notice: a header that belongs to no request, with the notice's kind in the error field, and then the body.
fn notice(kind: u32, body: &[u8]) -> Vec<u8> {
    const HEADER: usize = 16;
    let len = (HEADER + body.len()) as u32;
    [&len.to_ne_bytes()[..], &kind.to_ne_bytes(), &0u64.to_ne_bytes(), body].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuse::sizes::Sizes;

    struct Recorder {
        is_written: bool,
        /// The number of notices after which the pages are to stay.
        most: usize,
        steps: Mutex<Vec<Part>>,
    }

    impl Forgetting for Recorder {
        fn begin_to_forget(&self, _: Ino, part: Part) -> Option<Vec<Part>> {
            let mut steps = unpoisoned(self.steps.lock());
            (steps.len() < self.most).then(|| steps.push(part)).map(|()| vec![part])
        }

        fn is_written(&self, _: Ino) -> bool {
            self.is_written
        }

        fn forgot(&self, _: Forget, _: bool) {}
    }

    /// Returns the number of notices about the start of a file, and the parts that are left.
    fn notices(len: u64, is_written: bool, most: usize) -> (usize, Vec<Part>) {
        let device = device(std::fs::File::create("/dev/null").unwrap());
        let (mount, mut parts) = (Recorder { is_written, most, steps: Mutex::default() }, vec![(0, len)]);
        device.tell_pages(Ino(2), &mut parts, &mount).unwrap();
        let steps = unpoisoned(mount.steps.into_inner());
        let end = steps.iter().chain(&parts).try_fold(0, |end, (from, to)| (*from == end).then_some(*to));
        assert_eq!(end, Some(len), "the steps and the rest cover everything once");
        (steps.len(), parts)
    }

    #[test]
    fn only_a_file_with_a_writer_is_forgotten_page_by_page() {
        assert_eq!([false, true].map(|is_written| notices(1 << 20, is_written, usize::MAX).0), [1, 256]);
        assert_eq!(notices(1 << 20, true, 2), (2, vec![(8_192, 1 << 20)]));
    }

    struct Reporter(Sender<Forget>);

    impl Forgetting for Reporter {
        fn begin_to_forget(&self, _: Ino, part: Part) -> Option<Vec<Part>> {
            Some(vec![part])
        }

        fn is_written(&self, _: Ino) -> bool {
            false
        }

        fn forgot(&self, what: Forget, _: bool) {
            self.0.send(what).unwrap();
        }
    }

    fn device(file: std::fs::File) -> Device {
        Device { file: file.into(), root: Root::default(), expires_names: true, replies: Weak::<Sizes>::new() }
    }

    #[test]
    fn notices_about_pages_are_carried_out_in_the_order_of_their_numbers() {
        let (tell, told) = channel();
        let kernel = Kernel::start(device(tempfile::tempfile().unwrap()), Reporter(tell)).unwrap();
        let notice = |notice| Forget::Pages { ino: Ino(2), parts: Vec::new(), notice };
        [2, 4, 1, 3].into_iter().for_each(|number| kernel.forget(notice(number)));
        kernel.finish();
        assert_eq!(Vec::from_iter(told.try_iter()), [1, 2, 3, 4].map(notice));
    }

    /// A mount that ends learns of lost pages by its last notices.
    #[test]
    fn only_a_joined_thread_has_pages_written_back_after_the_end() {
        let notices = tempfile::tempfile().unwrap();
        let kernel = Kernel::start(device(notices.try_clone().unwrap()), Reporter(channel().0)).unwrap();
        kernel.finish();
        kernel.write_back_unless_finished(Ino(2), (0, 1));
        assert_eq!(notices.metadata().unwrap().len(), 0);
        kernel.write_back(Ino(2), (0, 1));
        assert_ne!(notices.metadata().unwrap().len(), 0);
    }

    #[test]
    fn a_huge_sparse_file_takes_a_limited_number_of_notices() {
        assert_eq!([1 << 62, u64::MAX].map(|len| notices(len, true, usize::MAX).0 as u64), [STEPS_MAX, 1]);
    }
}
