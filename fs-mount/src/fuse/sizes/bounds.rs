//! The sizes that the kernel may have for one open file, and the replies that may still change its size.

use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The time after which a reply counts as taken, whatever its thread does.
const TAKEN_WITHIN: Duration = Duration::from_secs(1);

pub(super) type Span = RangeInclusive<u64>;

/// A value that lives until a reply has been sent.
pub(super) type Unsent = Arc<()>;

/// The effect of a reply on the kernel's size.
#[derive(Clone, Copy, Debug)]
pub(super) enum Effect {
    /// The kernel takes this size and clears its pages beyond it, or drops the reply.
    Sets(u64),
    /// The kernel raises its size to this one, as after a write.
    Extends(u64),
}

impl Effect {
    pub(super) fn size(self) -> u64 {
        let (Effect::Sets(size) | Effect::Extends(size)) = self;
        size
    }

    /// Whether this can move the kernel's size out of a span.
    pub(super) fn may_leave(self, span: &Span) -> bool {
        self.size() > *span.end() || self.clears_below(*span.start())
    }

    pub(super) fn clears_below(self, end: u64) -> bool {
        matches!(self, Effect::Sets(size) if size < end)
    }
}

/// A reply that takes effect only when its thread runs again.
#[derive(Clone)]
pub(super) struct Untaken {
    pub(super) thread: u32,
    pub(super) number: u64,
    pub(super) effect: Effect,
    unsent: Weak<()>,
    pub(super) since: Instant,
    /// Whether a later reply with another size has gone out.
    is_superseded: bool,
}

impl Untaken {
    pub(super) fn is_unsent(&self) -> bool {
        self.unsent.strong_count() > 0
    }

    pub(super) fn can_be_repeated(&self) -> bool {
        matches!(self.effect, Effect::Sets(_)) && !self.is_superseded
    }

    /// Whether this reply is earlier than another, and one of them may clear bytes within the other's size.
    pub(super) fn goes_before(&self, other: &Untaken) -> bool {
        let (this, that) = (self.effect, other.effect);
        self.number < other.number && (this.clears_below(that.size()) || that.clears_below(this.size()))
    }
}

#[derive(Default)]
pub(super) struct Bounds {
    least: u64,
    most: u64,
    /// The thread of the last write, and the least size once that thread has taken its reply.
    written: (u32, u64),
    /// The number of replies so far.
    pub(super) replies: u64,
    untaken: Vec<Untaken>,
}

impl Bounds {
    pub(super) fn new(size: u64) -> Bounds {
        Bounds { least: size, most: size, ..Bounds::default() }
    }

    pub(super) fn are_within(&self, span: &Span) -> bool {
        span.contains(&self.least) && span.contains(&self.most)
    }

    /// Notes a reply that is about to be sent. Returns it if it may change the kernel's size.
    pub(super) fn reply(&mut self, thread: u32, effect: Effect, unsent: &Unsent, now: Instant) -> Option<Untaken> {
        self.asks(thread);
        self.replies += 1;
        match effect {
            Effect::Sets(size) if self.are_within(&(size..=size)) => return None,
            Effect::Sets(size) => self.may_shrink_to(size),
            Effect::Extends(end) if end > self.least => self.written = (thread, end),
            Effect::Extends(_) => {}
        }
        self.most = self.most.max(effect.size());
        self.sweep(now);
        let (number, unsent) = (self.replies, Arc::downgrade(unsent));
        self.untaken.push(Untaken { thread, number, effect, unsent, since: now, is_superseded: false });
        self.untaken.last().cloned()
    }

    /// Notes that a reply goes out, so that the sizes before it must not be repeated.
    pub(super) fn supersede(&mut self, reply: &Untaken) {
        self.untaken.iter_mut().for_each(|earlier| earlier.is_superseded |= earlier.goes_before(reply));
    }

    /// Notes that another thread gets the size of an earlier reply, at that reply's place in the order. Returns the size,
    /// or `None` if it is too late for that.
    pub(super) fn repeat(&mut self, number: u64, thread: u32, now: Instant) -> Option<(u64, Unsent)> {
        let earlier = self.untaken.iter().find(|reply| reply.number == number && reply.can_be_repeated())?;
        let (size, unsent) = (earlier.effect.size(), Unsent::default());
        self.untaken.push(Untaken { thread, unsent: Arc::downgrade(&unsent), since: now, ..earlier.clone() });
        self.replies += 1;
        self.may_shrink_to(size);
        Some((size, unsent))
    }

