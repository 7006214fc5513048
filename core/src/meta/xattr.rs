//! # Permissions for extended attributes
//!
//! `user.` attributes follow the file's permissions and exist only on regular files and directories. `trusted.`
//! attributes belong to root, and nobody else sees that they exist. `security.` attributes can be read by everyone and
//! changed by root. `system.` attributes (ACLs) are not supported.

use super::access::{self, READ, WRITE};
use super::value::S_ISVTX;
use super::{Inode, Key, Run, Store, Txn, Value, txn};
use crate::limits::XATTR_LIST_MAX;
use crate::types::{Cred, Errno, Ino, Kind, XattrName};
use bytes::Bytes;

/// The attribute that gives a program capabilities.
pub const CAPABILITY: &[u8] = b"security.capability";

pub(super) fn may_read(inode: &Inode, name: &XattrName, cred: &Cred) -> Run<()> {
    if name.is_in("system.") {
        return Err(Errno::EOPNOTSUPP.into());
    }
    if name.is_in("trusted.") && !cred.is_root() {
        return Err(Errno::ENODATA.into());
    }
    if name.is_in("user.") {
        if !carries_user(inode) {
            return Err(Errno::ENODATA.into());
        }
        access::permits(inode, cred, READ)?;
    }
    Ok(())
}

pub(super) fn may_write(inode: &Inode, name: &XattrName, cred: &Cred) -> Run<()> {
    if name.is_in("system.") {
        return Err(Errno::EOPNOTSUPP.into());
    }
    if !name.is_in("user.") {
        return access::must_be_root(cred);
    }
    if !carries_user(inode) {
        return Err(Errno::EPERM.into());
    }
    // Everybody may create names in a sticky directory, but only its owner may change its attributes.
    if inode.kind == Kind::Directory && inode.mode & S_ISVTX != 0 {
        access::must_own(inode, cred)?;
    }
    access::permits(inode, cred, WRITE)
}

/// Fails unless the caller may remove the attribute. The rules are the same as for writing, except for capabilities.
/// The kernel itself refuses callers without the right to remove capabilities. If such a request arrives nevertheless,
/// it comes from the kernel, for example because the caller is about to truncate the file. The caller may lack the
/// permission to truncate, and a permitted truncate removes the capabilities anyway. So the answer is EOPNOTSUPP, after
/// which the kernel continues with the operation.
pub(super) fn may_remove(inode: &Inode, name: &XattrName, cred: &Cred) -> Run<()> {
    if name.as_bytes() == CAPABILITY && !cred.is_root() {
        return Err(Errno::EOPNOTSUPP.into());
    }
    may_write(inode, name, cred)
}

/// Returns the names that the caller may see.
pub(super) fn visible(names: Bytes, cred: &Cred) -> Bytes {
    if cred.is_root() {
        return names;
    }
    each(&names).filter(|name| !has_trusted(name)).flatten().copied().collect()
}

/// Whether a list has a name that only root may see.
pub(super) fn has_trusted(names: &[u8]) -> bool {
    each(names).any(|name| name.starts_with(b"trusted."))
}

/// Splits a list into its names, each with its zero byte.
fn each(names: &[u8]) -> impl Iterator<Item = &[u8]> {
    names.split_inclusive(|byte| *byte == 0)
}

/// Whether a list has this name.
pub(crate) fn is_listed(names: &[u8], name: &XattrName) -> bool {
    names.split(|byte| *byte == 0).any(|listed| listed == name.as_bytes())
}

fn carries_user(inode: &Inode) -> bool {
    matches!(inode.kind, Kind::File | Kind::Directory)
}

/// Returns the names of all attributes of an object, in order, each followed by a zero byte. The names are stored apart
/// from the values, which can take half a gigabyte together.
pub(super) fn names<S: Store + ?Sized>(txn: &Txn<'_, S>, ino: Ino, inode: &Inode) -> Run<Bytes> {
    if inode.xattr_names == 0 {
        return Ok(Bytes::new());
    }
    match txn.get(&Key::XattrNames(ino))? {
        Some(Value::XattrNames(names)) => Ok(names),
        _ => Err(txn::damaged()),
    }
}

/// Stores the list of names. The caller stores the inode.
fn put_names<S: Store + ?Sized>(txn: &mut Txn<'_, S>, ino: Ino, inode: &mut Inode, names: Bytes) {
    inode.xattr_names = names.len() as u32;
    match names.is_empty() {
        true => txn.delete(Key::XattrNames(ino)),
        false => txn.put(Key::XattrNames(ino), Value::XattrNames(names)),
    }
}

/// Adds the name of a new attribute; ENOSPC if the list is full. The caller stores the inode.
pub(super) fn list<S: Store + ?Sized>(txn: &mut Txn<'_, S>, ino: Ino, inode: &mut Inode, name: &XattrName) -> Run<()> {
    let names = names(txn, ino, inode)?;
    let is_before = |other: &&[u8]| other[..other.len() - 1] < *name.as_bytes();
    let (before, after) = names.split_at(each(&names).take_while(is_before).map(<[u8]>::len).sum());
    let names = [before, name.as_bytes(), &[0], after].concat();
    if names.len() > XATTR_LIST_MAX {
        return Err(Errno::ENOSPC.into());
    }
    put_names(txn, ino, inode, names.into());
    Ok(())
}

/// Removes some of an object's attributes, and returns whether none is left. The caller stores the inode.
pub(super) fn forget_some<S: Store + ?Sized>(txn: &mut Txn<'_, S>, ino: Ino, inode: &mut Inode) -> Run<bool> {
    if inode.xattr_names == 0 {
        return Ok(true);
    }
    let mut names = names(txn, ino, inode)?;
    for _ in 0..txn.extents_at_once {
        let Some(name) = each(&names).next() else { break };
        txn.delete(Key::Xattr(ino, XattrName::new(&name[..name.len() - 1]).map_err(|_| txn::damaged())?));
        names = names.slice(name.len()..);
    }
    put_names(txn, ino, inode, names);
    Ok(inode.xattr_names == 0)
}

/// Removes an existing attribute. The caller stores the inode.
pub(super) fn remove<S: Store + ?Sized>(
    txn: &mut Txn<'_, S>,
    ino: Ino,
    inode: &mut Inode,
    name: &XattrName,
) -> Run<()> {
    let names = names(txn, ino, inode)?;
    let is_other = |other: &&[u8]| other[..other.len() - 1] != *name.as_bytes();
    put_names(txn, ino, inode, each(&names).filter(is_other).flatten().copied().collect());
    txn.delete(Key::Xattr(ino, name.clone()));
    Ok(())
}

pub(super) fn get<S: Store + ?Sized>(txn: &Txn<'_, S>, ino: Ino, name: &XattrName) -> Run<Option<Bytes>> {
    match txn.get(&Key::Xattr(ino, name.clone()))? {
        Some(Value::Xattr(value)) => Ok(Some(value)),
        Some(_) => Err(txn::damaged()),
        None => Ok(None),
    }
}
