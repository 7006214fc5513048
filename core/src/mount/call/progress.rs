//! One call under way: what has come for it, and how it goes on.

use super::code::{End, position, run};
use super::flow::{Flow, Got, Halt, Want};
use super::{Call, CallId, Done, Thread};
use crate::meta::locks::InTheWay;
use crate::meta::ops::{ReadDir, Write, WriteData};
use crate::meta::{Answer, Op, Query};
use crate::mount::io::{SliceFault, SlicePart};
use crate::mount::overlay::Overlay;
use crate::mount::told::Part;
use crate::session::Reply;
use crate::types::{Cred, Errno, Ino, NodeId, SessionId, SliceId};
use bytes::Bytes;

/// A call that begins anew so often fails.
const RESTARTS_MAX: u32 = 1_000;
/// A read takes its bytes for lost if the same parts were missing in so many attempts for each part, and for so long. Single
/// misses can be accidents: a node forgets which parts it has shown to a guest, the sooner the more parts there are.
const MISSES_A_PART: usize = 10;
const MISSING_US: u64 = 2_000_000;

/// The parts that a read has not found in its last attempts, although each had a new layout.
struct Missing {
    parts: Vec<SlicePart>,
    since: u64,
    misses: usize,
}

/// The next step of a call.
pub(crate) enum Next {
    /// The call waits for something else.
    Wait,
    /// The call waits for its lock, which others still have.
    WaitForLock,
    /// The answer depends on the groups of the call's caller.
    AskGroups,
    /// The call's code can run again.
    Run,
    /// The call needs the thing that it names in `want`.
    Fetch,
    End(Result<End, Errno>),
}

/// A call under way.
pub(crate) struct Running {
    pub(crate) cred: Cred,
    pub(crate) thread: Option<Thread>,
    pub(crate) call: Call,
    /// Everything that came so far, in the order in which the code asks for it.
    known: Vec<Got>,
    pub(crate) want: Option<Want>,
    /// The mount's own writes that the answer to the call's question may lack.
    pub(crate) overlay: Option<Overlay>,
    /// The listing that was asked for to bring the copies that the call lacks.
    pub(crate) guess: Option<ReadDir>,
    /// Whether a rename has had its one chance to fetch the copy of its target.
    pub(crate) sought_target: bool,
    /// Whether a change has had its one chance to get a delegation.
    pub(crate) sought_delegation: bool,
    /// Whether any report of a loss was due when the call began. Some stay due for ever, which costs each rename a lookup.
    pub(crate) follows_loss: bool,
    /// The directory that the kernel means to remove or to replace with this call.
    pub(crate) victim: Option<Ino>,
    /// For a seek: the parts that programs may have changed through mappings when it began.
    pub(crate) dirty: Vec<Part>,
    /// The slice being stored.
    slice: Option<SliceId>,
    /// The slices of the last layout in which one was damaged.
    damaged: Vec<SliceId>,
    missing: Option<Box<Missing>>,
    /// Since when no node could be asked.
    lost_at: Option<u64>,
    has_lacked_slice: bool,
    restarts: u32,
    /// Whether the last answer was given under copies of everything that it rests on.
    pub(crate) under_copies: bool,
    /// Whether the answer has waited until the kernel forgot the directory's old place, or for long enough.
    pub(crate) placed: bool,
    /// The lock that was in the way of the call's own at the last answer, and since when it has been.
    pub(crate) in_the_way: Option<(InTheWay, u64)>,
    pub(crate) began: u64,
    /// The time from which a soft mount counts its patience.
    pub(crate) timed_from: u64,
    /// A copy that has been there since this time, or for longer, covers everything in `known`.
    pub(crate) known_since: u64,
    /// When the log was last told that the call waits.
    pub(crate) told_at: Option<u64>,
    /// Whether the call's time is over.
    pub(crate) gave_up: bool,
}

