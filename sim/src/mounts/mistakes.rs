//! The mistakes that a mount's shell makes on purpose with the messages between its machine and the node.

use crate::check::Act;
use crate::kernel::Outcome;
use crate::planted::Planted;
use crate::scene::Scene;
use baton_core::meta::ops::{Return, WriteAt};
use baton_core::meta::{Answer, Fact, Op, Record, Terms};
use baton_core::mount::{Done, Valid};
use baton_core::session::{Command, Reply, ToMount, ToNode};
use baton_core::types::{Errno, Kind, Object, SessionId};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Mistakes {
    twice: Twice,
    /// An answer with facts that is delayed on its way to the machine.
    late: Option<ToMount>,
    /// The last terms that the mount has got, and when it was first told that its session had ended.
    terms: Terms,
    gone: Option<u64>,
    /// The copies that came with listed files, and that a recall will miss.
    listed: BTreeSet<Object>,
    /// The copies that the mount wants to keep, and that its node was not told of.
    offered: Vec<Object>,
}

/// The numbers that [`Planted::CommandTwice`] has changed.
#[derive(Default)]
struct Twice {
    session: Option<SessionId>,
    /// The number of the repeated command. At the node, the numbers of later commands are one higher.
    doubled: Option<u64>,
}

/// The shell's answer to a message of the node.
pub(super) enum Heard {
    /// The machine gets these messages.
    PassOn(Vec<ToMount>),
    /// The shell answers by itself, and the machine hears nothing.
    Answer(ToNode),
}

impl Mistakes {
    pub(super) fn hear(&mut self, scene: &mut Scene, planted: Planted, message: ToMount) -> Heard {
        if let ToMount::Answer { reply, facts, .. } = &message {
            let files = facts.iter().filter(|fact| matches!(fact.record, Record::File(..)));
            self.listed.extend(files.flat_map(|file| file.objects()).filter(|object| is_missed(planted, object)));
            if planted == Planted::LentToHolderUnrecalled && lends_only_inodes(reply, facts) {
                self.listed.extend(facts.iter().flat_map(Fact::objects));
            }
        }
        let message = match (planted, message) {
            (Planted::CommandTwice, message) => self.twice.hear(message),
            (Planted::LockBeforeItsTurn, ToMount::Replies(replies)) => {
                let early = |reply| match reply {
                    Reply::Done(Answer::Queued) => Reply::Done(Answer::Done),
                    reply => reply,
                };
                ToMount::Replies(replies.into_iter().map(|(number, reply)| (number, early(reply))).collect())
            }
            // Answer the recall, but keep the copies.
            (Planted::RecallUnheeded, ToMount::Recall(objects)) => return Heard::Answer(ToNode::Returned(objects)),
            (_, ToMount::Recall(objects)) if objects.iter().any(|object| self.listed.contains(object)) => {
                self.listed.retain(|object| !objects.contains(object));
                return Heard::Answer(ToNode::Returned(objects));
            }
            (Planted::LongLease, ToMount::Lease { sent, lasts, date, delegates }) => {
                ToMount::Lease { sent, lasts: lasts * 5, date, delegates }
            }
            (Planted::LateFacts, message) => {
                // Hold the answer back until the next message has overtaken it.
                let late = self.late.take();
                if late.is_none() && matches!(&message, ToMount::Answer { facts, .. } if !facts.is_empty()) {
                    self.late = Some(message);
                    return Heard::PassOn(Vec::new());
                }
                return Heard::PassOn([message].into_iter().chain(late).collect());
            }
            (
                Planted::LayoutOutlivesChange,
                ToMount::Answer { id, reply: Reply::Done(Answer::Layout(mut layout)), facts },
            ) => {
                layout.content = layout.content.next();
                ToMount::Answer { id, reply: Reply::Done(Answer::Layout(layout)), facts }
            }
            (Planted::ForgottenOpen, ToMount::WhoHolds { round, .. }) => {
                return Heard::Answer(ToNode::Holds { round, inos: Vec::new() });
            }
            (
                Planted::LongDelegationLease | Planted::FencedKeepsRecords,
                ToMount::Answer { id, reply: Reply::Done(Answer::Terms(mut terms)), facts },
            ) => {
                if planted == Planted::LongDelegationLease {
                    terms.lasts *= 20;
                } else if terms == Terms::default() {
                    terms = self.terms;
                }
                self.terms = terms;
                ToMount::Answer { id, reply: Reply::Done(Answer::Terms(terms)), facts }
            }
            (Planted::FencedKeepsRecords, ToMount::Gone { .. })
                if scene.now < *self.gone.get_or_insert(scene.now) + 8_000_000 =>
            {
                return Heard::PassOn(Vec::new());
            }
            (Planted::DelegatedDespiteCopies, ToMount::Recall(objects))
                if objects.iter().all(|object| scene.evidence.delegating.contains(&object.ino())) =>
            {
                scene.evidence.delegating.clear();
                return Heard::Answer(ToNode::Returned(objects));
            }
            (Planted::NumbersUsedTwice, ToMount::Replies(mut replies)) => {
                for (_, reply) in &mut replies {
                    if let Reply::Done(Answer::Reserved(first)) = reply {
                        *first = *scene.evidence.reserved.get_or_insert(*first);
                    }
                }
                ToMount::Replies(replies)
            }
            (Planted::KeptUnlisted, ToMount::Kept { id, .. }) => {
                ToMount::Kept { id, objects: std::mem::take(&mut self.offered) }
            }
            (_, message) => message,
        };
        Heard::PassOn(vec![message])
    }

