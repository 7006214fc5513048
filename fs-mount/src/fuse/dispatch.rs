//! The way of a call from the [`Adapter`] to its [`Caller`], and of the outcome back to the kernel.

use super::answer::{self, Refuse};
use super::calls::who;
use super::copy_ups::CopyUps;
use super::databases::Databases;
use super::group_commit::GroupCommit;
use super::inode::Inodes;
use super::listing::Capacity;
use super::long_copies::LongCopies;
use super::mixed_writes::MixedWrites;
use super::moves::Moves;
use super::polling::Polling;
use super::refresh::Refresher;
use super::room::Room;
use super::sizes::{Sizes, Use};
use super::{Caller, Kept, MountOptions, OnDone, Root, Who};
use baton_core::meta::{Answer, Op};
use baton_core::mount::{Call, Done};
use baton_core::types::Errno;
use fuser::{ReplyEmpty, Request};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// A file system for fuser that passes all calls to a [`Caller`].
pub struct Adapter<C: Caller> {
    pub(super) caller: Arc<C>,
    pub(super) root: Root,
    /// Whether the kernel can revalidate a cached name without dropping it first. Set when the session begins.
    pub(super) expires_names: Arc<AtomicBool>,
    pub(super) writes_through: bool,
    pub(super) parallel_writes: bool,
    pub(super) group_commit: Option<Arc<GroupCommit>>,
    pub(super) inodes: Arc<Inodes>,
    pub(super) sizes: Arc<Sizes>,
    refresher: Arc<Refresher>,
    pub(super) moves: Arc<Moves>,
    databases: Arc<Databases>,
    mixed_writes: Arc<MixedWrites>,
    pub(super) long_copies: Arc<LongCopies>,
    pub(super) copy_ups: Arc<CopyUps>,
    pub(super) room: Arc<Room>,
    pub(super) polling: Arc<Polling>,
    pub(super) capacity: Capacity,
}

impl<C: Caller> Adapter<C> {
    pub fn new(caller: Arc<C>, &MountOptions { root, parallel_writes, read_only, .. }: &MountOptions) -> Self {
        let (expires_names, copy_ups, polling, capacity) = Default::default();
        let room = Arc::new(Room::default());
        let writes_through = caller.writes_through();
        let group_commit = (parallel_writes && !writes_through).then(Arc::default);
        let inodes = Arc::new(Inodes::new(root));
        let refresher = Arc::new(Refresher::new(caller.clone(), inodes.clone()));
        let sizes = Arc::new(Sizes::new(refresher.clone(), inodes.clone()));
        let moves = Arc::new(Moves::new(caller.clone(), refresher.clone(), inodes.clone()));
        let databases = Arc::new(Databases::new(moves.clone(), refresher.clone(), read_only));
        let mixed_writes = Arc::new(MixedWrites::new(caller.clone(), refresher.clone(), room.clone()));
        let long_copies = Arc::new(LongCopies::new(refresher.clone()));
        Adapter {
            caller,
            root,
            expires_names,
            writes_through,
            parallel_writes,
            group_commit,
            inodes,
            sizes,
            refresher,
            moves,
            databases,
            mixed_writes,
            long_copies,
            copy_ups,
            room,
            polling,
            capacity,
        }
    }

    /// Begins a call, and has the sizes in its reply noted.
    pub(super) fn call(&self, who: Who, call: Call, done: OnDone) {
        // A reply passes `sizes` first, so that the file counts as open while its size is refreshed.
        let done = self.refresher.clone().check_size(&call, done);
        let done = self.sizes.watch(who, &call, done);
        self.begin(who, call, done);
    }

    /// Begins a call after which the program goes by the kernel's size of the file.
    pub(super) fn call_for_reader(&self, who: Who, call: Call, uses: Use, done: OnDone) {
        let done = self.sizes.guard(who, &call, uses, done);
        self.begin(who, call, done);
    }

    /// Passes a call on. If it ends at once, the program's next request is near.
    fn begin(&self, who: Who, call: Call, done: OnDone) {
        let done = match &self.group_commit {
            Some(group) => group.watch(who, &call, done),
            None => done,
        };
        let under_way = Arc::new(());
        let watched = Arc::downgrade(&under_way);
        let done = Box::new(move |result, kept| {
            done(result, kept);
            drop(under_way);
        });
        match call {
            Call::Do(Op::CopyRange(copy)) => self.long_copies.copy(who, copy, done),
            Call::Write { .. } | Call::Read { .. } => self.mixed_writes.call(who, call, done),
            call => self.databases.call(who, call, done),
        }
        if watched.strong_count() == 0 {
            self.polling.await_request();
        }
    }

    /// Runs a call, and has `finish` send the reply. If `call` is an error or the call fails, replies with the error.
    pub(super) fn carry<R: Refuse>(
        &self,
        request: &Request,
        call: Result<Call, Errno>,
        reply: R,
        finish: impl FnOnce(R, Done) + Send + 'static,
    ) {
        self.carry_kept(request, call, reply, move |reply, result, _kept| match result {
            Ok(done) => finish(reply, done),
            Err(errno) => reply.refuse(errno),
        });
    }

    /// Runs a call that may remove a directory.
    pub(super) fn carry_removal(&self, request: &Request, call: Result<Call, Errno>, reply: ReplyEmpty) {
        let inodes = self.inodes.clone();
        let finish = move |reply, result, kept| answer::removed(reply, result, kept, &inodes.generations);
        self.carry_kept(request, call, reply, finish);
    }

    /// Returns a `finish` that first runs more calls, one after the other, and replies with the error if one fails.
    pub(super) fn then<R: Refuse, I: IntoIterator<Item = Call, IntoIter: Send + 'static>>(
        &self,
        request: &Request,
        more: I,
        finish: fn(R, Done),
    ) -> impl FnOnce(R, Done) + use<R, I, C> {
        let later = Later { refresher: self.refresher.clone(), who: who(request), calls: more.into_iter(), finish };
        move |reply, done| later.run(reply, done)
    }

    /// Runs a call whose answer the kernel may cache. `finish` also sends the reply if the call fails.
    pub(super) fn carry_kept<R: Refuse>(
        &self,
        request: &Request,
        call: Result<Call, Errno>,
        reply: R,
        finish: impl FnOnce(R, Result<Done, Errno>, Kept) + Send + 'static,
    ) {
        match call {
            Err(errno) => {
                reply.refuse(errno);
                // It may hold room, and this thread may rest.
                drop(finish);
                self.polling.await_request();
            }
            Ok(call) => self.call(who(request), call, Box::new(move |result, kept| finish(reply, result, kept))),
        }
    }
}

/// The calls that follow the first one of a request.
struct Later<R, I> {
    refresher: Arc<Refresher>,
    who: Who,
    calls: I,
    finish: fn(R, Done),
}

impl<R: Refuse, I: Iterator<Item = Call> + Send + 'static> Later<R, I> {
    /// Replies with the first call's outcome, unless a later call has answered with newer attributes.
    fn run(mut self, reply: R, done: Done) {
        let Some(call) = self.calls.next() else { return (self.finish)(reply, done) };
        let (refresher, who) = (self.refresher.clone(), self.who);
        let ended = move |result, _kept| match result {
            Ok(newer @ Done::Answer(Answer::Attr(_))) => self.run(reply, newer),
            Ok(_) => self.run(reply, done),
            Err(errno) => reply.refuse(errno),
        };
        refresher.call(who, call, Box::new(ended));
    }
}
