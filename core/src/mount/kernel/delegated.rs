//! # Delegated objects in the kernel
//!
//! No node gives copies of a delegated object. The mount gives them to itself, so that the kernel keeps and forgets such
//! an object by the usual rules. The mount also recalls these copies by itself: before a change, and before the return,
//! unless it has handed them over to its node.

use super::own::moves_to;
use super::{Context, Kernel, Programs};
use crate::meta::Op;
use crate::meta::ops::Replay;
use crate::mount::call::{Call, Thread};
use crate::mount::copies::{Copies, Held, Origin};
use crate::mount::io::{Input, Output};
use crate::types::{Ino, Object};

/// The copies of an object that may outlive its delegation, if they were handed over.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keeps {
    Nothing,
    Rights,
    All,
}

impl Kernel {
    /// Has the kernel forget what the operation of a call changes of a delegated object. Returns whether that is done.
    /// Only a change that `is_decided` by the mount is sure to get its reply: any other one may time out.
    pub(crate) fn lets_change(
        &mut self,
        (call, thread): (&Call, Option<Thread>),
        op: &Op,
        is_decided: bool,
        ino: Ino,
        mount: &mut Context<'_>,
    ) -> bool {
        let writes_back = call.writes_mapped().is_some();
        // The operation only reads this file.
        if op.source() == Some(ino) && op.changes_bytes_of() != Some(ino) {
            return true;
        }
        let whole = Object::Whole(ino);
        let may_truncate = matches!(op, Op::Create(create) if create.dir != ino);
        let changes_bytes =
            op.changes_bytes_of() == Some(ino) && !self.updates_its_pages(op, writes_back, ino, mount.programs);
        if may_truncate || changes_bytes && self.pages.may_have(ino, mount.programs) {
            if mount.copies.cache.holds(&whole) && self.take(&whole, 0, mount) {
                self.tell(mount);
            }
            return !self.leaving.contains_key(&whole);
        }
        let is_parent = call.changes_names_in(ino);
        let forgets_by_itself = is_decided && is_parent && self.parents.is_settled_for(ino, thread);
        let mut needs_notice = self.leaving.contains_key(&whole);
        if let Some(known) = mount.copies.cache.get_mut(&whole).map(|held| &mut held.times) {
            if !forgets_by_itself {
                needs_notice |= !known.are_over(mount.now);
                known.until = 0;
            }
            known.sure_until = 0;
        }
        if needs_notice {
            mount.out.push(Output::ForgetAtOnce(ino));
        }
        if is_parent {
            self.parents.settle(ino);
        }
        if changes_bytes && mount.copies.cache.remove(&whole).is_some_and(|held| held.origin != Origin::Own) {
            mount.copies.give_back(vec![whole], mount.out);
        }
        true
    }

    /// Whether the kernel keeps its pages right by itself during this change: it writes a mapped page back, or truncates
    /// a file whose pages only mappings show. A notice would wait for the change, if a mapped page is dirty.
    fn updates_its_pages(&self, op: &Op, writes_back: bool, ino: Ino, programs: Programs<'_>) -> bool {
        let truncates =
            matches!(op, Op::SetAttr(_)) && programs.handles.write(ino) && !programs.handles.show_pages(ino);
        (writes_back || truncates) && self.pages.may_have(ino, programs)
    }

    /// Whether a rename may change this name in a shared directory, and another in a delegated one. The kernel takes a
    /// name's time along, so the node must know of a copy of the new name.
    pub(crate) fn lets_move(&self, op: &Op, to: &Object, mount: &mut Context<'_>) -> bool {
        let until = moves_to(op, to).and_then(|from| self.known_until(&from, mount.copies)).unwrap_or(0);
        let copy = mount.copies.cache.get_mut(to).map(|held| held.times.until = held.times.until.max(until));
        copy.is_some() || until <= mount.now
    }

    /// Notes that the mount has made a change of these objects by itself.
    pub(crate) fn changed_ahead(&mut self, replay: &Replay, inos: &[Ino], mount: &mut Context<'_>) {
        self.names_changed(&replay.op, mount);
        if let (Op::Mkdir(_), Some(made)) = (&*replay.op, replay.made) {
            self.parents.settle(made);
        }
        inos.iter().for_each(|ino| self.disputes.end(*ino));
        self.changed.extend(inos.iter().map(|ino| (*ino, mount.now)));
    }