    pub(super) fn say(&mut self, scene: &mut Scene, planted: Planted, mut message: ToNode) -> ToNode {
        if let (Planted::KeptUnlisted, ToNode::Keep { objects, .. }) = (planted, &mut message) {
            self.offered.append(objects);
        }
        let ToNode::Commands(commands) = &mut message else { return message };
        match planted {
            Planted::CommandTwice => return self.twice.say(message),
            Planted::ReturnOvertakes => overtake(commands, |_, later| matches!(later, Op::Return(_))),
            Planted::NameOvertakesBytes => {
                overtake(commands, |earlier, later| matches!(earlier, Op::Write(_)) && !later.names().is_empty())
            }
            Planted::WriteOvertakesCopy => overtake(commands, |earlier, later| {
                earlier.source().is_some() && earlier.source() == later.changes_bytes_of()
            }),
            Planted::JointWriteLost => {
                for command in commands {
                    if let Op::ReplayWrites(joint) = &mut command.op {
                        joint.writes.pop();
                    }
                }
            }
            Planted::LocksStayAtMount => {
                for command in commands.iter_mut().filter(|command| is_replayed_lock(&command.op)) {
                    command.op = Return { dirs: Vec::new(), others: Vec::new() }.into();
                }
            }
            Planted::DelegatedDespiteCopies => {
                if let Some(inos) = commands.last().and_then(|last| last.op.delegates()) {
                    scene.evidence.delegating = inos.to_vec();
                }
            }
            _ => {}
        }
        message
    }
}

/// Whether a listing brings copies, but none of its directory or its names, as for the directory's holder.
pub(super) fn lends_only_inodes(reply: &Reply, facts: &[Fact]) -> bool {
    let Reply::Done(Answer::Listing { entries, .. }) = reply else { return false };
    !facts.is_empty() && facts.iter().all(|fact| entries.iter().any(|entry| entry.ino == fact.object.ino()))
}

/// Whether a recall misses this kind of a listed file's copies.
fn is_missed(planted: Planted, object: &Object) -> bool {
    match object {
        Object::Entry(..) => planted == Planted::ListedNameUnrecalled,
        Object::Rights(_) => planted == Planted::ListedRightsUnrecalled,
        Object::Whole(_) => planted == Planted::ListedFileUnrecalled,
    }
}

