//! # The kernel's side of a mount
//!
//! Every request of the kernel becomes one [`Call`], except for [`long_copies`], and its [`Done`] becomes the reply.
//! The [`Caller`] decides who carries out the calls, and where.
//!
//! ```text
//!   program -> kernel -> fuser thread -> Adapter -> Caller
//!                 ^                                    |   (any thread, any time later)
//!                 +------------- reply <---- done -----+
//! ```
//!
//! Invariants:
//! * A FUSE thread waits only for memory ([`room`]) and, for a moment, to see the kind of a lock ([`lock_kind`]) or the
//!   user of a handle ([`origins`]). A request that takes long occupies memory, not a thread. Between requests, it may
//!   poll or rest ([`polling`]).
//! * Nothing is cached here between requests. The kernel caches names, attributes and pages only while the mount has
//!   copies ([`Kept`]). Every other answer may be used only once ([`convert::KEPT`]), and other files are opened for
//!   direct I/O. So after a change on one mount, the next request on any mount sees it.
//! * While an answer with an object's attributes is on its way, the kernel does not know the object yet and cannot
//!   forget the attributes. The kernel reports that ([`Kernel`]), and the attributes then stay until their time runs
//!   out.
//! * A reply waits while the kernel would misuse it because of an old size of its file ([`sizes`]), or would go by
//!   attributes whose update it has dropped ([`refresh`]). A query waits while the kernel [`moves`] a directory.
//! * The kernel checks permissions (`default_permissions`) by the attributes in its cache. The operation checks
//!   permissions again, for the user whom the call names.
//! * A mapped page does not undo a `write` of this mount ([`mixed_writes`]).
//! * Only one mount at a time has the [`databases`] open whose processes share a mapping.
//! * A change of the owner removes a program's privileges, except in the [`copy_ups`] of overlayfs.
//! * Inode numbers are never used twice, so only a directory that the kernel takes for dead needs new [`generations`].

mod abort;
mod adapter;
mod answer;
mod calls;
mod check;
mod convert;
mod copy_ups;
mod databases;
mod dispatch;
mod error;
mod features;
mod generations;
mod group_commit;
mod helper;
mod hold;
mod inode;
mod kernel;
mod listing;
mod lock_kind;
mod long_copies;
mod mixed_writes;
mod mounted;
mod mountinfo;
mod moves;
mod options;
mod origins;
mod polling;
mod procfs;
mod refresh;
mod room;
mod root;
mod sizes;
mod source;
mod who;

pub use abort::Connection;
pub use dispatch::Adapter;
pub use error::MountError;
pub use kernel::{Device, Forgetting, Kept, Kernel};
pub use mounted::{Mounted, mount, prepare};
pub use mountinfo::{MountPoint, MountWatch, MountedFile, mount_points, mounted_file};
pub use options::MountOptions;
pub use procfs::status_field;
pub use root::Root;
pub use source::Source;
pub use who::{Who, groups_of};

use baton_core::mount::{Call, Done, Handle, Part};
use baton_core::types::{Errno, Ino};

/// The function that receives a call's result.
pub type OnDone = Box<dyn FnOnce(Result<Done, Errno>, Kept) + Send>;

/// Carries out calls. `done` gets the result, on this thread or another one, now or later.
pub trait Caller: Send + Sync + 'static {
    fn call(&self, who: Who, call: Call, done: OnDone);

    /// Asks the call of this request to stop waiting for a lock. Returns whether there is such a call. It cannot stop
    /// at every moment, so this has to be repeated until it has ended.
    fn interrupt(&self, _request: u64) -> bool {
        false
    }

    /// Whether closing a descriptor of this open file has no effect, so that it needs no call.
    fn is_trivial_close(&self, _ino: Ino, _handle: Handle) -> bool {
        false
    }

    /// Whether an `fsync` of this file has to fail, because changes of it were lost.
    fn has_lost(&self, _ino: Ino) -> bool {
        false
    }

    /// Whether every change is durable when its call ends. Asked once, when the mount begins.
    fn writes_through(&self) -> bool {
        false
    }

    /// Whether the mount's root counts as another user. Asked with each lookup, because rights can change.
    fn squashes_root(&self) -> bool {
        false
    }

    /// Makes the kernel forget an object's attributes, during a request of the kernel about that object.
    fn forget_at_once(&self, _ino: Ino) {}

    /// Whether the kernel may keep its pages of a file through a write, because a mapping may have changed them.
    fn keeps_pages(&self, _ino: Ino) -> bool {
        false
    }

    /// Has the kernel write the changed pages in a part of a file, and forget all pages there. Waits for these writes.
    fn write_back(&self, _ino: Ino, _part: Part) {}

    /// Takes the device for notices to the kernel, before the first call.
    fn mounted(&self, _device: Device) -> std::io::Result<()> {
        Ok(())
    }
}
