//! Translates acts into calls, and outcomes into what programs saw.

use super::process::Process;
use crate::check::{Act, LockId, Saw, WriteId, whole};
use crate::names::{LOG, name_id, name_of};
use baton_core::meta::locks::LockKind;
use baton_core::meta::ops::*;
use baton_core::meta::{Answer, Op, Query};
use baton_core::mount::{Call, Done, Handle};
use baton_core::types::{Cookie, Errno, Ino, Kind, XattrName};
use bytes::Bytes;

/// Makes the mistake [`Planted::LockKindMistaken`](crate::Planted::LockKindMistaken).
pub(crate) fn as_fcntl(mut call: Call) -> Call {
    if let Call::Lock { kind: kind @ LockKind::Flock, .. } | Call::Unlock { kind: kind @ LockKind::Flock, .. } =
        &mut call
    {
        *kind = LockKind::Process;
    }
    call
}

/// Whether an unprivileged caller may try an act as well. Failures of such acts are not checked, and successes count
/// like any other.
pub(crate) fn is_for_anyone(act: &Act) -> bool {
    matches!(
        act,
        Act::Create { name: 0..LOG, .. }
            | Act::Mkdir { .. }
            | Act::Lookup { .. }
            | Act::List { .. }
            | Act::Unlink { .. }
    )
}

/// Returns the act that shows the effect of a change. After a copy, the act changes the source.
pub(crate) fn look_at(change: &Act) -> Option<Act> {
    Some(match *change {
        Act::Write { ino, .. } | Act::Store { ino, .. } | Act::Truncate { ino, .. } => Act::Stat { ino },
        Act::Copy { source, ino } => Act::Write { ino: source, at: Some(0), len: 1, id: ino.0 },
        Act::Chmod { ino, .. } => Act::Mode { ino },
        Act::Create { dir, name, .. } | Act::Mkdir { dir, name } | Act::Unlink { dir, name } => {
            Act::Lookup { dir, name }
        }
        Act::Rename { dir, name, .. } => Act::Unlink { dir, name },
        Act::Link { dir, .. } | Act::Symlink { dir, .. } | Act::Rmdir { dir, .. } => Act::List { dir },
        _ => return None,
    })
}

fn bytes_of(lock: LockId) -> (u64, u64) {
    let start = u64::from(lock.range) * 10;
    if lock.kind == LockKind::Flock { (0, u64::MAX) } else { (start, start + 9) }
}

/// Returns the kernel's number for a process or for its open file.
fn owner_of(client: u64, kind: LockKind) -> u64 {
    2 * client + u64::from(kind != LockKind::Process)
}

/// Returns the only attribute's name. It is as long as that of the capabilities, so that writes have to look for these.
fn xattr() -> XattrName {
    XattrName::new(b"user.simulated.data").expect("short and plain")
}

const SET_NOTHING: SetAttr =
    SetAttr { ino: Ino::ROOT, mode: None, uid: None, gid: None, size: None, atime: None, mtime: None, opened: false };

fn setattr(ino: Ino, size: u64) -> SetAttr {
    SetAttr { ino, size: Some(size), opened: true, ..SET_NOTHING }
}

