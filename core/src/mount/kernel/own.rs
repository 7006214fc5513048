//! # Copies of objects that this mount itself changes
//!
//! A command waits at the node until nobody has copies of the objects that it changes, and its own mount is no
//! exception. To save the recall, the mount gives these copies back ahead of the command, and has the kernel forget the
//! attributes before that. The kernel forgets attributes at once, and knows every object that its request names. So no
//! answer on its way to the kernel can bring them back.
//!
//! ```text
//!   mkdir d/new --> kernel: forget the attributes of d
//!               --> node: GaveBack(d), Command, ... Copies(d, d/new, new), Reply --> kernel
//! ```
//! Copies of the names and the rights that a command changes stay with its mount: the kernel learns the new ones with
//! the reply. A call that times out gets no reply. So the kernel has to forget these objects before the call fails, and
//! the mount takes no copies of them until the command is answered.

use super::{Context, Kernel, owners};
use crate::meta::ops::RenameHow;
use crate::meta::{Memory, Op};
use crate::mount::call::CallId;
use crate::mount::copies::{Copies, Held, Origin};
use crate::mount::io::Output;
use crate::mount::session::Sent;
use crate::types::{Ino, Object};
use arrayvec::ArrayVec;
use std::collections::BTreeSet;

/// Returns the objects that a command changes as a whole, as far as they are known here. The flag says whether the
/// kernel is sure to know the object, because its request names it or a name that stands for it.
fn changes(op: &Op, copies: &Copies) -> Vec<(Ino, bool)> {
    let touched = op.touches(&Memory::default()).unwrap_or_default();
    let whole = |object| if let Object::Whole(ino) = object { Some((ino, true)) } else { None };
    let mut changes: Vec<(Ino, bool)> = touched.into_iter().filter_map(whole).collect();
    let is_known = matches!(op, Op::Unlink(_) | Op::Rmdir(_) | Op::Rename(_));
    for (dir, name) in op.names() {
        changes.extend(copies.cache.found_by(&Object::Entry(dir, name.clone())).map(|ino| (ino, is_known)));
    }
    changes.sort_unstable_by_key(|(ino, is_known)| (*ino, !is_known));
    changes.dedup_by_key(|(ino, _)| *ino);
    changes
}

fn names_of(op: &Op) -> impl Iterator<Item = Object> {
    op.names().into_iter().map(|(dir, name)| Object::Entry(dir, name.clone()))
}

/// Returns the name whose time the kernel gives to this one, if the operation moves something here.
pub(super) fn moves_to(op: &Op, name: &Object) -> Option<Object> {
    let Op::Rename(rename) = op.plain() else { return None };
    let (old, new) =
        (Object::Entry(rename.dir, rename.name.clone()), Object::Entry(rename.new_dir, rename.new_name.clone()));
    if *name == new { Some(old) } else { (*name == old && rename.how == RenameHow::Exchange).then_some(new) }
}

/// Tells the node of copies that the mount has dropped, except for the names of a rename under way. The node has to keep
/// these on its list, because the kernel may come to know them with the reply.
pub(super) fn say_given_back(mut objects: Vec<Object>, mount: &mut Context<'_>) {
    let renames = mount.commands.ops().filter(|op| op.names().len() > 1);
    let renamed = BTreeSet::from_iter(renames.flat_map(names_of));
    objects.retain(|object| !renamed.contains(object));
    mount.copies.give_back(objects, mount.out);
}

impl Kernel {
    /// Gives back the copies that the node would recall for a command that is about to be sent. Copies that protect
    /// pages stay until they are recalled.
    pub(crate) fn give_back_before(&mut self, op: &Op, mount: &mut Context<'_>) {
        let op = match op {
            Op::Forward(forward) => &forward.op,
            op if op.is_about_delegations() => return,
            op => op,
        };
        let mut free = Vec::new();
        for (ino, named) in changes(op, mount.copies) {
            let whole = Object::Whole(ino);
            let Some(times) = mount.copies.cache.times(&whole) else { continue };
            let unknown = times.are_over(mount.now);
            if self.pages.may_have(ino, mount.programs) || !(unknown || named) {
                continue;
            }
            if !unknown {
                mount.out.push(Output::ForgetAtOnce(ino));
            }
            free.push(whole);
        }
        mount.copies.give_back(free, mount.out);
    }