/// Returns the times for which the kernel really keeps the reply to an act.
pub(super) fn really_kept(scene: &mut Scene, act: &Act, outcome: &Outcome, now: u64, valid: Valid) -> Valid {
    let is_listing = matches!(act, Act::List { .. });
    let makes = act.makes_name();
    let is_kept = valid.entry > 0;
    if is_kept && (is_listing || makes) {
        scene.count(if makes { "new object that a kernel keeps" } else { "listing that a kernel keeps" });
    }
    let is_own_name = makes && valid.attr > 0 && valid.entry > valid.attr + 200_000;
    if is_own_name {
        scene.count("new name that is kept longer");
    }
    let longer_name = Valid { entry: valid.entry + 1_000_000, ..valid };
    let longer_attributes = Valid { attr: valid.attr + 1_000_000, ..valid };
    match (scene.plan.planted, is_kept) {
        (Some(Planted::ListedNamesKept), true) if is_listing => longer_name,
        (Some(Planted::ListedAttributesKept), true) if is_listing => longer_attributes,
        (Some(Planted::ListingUncovered), false) if is_listing => {
            Valid { entry: now + 100_000, attr: now + 100_000, ..valid }
        }
        (Some(Planted::DenialUncovered), false) if matches!(outcome, Err(Errno::ENOENT)) => {
            Valid { entry: now + 100_000, ..valid }
        }
        (Some(Planted::MadeAttributesKept), true) if makes => longer_attributes,
        (Some(Planted::OwnNameKept), true) if is_own_name => longer_name,
        _ => valid,
    }
}

/// Returns the subdirectories of a listing with their times, if the kernel keeps them for longer than it may.
pub(super) fn kept_longer(scene: &Scene, outcome: &Outcome, valid: Valid) -> Option<(Outcome, Valid)> {
    let Ok(Done::Answer(Answer::Listing { entries, end })) = outcome else { return None };
    (valid.subdirectories && scene.plan.planted == Some(Planted::ListedDirectoriesKept)).then(|| {
        let entries = entries.iter().filter(|entry| entry.kind == Kind::Directory).cloned().collect();
        let longer = Valid { entry: valid.entry + 1_000_000, attr: valid.attr + 1_000_000, ..valid };
        (Ok(Done::Answer(Answer::Listing { entries, end: *end })), longer)
    })
}

/// Swaps a change that was made ahead with the command after it, which no program waits for either.
fn overtake(commands: &mut [Command], which: impl Fn(&Op, &Op) -> bool) {
    for at in 1..commands.len() {
        if let [earlier, later] = &mut commands[at - 1..=at]
            && let (Op::Replay(_), Op::Replay(_) | Op::Return(_)) = (&earlier.op, &later.op)
            && which(earlier.op.plain(), later.op.plain())
        {
            std::mem::swap(&mut earlier.op, &mut later.op);
            std::mem::swap(&mut earlier.cred, &mut later.cred);
        }
    }
}

impl Twice {
    /// Sends one append of each session twice, and raises the numbers of later commands by one.
    fn say(&mut self, message: ToNode) -> ToNode {
        let ToNode::Commands(commands) = message else { return message };
        let mut said = Vec::new();
        for command in commands {
            if self.session != Some(command.session) {
                *self = Twice { session: Some(command.session), doubled: None };
            }
            let append = matches!(&command.op, Op::Write(write) if write.at == WriteAt::End);
            if append && command.number > 20 && self.doubled.is_none() {
                self.doubled = Some(command.number);
            }
            let up = |n: u64, doubled: u64| if n > doubled { n + 1 } else { n };
            let Some(doubled) = self.doubled else {
                said.push(command);
                continue;
            };
            let moved = Command { number: up(command.number, doubled), acked: up(command.acked, doubled), ..command };
            said.push(moved.clone());
            if moved.number == doubled {
                said.push(Command { number: doubled + 1, ..moved });
            }
        }
        ToNode::Commands(said)
    }

    fn hear(&self, message: ToMount) -> ToMount {
        let (ToMount::Replies(replies), Some(doubled)) = (&message, self.doubled) else { return message };
        let own = |n: u64| if n > doubled { n - 1 } else { n };
        let kept = replies.iter().filter(|(n, _)| *n != doubled + 1);
        ToMount::Replies(kept.map(|(n, reply)| (own(*n), reply.clone())).collect())
    }
}

/// Whether a mount has taken or released a lock by itself, and tells the nodes with this operation.
pub(super) fn is_replayed_lock(op: &Op) -> bool {
    matches!(op, Op::Replay(replay) if replay.op.changes_locks_of().is_some())
}