impl Running {
    pub(crate) fn new(cred: Cred, thread: Option<Thread>, call: Call, began: u64) -> Running {
        Running {
            cred,
            thread,
            call,
            known: Vec::new(),
            want: None,
            overlay: None,
            guess: None,
            sought_target: false,
            sought_delegation: false,
            follows_loss: false,
            victim: None,
            dirty: Vec::new(),
            slice: None,
            damaged: Vec::new(),
            missing: None,
            lost_at: None,
            has_lacked_slice: false,
            restarts: 0,
            under_copies: false,
            placed: false,
            in_the_way: None,
            began,
            timed_from: began,
            known_since: began,
            told_at: None,
            gave_up: false,
        }
    }

    /// Runs the call's code from its first line, over everything that is known. The call ends, or names what it needs.
    /// `is_open` says whether the caller has an object open.
    pub(crate) fn run(
        &mut self,
        id: CallId,
        session: Option<SessionId>,
        is_open: impl Fn(Ino) -> bool,
        now: u64,
    ) -> Next {
        self.want = None;
        let mut flow = Flow {
            known: self.known.iter(),
            session: session.unwrap_or(SessionId(0)),
            call: id,
            restarts: self.restarts,
            follows_loss: self.follows_loss,
            dirty: &self.dirty,
            is_open: &is_open,
        };
        match run(&self.call, &mut flow) {
            Ok(end) => Next::End(Ok(end)),
            Err(Halt::Errno(errno)) => Next::End(Err(errno)),
            Err(Halt::Restart) => self.restart(now),
            Err(Halt::Want(want)) => {
                self.want = Some(want);
                Next::Fetch
            }
        }
    }

    /// Returns the objects that a rename has looked up because it follows a loss.
    pub(crate) fn moved(&self) -> Vec<Ino> {
        let lookups = match &self.call {
            Call::Do(Op::Rename(rename)) if self.follows_loss => rename.sources().count(),
            _ => 0,
        };
        let found =
            |got: &Got| if let Got::Reply(Reply::Done(Answer::Attr(attr))) = got { Some(attr.ino) } else { None };
        self.known.iter().take(lookups).filter_map(found).collect()
    }

    /// Begins the call anew, however often.
    pub(crate) fn begin_again(&mut self, now: u64) -> Next {
        self.known_since = now;
        self.known.clear();
        self.in_the_way = None;
        Next::Run
    }

    /// Begins the call anew, because something that it found has changed meanwhile. After many times the call fails.
    pub(crate) fn restart(&mut self, now: u64) -> Next {
        self.restarts += 1;
        if self.restarts > RESTARTS_MAX { Next::End(Err(Errno::EIO)) } else { self.begin_again(now) }
    }

    fn got(&mut self, got: Got) -> Next {
        self.known.push(got);
        Next::Run
    }

    /// Takes the answer to a question, which may have been given under copies of everything that it rests on.
    pub(crate) fn answered(&mut self, reply: Reply, under_copies: bool, now: u64) -> Next {
        let reply = self.one_page(reply);
        if under_copies {
            self.is_covered(now);
        }
        let next = self.replied(reply, now);
        self.under_copies = under_copies && matches!(next, Next::Run);
        next
    }

    /// Cuts a listing down to the page that the program asked for.
    fn one_page(&self, mut reply: Reply) -> Reply {
        if let (Some(Want::Ask(Query::ReadDir(list))), Reply::Done(Answer::Listing { entries, end })) =
            (&self.want, &mut reply)
            && entries.len() > list.max as usize
        {
            entries.truncate(list.max as usize);
            *end = false;
        }
        reply
    }

