//! # The owners of files, as the kernel knows them
//!
//! Before a program changes a mode or an owner, or removes a name from a sticky directory, the kernel checks the owner
//! that it heard of last, however long ago that was. The kernel hears of the owner whenever it looks a name up. So
//! while the kernel may use a name without looking it up, nobody changes the owner of the object that the name stands
//! for:
//!
//! ```text
//!   another mount: chown f --> node --Recall Rights(f)--> this mount --Forget::UsedName of each name of f--> kernel
//!                               ^------- Returned ------------+<------------------- Forgot -----------------+
//! ```
//! Invariant: the kernel knows a name only while there is a copy of the rights of its object, or while these rights are
//! leaving and wait for the name.
//!
//! Programs that have a file open need no name for it: there the kernel goes by the old owner until somebody asks for
//! the file's attributes (docs/semantics).

use crate::mount::copies::Copies;
use crate::types::{Ino, Object};

/// Returns until when the kernel, which is about to be told what a name stands for, may know it; 0 if not at all.
pub(super) fn let_kernel_keep_name(copies: &mut Copies, entry: &Object, found: Ino, longest: u64, now: u64) -> u64 {
    if copies.cache.use_copy(&Object::Rights(found), now).is_none() {
        return 0;
    }
    let until = copies.let_kernel_keep(entry, longest, now);
    if until > 0 {
        leads_to(copies, entry, found, until, now);
    }
    until
}

/// Notes that the kernel may find this object by this name until then.
pub(super) fn leads_to(copies: &mut Copies, entry: &Object, found: Ino, until: u64, now: u64) {
    if copies.cache.is_listed(entry, found) {
        // The rights have the times of this name.
        return;
    }
    let known = copies.cache.times(entry).map_or(until, |times| times.until.max(until));
    let Some(rights) = copies.cache.get_mut(&Object::Rights(found)) else { return };
    rights.times.until = rights.times.until.max(known);
    rights.names.note(entry, known, now);
}