/// Returns the call with which a program does an act.
pub(crate) fn call_of(act: &Act, handle: Option<Handle>, process: &Process) -> Call {
    let (client, lockable) = (process.client, process.lockable.unwrap_or(Ino::ROOT));
    let op = |op: Op| Call::Do(op);
    let ask = |query: Query| Call::Ask(query);
    let fallocate = |ino, offset, len, how, keep_size| op(Fallocate { ino, offset, len, how, keep_size }.into());
    match act.clone() {
        Act::Create { dir, name, exclusive } => Call::Create(Create {
            dir,
            name: name_of(name),
            mode: 0o666,
            exclusive,
            truncate: false,
            read: true,
            write: true,
        }),
        Act::Mkdir { dir, name } => op(Mkdir { dir, name: name_of(name), mode: 0o777 }.into()),
        Act::Symlink { dir, name } => {
            op(Symlink { dir, name: name_of(name), target: Bytes::from_static(b"nowhere") }.into())
        }
        Act::Link { ino, dir, name } => op(Link { ino, dir, name: name_of(name) }.into()),
        Act::Unlink { dir, name } => op(Unlink { dir, name: name_of(name) }.into()),
        Act::Rmdir { dir, name } => op(Rmdir { dir, name: name_of(name) }.into()),
        Act::Rename { dir, name, new_dir, new_name, how } => {
            op(Rename { dir, name: name_of(name), new_dir, new_name: name_of(new_name), how }.into())
        }
        Act::Lookup { dir, name } | Act::Owner { dir, name } => {
            ask(Lookup { dir, name: LookupName::Name(name_of(name)) }.into())
        }
        Act::List { dir } => ask(ReadDir { ino: dir, after: Cookie(0), max: 1000, attrs: true }.into()),
        Act::Write { ino, at, len, id } => {
            let at = at.map_or(WriteAt::End, WriteAt::Offset);
            Call::Write { ino, at, data: whole(id, len), kill_suid: false, mapped: false }
        }
        Act::Read { ino, offset, len } => Call::Read { ino, offset, len: len as u32, pages: false },
        Act::Truncate { ino, size } => op(setattr(ino, size).into()),
        Act::Punch { ino, offset, len } => fallocate(ino, offset, len, FallocateHow::PunchHole, true),
        Act::Allocate { ino, offset, len, keep_size } => fallocate(ino, offset, len, FallocateHow::Allocate, keep_size),
        Act::CopyWithin { ino, from, to, len } => {
            op(CopyRange { from: ino, from_offset: from, to: ino, to_offset: to, len }.into())
        }
        Act::Copy { source, ino } => {
            op(CopyRange { from: source, from_offset: 0, to: ino, to_offset: 0, len: 1 << 20 }.into())
        }
        Act::SetXattr { ino, id } => {
            let value = Bytes::copy_from_slice(&id.to_le_bytes());
            op(SetXattr { ino, name: xattr(), value, how: XattrHow::Either }.into())
        }
        Act::ListXattr { ino } => ask(ListXattr { ino }.into()),
        Act::GetXattr { ino } => ask(GetXattr { ino, name: xattr() }.into()),
        Act::Stat { ino } | Act::Mode { ino } => ask(GetAttr { ino }.into()),
        Act::Chmod { ino, mode } => op(SetAttr { ino, mode: Some(mode), ..SET_NOTHING }.into()),
        Act::Chown { ino, uid } => op(SetAttr { ino, uid: Some(uid), ..SET_NOTHING }.into()),
        Act::Open { ino, write } => Call::Open { ino, read: true, write, exec: false },
        Act::Sync { ino } => Call::Sync { ino },
        Act::Release => Call::Release(handle.unwrap_or(Handle(0))),
        Act::Lock { lock, exclusive, wait } => {
            let ((start, end), kind) = (bytes_of(lock), lock.kind);
            let (handle, owner) = (handle.unwrap_or(Handle(0)), owner_of(client, kind));
            Call::Lock { ino: lockable, handle, owner, kind, pid: 1, start, end, exclusive, wait }
        }
        Act::Unlock { lock } => {
            let ((start, end), kind) = (bytes_of(lock), lock.kind);
            Call::Unlock { ino: lockable, owner: owner_of(client, kind), kind, start, end }
        }
        Act::Flush => {
            let kind = LockKind::Process;
            Call::Unlock { ino: lockable, owner: owner_of(client, kind), kind, start: 0, end: u64::MAX }
        }
        Act::ReleaseLocked => Call::Release(handle.unwrap_or(Handle(0))),
        Act::Store { .. } | Act::LocksLost | Act::Fenced => unreachable!("nothing that a program calls"),
    }
}

/// Returns the call with which the kernel writes a mapped page for this act.
pub(crate) fn write_back(act: &Act) -> Option<Call> {
    let &Act::Store { ino, offset, len, id } = act else { return None };
    Some(Call::Write { ino, at: WriteAt::Offset(offset), data: whole(id, len), kill_suid: false, mapped: true })
}

/// Translates the outcome of a call for the checkers.
pub(crate) fn saw(act: &Act, outcome: &Result<Done, Errno>) -> Saw {
    let done = match outcome {
        Err(Errno::EIO | Errno::ETIMEDOUT) => return Saw::Nothing,
        Err(Errno::ENODATA) if matches!(act, Act::GetXattr { .. }) => return Saw::Xattr(None),
        Err(errno) => return Saw::Failed(*errno),
        Ok(done) => done,
    };
    match done {
        Done::Opened { attr, .. } => Saw::Object(attr.ino),
        Done::Written { offset, attr, .. } => {
            Saw::Written { offset: *offset, size: attr.size, version: attr.version.0 }
        }
        Done::Data(pieces) => Saw::Bytes(pieces.concat()),
        Done::Nothing => Saw::Done,
        Done::Answer(answer) => match answer {
            Answer::Attr(attr) => match act {
                Act::Mode { .. } => Saw::Mode(attr.mode),
                Act::Owner { .. } => Saw::Owner(attr.ino, attr.uid),
                Act::Chmod { .. } | Act::Chown { .. } => Saw::Done,
                Act::Stat { .. } if attr.kind != Kind::File => Saw::Done,
                Act::Stat { .. } | Act::Truncate { .. } | Act::Allocate { .. } | Act::Punch { .. } => {
                    Saw::Size(attr.size)
                }
                _ => Saw::Object(attr.ino),
            },
            Answer::Listing { entries, .. } => {
                Saw::Listing(entries.iter().map(|e| (name_id(&e.name), e.ino)).collect())
            }
            Answer::Copied(len) => Saw::Copied(*len),
            Answer::XattrNames(names) => Saw::HasXattr(!names.is_empty()),
            Answer::Xattr(value) => Saw::Xattr(<[u8; 8]>::try_from(&value[..]).ok().map(WriteId::from_le_bytes)),
            _ => Saw::Done,
        },
    }
}
