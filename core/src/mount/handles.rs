//! The files and directories that programs have open, and the cluster's questions about them.

use super::call::{CallId, Done, End, Handle};
use crate::session::ToNode;
use crate::types::Ino;
use std::collections::{BTreeMap, BTreeSet};

/// A file or directory that a program has open.
#[derive(Clone, Copy, Debug)]
pub(super) struct Opened {
    pub(super) ino: Ino,
    /// The user who has opened it.
    uid: u32,
    pub(super) write: bool,
    /// Whether the kernel may keep what is read through this handle.
    pub(super) cached: bool,
}

/// The numbers of an object's handles: all of them, those for writing, and those whose reads the kernel may keep.
#[derive(Default)]
struct Counts {
    open: usize,
    write: usize,
    cached: usize,
}

#[derive(Default)]
pub(super) struct Handles {
    opened: BTreeMap<Handle, Opened>,
    counts: BTreeMap<Ino, Counts>,
    last: u64,
    /// The last handle of the sessions that have ended. The leader may be about to free the files of these.
    last_lost: u64,
    /// Questions of the leader about orphans, each with the last call that began before it came.
    questions: Vec<(u64, Vec<Ino>, CallId)>,
}

impl Handles {
    /// Turns the end of a call into the program's answer. If the call opened an object, it gets a handle.
    pub(super) fn enter(&mut self, end: End, uid: u32, write: bool, cached: bool) -> Done {
        match end {
            End::Done(done) => done,
            End::Opened(attr) => {
                self.last += 1;
                let handle = Handle(self.last);
                self.opened.insert(handle, Opened { ino: attr.ino, uid, write, cached });
                let counts = self.counts.entry(attr.ino).or_default();
                counts.open += 1;
                counts.write += usize::from(write);
                counts.cached += usize::from(cached);
                Done::Opened { handle, attr }
            }
        }
    }

    pub(super) fn close(&mut self, handle: Handle) -> Option<Opened> {
        let opened = self.opened.remove(&handle)?;
        let counts = self.counts.get_mut(&opened.ino)?;
        counts.open -= 1;
        counts.write -= usize::from(opened.write);
        counts.cached -= usize::from(opened.cached);
        if counts.open == 0 {
            self.counts.remove(&opened.ino);
        }
        Some(opened)
    }

    /// Returns the file that is open for writing under this handle.
    pub(super) fn written_by(&self, handle: Handle) -> Option<Ino> {
        self.opened.get(&handle).filter(|opened| opened.write).map(|opened| opened.ino)
    }

    pub(super) fn count(&self) -> usize {
        self.opened.len()
    }

    /// Whether a program has this object open.
    pub(super) fn have(&self, ino: Ino) -> bool {
        self.counts.contains_key(&ino)
    }

    /// Whether a program of this user has opened an object in this session, and not closed it. For root, every program
    /// counts.
    pub(super) fn is_open_to(&self, uid: u32, ino: Ino) -> bool {
        let mut sure = self.opened.range(Handle(self.last_lost + 1)..).map(|(_, opened)| opened);
        self.have(ino) && sure.any(|opened| opened.ino == ino && (uid == 0 || opened.uid == uid))
    }

    /// Whether a program has a file open for writing.
    pub(super) fn write(&self, ino: Ino) -> bool {
        self.counts.get(&ino).is_some_and(|counts| counts.write > 0)
    }

    /// Whether a program has a file open whose `read` shows the kernel's pages.
    pub(super) fn show_pages(&self, ino: Ino) -> bool {
        self.counts.get(&ino).is_some_and(|counts| counts.cached > 0)
    }

    pub(super) fn showing_pages(&self) -> BTreeSet<Ino> {
        self.counts.iter().filter(|(_, counts)| counts.cached > 0).map(|(ino, _)| *ino).collect()
    }

    pub(super) fn written(&self) -> Vec<Ino> {
        self.counts.iter().filter(|(_, counts)| counts.write > 0).map(|(ino, _)| *ino).collect()
    }

    pub(super) fn inos(&self) -> BTreeSet<Ino> {
        self.counts.keys().copied().collect()
    }
}

/// The cluster's questions.
impl Handles {
    /// Takes the question which of these orphans are open here.
    pub(super) fn who_holds(&mut self, round: u64, inos: Vec<Ino>, last: CallId) {
        self.questions.push((round, inos, last));
    }

    pub(super) fn end_session(&mut self) {
        self.last_lost = self.last;
        self.questions.clear();
    }

    /// Answers questions about open objects. "Not open here" is final, so it is said only when no call that began
    /// before the question can still open the object. A closed object counts as open while the journal has changes of it,
    /// because these would fail on a freed one.
    pub(super) fn answers(&mut self, oldest_open: Option<CallId>, has_changes: impl Fn(Ino) -> bool) -> Vec<ToNode> {
        if self.questions.is_empty() {
            return Vec::new();
        }
        let is_early = |(_, _, last): &(u64, Vec<Ino>, CallId)| oldest_open.is_some_and(|open| open <= *last);
        let (waiting, ready) = std::mem::take(&mut self.questions).into_iter().partition(is_early);
        self.questions = waiting;
        let answer = |(round, inos, _): (u64, Vec<Ino>, CallId)| ToNode::Holds {
            round,
            inos: inos.into_iter().filter(|ino| self.have(*ino) || has_changes(*ino)).collect(),
        };
        ready.into_iter().map(answer).collect()
    }

    /// Answers a person's question whether programs have this object open.
    pub(super) fn who_uses(&self, question: u64, ino: Ino) -> ToNode {
        ToNode::Uses { question, open: self.have(ino), writes: self.write(ino) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::testing::World;

    /// Seed 429 with `--ahead`.
    #[test]
    fn a_handle_of_a_lost_session_does_not_vouch_for_another_open() {
        let (mut handles, attr) = (Handles::default(), World::new().inode(Ino::ROOT).attr(Ino::ROOT));
        handles.enter(End::Opened(attr), 5, false, false);
        assert!(handles.is_open_to(5, Ino::ROOT));
        handles.end_session();
        assert!(!handles.is_open_to(5, Ino::ROOT) && handles.have(Ino::ROOT));
    }
}
