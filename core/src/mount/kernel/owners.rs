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
//! The kernel drops the attributes of a slow answer if it has heard of the object since it asked, and keeps the name all
//! the same. So such an answer gives a name no time, unless the owner is the one that the kernel has heard ([`Owners`]).
//!
//! Programs that have a file open need no name for it: there the kernel goes by the old owner until somebody asks for
//! the file's attributes (docs/semantics).

use super::lookups::ANSWER_US;
use crate::mount::copies::Copies;
use crate::mount::told::Valid;
use crate::types::{Attr, Ino, Object};
use std::collections::BTreeMap;

/// The owners that the kernel has heard of lately.
#[derive(Default)]
pub(super) struct Owners(BTreeMap<Ino, Heard>);

#[derive(Default)]
struct Heard {
    owner: u32,
    /// The times until which news of this owner may reach the kernel, and news of any earlier one.
    until: u64,
    earlier_until: u64,
}

impl Owners {
    /// Notes an answer that shows these attributes. Returns whether the kernel may go by another owner all the same,
    /// because it has heard of that one after it asked.
    pub(super) fn shown(&mut self, attr: &Attr, asked: u64, now: u64) -> bool {
        let heard = self.0.entry(attr.ino).or_default();
        if heard.owner != attr.uid {
            heard.earlier_until = heard.until;
        }
        (heard.owner, heard.until) = (attr.uid, now + ANSWER_US);
        asked < heard.earlier_until
    }

    /// Notes a recall of an object's rights, or a notice about its attributes. A notice is news without an owner: the
    /// kernel keeps the one that it has, whichever that is.
    pub(super) fn may_differ(&mut self, ino: Ino, now: u64) {
        let heard = self.0.entry(ino).or_default();
        (heard.until, heard.earlier_until) = (heard.until.max(now), heard.earlier_until.max(now));
    }

    /// Forgets the news that had reached the kernel before this time.
    pub(super) fn forget_before(&mut self, time: u64) {
        self.0.retain(|_, heard| time < heard.until);
    }
}

/// The objects that the kernel may find by names whose records are gone, each with the end of that time. A rename takes
/// such a name along, and the object's rights then have to wait for the new one.
#[derive(Default)]
pub(super) struct Unrecorded(BTreeMap<(Object, Ino), u64>);

impl Unrecorded {
    pub(super) fn note(&mut self, name: &Object, (found, until): (Ino, u64)) {
        let known = self.0.entry((name.clone(), found)).or_default();
        *known = until.max(*known);
    }

    /// Returns the objects that the kernel may find by a name, with or without a record, and until when.
    pub(super) fn found_by(&self, name: &Object, copies: &Copies) -> Vec<(Ino, u64)> {
        if let (Some(found), Some(times)) = (copies.cache.found_by(name), copies.cache.times(name)) {
            return vec![(found, times.until)];
        }
        let all = self.0.range((name.clone(), Ino(0))..=(name.clone(), Ino(u64::MAX)));
        all.map(|((_, found), until)| (*found, *until)).collect()
    }

    pub(super) fn sweep(&mut self, now: u64) {
        self.0.retain(|_, until| now < *until);
    }
}

/// Returns until when the kernel may keep a name, and the attributes that come with it; 0 if not at all. Recalls send
/// notices for `late` longer.
pub(super) fn let_kernel_keep_entry(
    copies: &mut Copies,
    name: &Object,
    found: Ino,
    (longest, late): (u64, u64),
    now: u64,
) -> Valid {
    if let Some(until) = copies.let_kernel_keep_listed(name, found, (longest, late), now) {
        return Valid { entry: until, attr: until, ..Valid::default() };
    }
    let notified = let_kernel_keep_name(copies, name, found, longest + late, now);
    let attr = copies.let_kernel_keep_found(found, (longest, late), now);
    Valid { entry: notified.min(now + longest), attr, ..Valid::default() }
}

/// Returns until when the kernel may keep a name; 0 if not at all.
pub(super) fn let_kernel_keep_name(copies: &mut Copies, entry: &Object, found: Ino, longest: u64, now: u64) -> u64 {
    // A rename finds the rights that have to wait for its new name by the old name's record.
    if copies.cache.found_by(entry) != Some(found) || copies.cache.use_copy(&Object::Rights(found), now).is_none() {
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
