//! The way of file data through the machine: guesses go out, and their layouts answer later reads. So do the mount's
//! own writes.

use super::MountMachine;
use super::call::{Call, CallId, Running, parts};
use super::delegations::Change;
use super::io::{Output, SliceFault};
use super::overlay::Overlay;
use super::read_ahead::{Files, ReadAhead, room};
use super::under_way::READ_AHEAD;
use crate::meta::ops::{ReadLayout, Write, WriteAt, WriteData};
use crate::meta::{Answer, Inode, Key, Op, Query, Value};
use crate::session::Reply;
use crate::types::Kind;
use bytes::Bytes;

impl MountMachine {
    /// Asks for the bytes that are likely to be read after this call.
    pub(super) fn guess_after(&mut self, Running { call, cred, began, .. }: &Running) {
        let files = Files { copies: &self.copies, records: &self.delegations.records, journal: &self.journal };
        let guesses = match *call {
            _ if !self.copies.caching.guesses => return,
            Call::Open { ino, read: true, .. } => self.read_ahead.opened(ino, files, self.now),
            Call::Read { ino, offset, len, .. } => {
                // On a slow link, the read itself takes as long as a pause.
                self.read_ahead.resume(*began);
                self.read_ahead.read(&ReadLayout { ino, offset, len }, files, self.now)
            }
            _ => return,
        };
        for guess in guesses {
            self.ask_node(READ_AHEAD, cred.clone(), guess.into(), false);
        }
    }

    pub(super) fn layout_came(&mut self, guess: &ReadLayout, reply: Reply) {
        let layout = if let Reply::Done(Answer::Layout(layout)) = reply { Some(layout) } else { None };
        if let Some(layout) = &layout {
            let (parts, keep) = (parts(&layout.pieces), layout.size <= self.copies.caching.bytes as u64 / 4);
            self.out.extend((!parts.is_empty()).then_some(Output::Prefetch { parts, keep }));
        }
        self.read_ahead.answered(guess, layout, &self.copies, self.now);
        self.wake();
    }

    /// Keeps the bytes of a write or a copy that is about to be made ahead, for later reads.
    pub(super) fn keep_written(&mut self, change: &Change) {
        let op = &*change.replay.op;
        let Some(ino) = op.changes_bytes_of() else { return };
        let Some(before) = self.delegations.records.inode(op.source().unwrap_or(ino)) else { return };
        let Some(Some(Value::Inode(after))) = change.records.get(&Key::Inode(ino)) else { return };
        let (layouts, room) = (&mut self.read_ahead.layouts, room(&self.copies));
        match op {
            Op::Write(Write { at: WriteAt::Offset(offset), data: WriteData::Inline(data), .. }) => {
                layouts.written((ino, *offset, data), [before, after], room);
            }
            Op::CopyRange(copy) => layouts.copied((copy.from, before), (ino, after), room),
            _ => {}
        }
    }

    /// Answers a question for a layout, if the mount has the file's inode and the layout of that version, or if the
    /// journal has all the bytes.
    pub(super) fn known_layout(&mut self, query: &Query) -> Option<Reply> {
        let Query::ReadLayout(read) = query else { return None };
        let answer = |inode: &Inode| self.read_ahead.layouts.answer(read, inode);
        let layout = match self.delegations.records.inode(read.ino) {
            Some(own) if own.kind == Kind::File && self.journal.has_changes_of(read.ino) => {
                answer(own).or_else(|| self.overlay(read, own).alone())
            }
            Some(own) => answer(own),
            None if self.journal.has_changes_of(read.ino) => None,
            None => self.copies.answer_by_inode(read.ino, self.now, answer),
        };
        layout.map(|layout| Reply::Done(Answer::Layout(layout)))
    }

    fn overlay(&self, read: &ReadLayout, file: &Inode) -> Overlay {
        Overlay::new(read, file, self.journal.writes_to(read.ino))
    }

    /// Returns the overlay with which a question need not wait for the journal.
    pub(super) fn overlay_for(&self, query: &Query) -> Option<Overlay> {
        let Query::ReadLayout(read) = query else { return None };
        let own = self.delegations.records.inode(read.ino).filter(|_| self.journal.has_only_writes_to(read.ino))?;
        Some(self.overlay(read, own))
    }

    /// Lays a call's overlay over the node's answer. Returns `false` if the question has to be asked again, because
    /// another mount may have changed the file by now.
    pub(super) fn lay_over(&mut self, call: CallId, query: &Query, reply: &mut Reply) -> bool {
        let Some(overlay) = self.calls.get_mut(call).and_then(|running| running.overlay.take()) else { return true };
        if let Reply::Done(Answer::Layout(layout)) = reply {
            *layout = overlay.over(layout);
        }
        let records = &self.delegations.records;
        query.subject().is_some_and(|file| records.holds(file) && !records.is_busy(file))
    }

    pub(super) fn parts_came(&mut self, call: CallId, outcome: Result<Vec<Bytes>, SliceFault>) {
        if outcome.is_err() {
            // The slices may have moved, so the next attempt needs a new layout.
            self.session.withdraw_question(READ_AHEAD);
            self.read_ahead = ReadAhead::default();
            self.wake();
        }
        let now = self.now;
        self.go_on(call, |running| running.parts_came(outcome, now));
    }
}