    /// Notes that a command of this mount has its reply, and takes the copies that came with the reply.
    pub(crate) fn changed(&mut self, sent: &Sent, mount: &mut Context<'_>) {
        if mount.programs.calls.get(sent.call).is_some() {
            self.names_changed(sent.command.op.plain(), mount);
        }
        let left = mount.copies.left_by(sent.command.number);
        let touched = sent.command.op.touches(&Memory::default()).unwrap_or_default();
        let made = if let Op::Forward(forward) = &sent.command.op { forward.made } else { None };
        let changed = touched.iter().chain(left.iter().map(|fact| &fact.object));
        self.changed.extend(changed.map(Object::ino).chain(made).map(|ino| (ino, mount.now)));
        if mount.copies.has_room() {
            self.take_facts(sent.said, left, mount);
        } else {
            let objects = left.into_iter().map(|fact| fact.object);
            let free = objects.filter(|object| !mount.copies.cache.holds(object)).collect();
            mount.copies.give_back(free, mount.out);
        }
    }

    /// Drops the copies of the names and rights that the command of a call changes. Returns whether the kernel has
    /// forgotten them, so that the call may time out.
    pub(crate) fn doubt_names(&mut self, id: CallId, mount: &mut Context<'_>) -> bool {
        let Some(op) = mount.commands.of(id).map(Op::plain) else { return true };
        let rights = if let Op::SetAttr(set) = op { Some(Object::Rights(set.ino)) } else { None };
        let objects: Vec<Object> = names_of(op).chain(rights).collect();
        let held = objects.iter().filter(|object| mount.copies.cache.holds(object)).cloned().collect();
        self.give_back(held, mount);
        self.in_doubt.extend(objects.iter().map(|object| (object.clone(), id)));
        !objects.iter().any(|object| self.leaving.contains_key(object))
    }

    /// Notes that names have changed by a command of this mount. Their records are out of date: the kernel knows
    /// better, and may now know by one name what it knew by the other. A name that was recalled meanwhile goes back
    /// when the kernel has forgotten it.
    pub(super) fn names_changed(&mut self, op: &Op, mount: &mut Context<'_>) {
        if let Op::SetAttr(set) = op {
            mount.copies.cache.forget_records(&Object::Rights(set.ino));
        }
        let names: ArrayVec<Object, 2> = names_of(op).collect();
        let until = names.iter().filter_map(|name| self.known_until(name, mount.copies)).max();
        let Some(until) = until else { return };
        let found = Vec::from_iter(names.iter().flat_map(|name| self.unrecorded.found_by(name, mount.copies)));
        for name in &names {
            // A name in a delegated directory gets its new record at once.
            let is_own = mount.copies.cache.is_own(name);
            if !is_own {
                found.iter().for_each(|found| self.unrecorded.note(name, *found));
            }
            let from = moves_to(op, name);
            from.iter().for_each(|from| self.lookups.moved(from, name, mount.now));
            let until = if from.is_some() { until } else { self.known_until(name, mount.copies).unwrap_or(0) };
            if let Some(leaving) = self.leaving.get_mut(name) {
                leaving.until = leaving.until.max(until);
            } else if mount.copies.cache.holds(name) || until > mount.now {
                let origin = if is_own { Origin::Own } else { Origin::Node };
                mount.copies.cache.insert(name.clone(), Held::known_until(until, origin, mount.now));
            }
        }
        if until > mount.now && names.len() > 1 {
            self.names_moved(&names, &found, until, mount);
        }
    }

    /// Notes that the kernel may know these objects by any of these names. A recall that waits for one of the names
    /// waits for all.
    fn names_moved(&mut self, names: &[Object], found: &[(Ino, u64)], until: u64, mount: &mut Context<'_>) {
        for (ino, _) in found {
            names.iter().for_each(|name| owners::leads_to(mount.copies, name, *ino, until, mount.now));
        }
        let mut waited_for = false;
        for leaving in self.leaving.values_mut().filter(|leaving| leaving.names.iter().any(|n| names.contains(n))) {
            leaving.until = leaving.until.max(until);
            leaving.names.extend(names.iter().cloned());
            waited_for = true;
        }
        if waited_for {
            self.have_asked_again(names, mount);
            self.tell(mount);
        }
    }
}