    /// Whether the kernel may know something under the copy of this object.
    pub(crate) fn knows(&self, object: &Object, mount: &Context<'_>) -> bool {
        mount.copies.cache.times(object).is_some_and(|times| !times.are_over(mount.now))
            || matches!(object, Object::Whole(ino) if self.pages.may_have(*ino, mount.programs))
    }

    /// Has the kernel forget these objects, as far as that takes `most` copies. Returns those that can be returned.
    /// The names of listed files stay: they have not changed, and the node still has them on its list.
    pub(crate) fn let_go(&mut self, mut inos: Vec<(Ino, Keeps)>, most: usize, mount: &mut Context<'_>) -> Vec<Ino> {
        let mut free = Vec::new();
        let objects = Vec::from_iter(inos.iter().flat_map(|one| self.to_drop(*one, mount.copies)).take(most));
        for object in objects {
            // A name may have gone with the rights of its object.
            let (is_held, is_own) = (mount.copies.cache.holds(&object), mount.copies.cache.is_own(&object));
            if is_held && !self.take(&object, 0, mount) && !is_own {
                free.push(object);
            }
        }
        mount.copies.give_back(free, mount.out);
        self.tell(mount);
        self.give_back_rights(mount);
        inos.retain(|one| self.to_drop(*one, mount.copies).next().is_none());
        let mut inos = Vec::from_iter(inos.into_iter().map(|(ino, _)| ino));
        inos.retain(|ino| Object::all_of(*ino).into_iter().all(|all| self.leaving.range(all).next().is_none()));
        // Only the records of names have followed the mount's changes.
        for object in inos.iter().flat_map(|ino| [Object::Whole(*ino), Object::Rights(*ino)]) {
            mount.copies.cache.forget_records(&object);
        }
        inos
    }

    /// Returns the copies of an object that have to end with its delegation. If the kernel has to forget one name, the
    /// others go too, so that the mount does not look through them after each notice.
    fn to_drop(&self, (ino, keeps): (Ino, Keeps), copies: &Copies) -> impl Iterator<Item = Object> {
        let [.., names] = Object::all_of(ino);
        let keeps_all = keeps == Keeps::All && self.leaving.range(names).next().is_none();
        copies.cache.objects_of(ino).filter(move |object| {
            let may_stay = keeps_all || keeps != Keeps::Nothing && matches!(object, Object::Rights(_));
            !(may_stay && copies.cache.is_handed_over(object))
        })
    }

    pub(crate) fn count_leaving(&self) -> usize {
        self.leaving.len()
    }

    pub(crate) fn is_leaving(&self, object: &Object) -> bool {
        self.leaving.contains_key(object)
    }
}

/// The notice about an append: the rules that join [`writes`](super::writes) and copies.
impl Kernel {
    /// Puts off the notice about a write that leaves the mode as it is, and that is the input of this step. Returns
    /// `false` if the write has to go the usual way.
    pub(crate) fn put_off_notice(&mut self, file: Ino, writer: Option<Thread>, mount: &mut Context<'_>) -> bool {
        let (whole, cache) = (Object::Whole(file), &mut mount.copies.cache);
        let until = cache.times(&whole).map_or(0, |times| times.until);
        let may_wait = mount.now < until
            && cache.is_own(&whole)
            && !self.writes.are_paused(mount.now)
            && !self.is_leaving(&whole)
            && !self.pages.may_have(file, mount.programs);
        if may_wait {
            // A new copy covers the mode and the owner. Reads that began under the old one may have old bytes.
            cache.insert(whole, Held::known_until(until, Origin::Own, mount.now));
            self.writes.put_off(file, writer);
        }
        may_wait
    }

    /// Sends a notice that was put off before an input can show the write.
    pub(crate) fn before_step(&mut self, input: &Input, mount: &mut Context<'_>) {
        if let Some(file) = self.writes.due_before(input, mount.now) {
            notify_first(file, mount);
        }
    }

    /// Sends a notice that was put off before the outputs of a step can show the write.
    pub(crate) fn after_step(&mut self, mount: &mut Context<'_>) {
        if let Some(file) = self.writes.due_with(mount.out) {
            notify_first(file, mount);
        }
    }
}

fn notify_first(file: Ino, mount: &mut Context<'_>) {
    mount.out.insert(0, Output::ForgetAtOnce(file));
    // The next writes need no notice. The kernel has got nothing new under this copy.
    mount.copies.cache.remove(&Object::Whole(file));
}