    /// Takes a reply that no copies cover. Those that come with a command's reply may be newer than the reply.
    pub(crate) fn replied(&mut self, reply: Reply, now: u64) -> Next {
        self.under_copies = false;
        match reply {
            Reply::NeedGroups if self.cred.groups.is_none() => Next::AskGroups,
            // Nothing is in the way of the lock any more, and nobody gave it out.
            Reply::Done(Answer::Queued) if self.waits_for_grant() => self.begin_again(now),
            Reply::Done(Answer::WaitsFor(what)) if self.waits_for_grant() => {
                if self.in_the_way.as_ref().is_none_or(|(before, _)| *before != what) {
                    self.in_the_way = Some((what, now));
                }
                Next::WaitForLock
            }
            reply => self.got(Got::Reply(reply)),
        }
    }

    /// Takes the groups of the caller. If nobody can tell them, the call fails, because the answer depends on them.
    pub(crate) fn groups_came(&mut self, groups: Option<Vec<u32>>) -> Next {
        if groups.is_none() {
            return Next::End(Err(Errno::EACCES));
        }
        self.cred.groups = groups;
        Next::Fetch
    }

    /// Notes that the answer has waited for the kernel.
    pub(crate) fn let_go(&mut self) -> Next {
        self.placed = true;
        Next::Run
    }

    /// Returns the reason that the program gets for a failure.
    pub(crate) fn reason(&self, why: Errno) -> Errno {
        if why == Errno::EINTR && self.gave_up { Errno::ETIMEDOUT } else { why }
    }

    pub(crate) fn only_reads(&self) -> bool {
        matches!(self.call, Call::Ask(_) | Call::Open { .. } | Call::Read { .. } | Call::GetLock { .. })
    }

    pub(crate) fn renames(&self) -> bool {
        matches!(self.call, Call::Do(Op::Rename(_)))
    }

    pub(crate) fn waits_for_grant(&self) -> bool {
        matches!(self.want, Some(Want::Grant { .. }))
    }

    /// Ends the wait for a lock. A command that was sent is applied all the same.
    pub(crate) fn interrupted(&mut self) -> Next {
        if self.waits_for_grant() { self.got(Got::Interrupted) } else { Next::Wait }
    }

    /// Returns the change that the call is about to make. For a long write, this has the bytes that are not stored yet.
    pub(crate) fn change(&self) -> Option<Op> {
        match (&self.want, &self.call) {
            (Some(Want::Put(bytes)), &Call::Write { ino, at, ref data, kill_suid, mapped })
                if bytes.len() == data.len() && self.slice.is_none() =>
            {
                Some(Write { ino, at: position(at, mapped), data: WriteData::Inline(data.clone()), kill_suid }.into())
            }
            _ => self.command().cloned(),
        }
    }

    /// Takes the answer to a change that the mount has made by itself.
    pub(crate) fn changed(&mut self, answer: Answer) -> Next {
        self.under_copies = true;
        match (&self.want, answer) {
            (Some(Want::Put(bytes)), Answer::Written { offset, attr }) => {
                Next::End(Ok(End::Done(Done::Written { offset, len: bytes.len() as u64, attr })))
            }
            (_, answer) => self.got(Got::Reply(Reply::Done(answer))),
        }
    }

    /// Notes that the call's next question is covered by a copy that the mount has now.
    pub(crate) fn is_covered(&mut self, now: u64) {
        if self.known.is_empty() {
            self.known_since = now;
        }
    }

    /// Returns the command that the call needs.
    pub(crate) fn command(&self) -> Option<&Op> {
        if let Some(Want::Do(op)) = &self.want { Some(op) } else { None }
    }
}

/// Slices that the call stores or reads.
impl Running {
    /// Returns the name of the slice that is being stored, which stays the same when it is tried again.
    pub(crate) fn slice(&mut self, new: impl FnOnce() -> SliceId) -> SliceId {
        *self.slice.get_or_insert_with(new)
    }

    /// Takes the outcome of storing a slice, which counts only for the slice that the call waits for: the call may have
    /// given up an earlier one when its session ended.
    pub(crate) fn slice_stored(&mut self, id: SliceId, outcome: Result<Vec<NodeId>, SliceFault>, now: u64) -> Next {
        if self.slice != Some(id) || !matches!(self.want, Some(Want::Put(_))) {
            return Next::Wait;
        }
        if outcome.is_ok() {
            self.slice = None;
        }
        self.slice_came(outcome.map(|nodes| Got::Stored { id, nodes }), now)
    }