    /// Notes that a thread waits for a reply, and so has taken its earlier ones.
    pub(super) fn asks(&mut self, thread: u32) {
        if self.written.0 == thread {
            self.least = self.least.max(self.written.1);
        }
        self.untaken.retain(|earlier| earlier.thread != thread);
    }

    pub(super) fn may_shrink_to(&mut self, size: u64) {
        (self.least, self.written.1) = (self.least.min(size), self.written.1.min(size));
    }

    /// Returns those of such replies that their threads may not have taken yet.
    pub(super) fn untaken(&mut self, has: impl Fn(&Untaken) -> bool, now: Instant) -> Vec<Untaken> {
        self.sweep(now);
        self.untaken.iter().filter(|reply| has(reply)).cloned().collect()
    }

    fn sweep(&mut self, now: Instant) {
        self.untaken.retain(|reply| now < reply.since + TAKEN_WITHIN);
    }

    pub(super) fn taken(&mut self, reply: &Untaken) {
        self.untaken.retain(|other| (other.number, other.thread) != (reply.number, reply.thread));
    }

    /// Notes that the kernel's size was seen within this span, after so many replies. Returns whether that still holds.
    /// The bounds stay wide while a reply that waits may still move the size out.
    pub(super) fn confirm(&mut self, span: &Span, replies: u64) -> bool {
        if replies == self.replies && self.untaken.iter().all(|reply| !reply.effect.may_leave(span)) {
            [self.least, self.most] = [self.least, self.most].map(|bound| bound.clamp(*span.start(), *span.end()));
        }
        replies == self.replies || self.are_within(span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(bounds: &mut Bounds, thread: u32, effect: Effect) -> bool {
        bounds.reply(thread, effect, &Unsent::default(), Instant::now()).is_some()
    }

    #[test]
    fn a_write_counts_once_its_thread_has_asked_again() {
        let mut bounds = Bounds::new(8);
        reply(&mut bounds, 1, Effect::Extends(16));
        bounds.asks(2);
        assert!(!bounds.are_within(&(16..=16)));
        assert!(!reply(&mut bounds, 1, Effect::Sets(16)));
    }

    #[test]
    fn a_smaller_size_may_undo_a_write() {
        let mut bounds = Bounds::new(8);
        reply(&mut bounds, 1, Effect::Extends(16));
        reply(&mut bounds, 2, Effect::Sets(4));
        bounds.asks(1);
        assert_eq!((bounds.least, bounds.most), (4, 16));
    }

    #[test]
    fn a_look_at_the_kernel_narrows_the_bounds_only_after_all_replies() {
        let mut bounds = Bounds::new(40);
        reply(&mut bounds, 1, Effect::Extends(48));
        assert!(!bounds.confirm(&(0..=16), 0));
        assert!(bounds.confirm(&(0..=16), 1) && !bounds.are_within(&(0..=16)));
        bounds.taken(&bounds.untaken[0].clone());
        assert!(bounds.confirm(&(0..=16), 1) && bounds.are_within(&(0..=16)));
    }

    #[test]
    fn a_size_is_repeated_before_later_ones_or_not_at_all() {
        let mut bounds = Bounds::new(40);
        reply(&mut bounds, 1, Effect::Sets(8));
        reply(&mut bounds, 2, Effect::Sets(16));
        assert_eq!(bounds.repeat(1, 3, Instant::now()).unwrap().0, 8);
        let [first, later] = [0, 1].map(|at| bounds.untaken[at].clone());
        bounds.taken(&first);
        assert!(bounds.untaken.iter().any(|repeated| repeated.goes_before(&later)));
        bounds.supersede(&later);
        assert!(bounds.repeat(1, 4, Instant::now()).is_none());
    }

    #[test]
    fn only_the_last_recent_reply_of_each_thread_is_kept() {
        let mut bounds = Bounds::new(0);
        (1..100).for_each(|end| _ = reply(&mut bounds, end as u32 % 2, Effect::Extends(end)));
        assert_eq!(bounds.untaken.len(), 2);
        bounds.reply(7, Effect::Sets(0), &Unsent::default(), Instant::now() + TAKEN_WITHIN);
        assert_eq!(bounds.untaken.len(), 1);
    }
}