    /// Takes the outcome of reading parts of slices: their bytes, in order.
    pub(crate) fn parts_came(&mut self, outcome: Result<Vec<Bytes>, SliceFault>, now: u64) -> Next {
        self.slice_came(outcome.map(Got::Parts), now)
    }

    fn slice_came(&mut self, outcome: Result<Got, SliceFault>, now: u64) -> Next {
        match outcome {
            Ok(got) => self.got(got),
            Err(SliceFault::Missing) => self.slice_missing(now),
            Err(SliceFault::Unreachable) => {
                self.try_later(now);
                Next::Wait
            }
            Err(SliceFault::Full) => Next::End(Err(Errno::ENOSPC)),
            Err(SliceFault::Damaged) => self.slice_damaged(now),
        }
    }

    pub(crate) fn try_later(&mut self, now: u64) {
        (self.lost_at, self.missing) = (Some(now), None);
    }

    /// Tries again with a new layout, because a slice may have been moved or replaced. Fails if the bytes are lost.
    fn slice_missing(&mut self, now: u64) -> Next {
        if let Some(Want::Get(parts)) = &self.want {
            self.missing.take_if(|missing| missing.parts != *parts);
            let first = || Box::new(Missing { parts: parts.clone(), since: now, misses: 0 });
            let missing = self.missing.get_or_insert_with(first);
            missing.misses += 1;
            if missing.misses >= MISSES_A_PART * parts.len() && now >= missing.since + MISSING_US {
                return Next::End(Err(Errno::EIO));
            }
        }
        self.restart(now)
    }

    /// Tries once more after a damaged replica. The other replicas may be missing because the slice was replaced, and
    /// then the file refers to another slice now.
    fn slice_damaged(&mut self, now: u64) -> Next {
        let Some(Want::Get(parts)) = &self.want else { return Next::Wait };
        let slices: Vec<SliceId> = parts.iter().map(|part| part.id).collect();
        if self.damaged == slices {
            return Next::End(Err(Errno::EIO));
        }
        self.damaged = slices;
        self.restart(now)
    }

    /// Whether a slice is on its way, and no attempt of this call has failed.
    pub(crate) fn is_transferring(&self) -> bool {
        matches!(self.want, Some(Want::Put(_) | Want::Get(_))) && self.lost_at.is_none() && !self.has_lacked_slice
    }

    /// Whether a slice could not be stored or read, and that was so long ago.
    pub(crate) fn lacks_slice(&self, since: u64, now: u64) -> bool {
        self.lost_at.is_some_and(|at| now >= at + since)
    }

    pub(crate) fn retry_slice(&mut self, now: u64) -> Next {
        (self.lost_at, self.has_lacked_slice) = (None, true);
        match self.want {
            // The bytes that could not be read may be gone meanwhile, or lie elsewhere.
            Some(Want::Get(_)) => self.begin_again(now),
            _ => Next::Fetch,
        }
    }

    pub(crate) fn has_stored_slice(&self) -> bool {
        self.known.iter().any(|got| matches!(got, Got::Stored { .. }))
    }

    /// Whether the call can go on only in its session. A stored slice ends with the session, and a write cannot begin again
    /// after one of its commands. If a call is about to cancel its request for a lock, a new session would take the missing
    /// request for a granted one.
    pub(crate) fn needs_its_session(&self) -> bool {
        let is_partly_written = self.has_stored_slice() && self.known.len() > 1;
        is_partly_written || self.known.iter().any(|got| matches!(got, Got::Interrupted))
    }

    /// Has the slice that is being stored stored anew, under the new session's name.
    pub(crate) fn store_anew(&mut self, now: u64) {
        if self.slice.take().is_some() {
            self.lost_at = Some(now);
        }
    }
}
