//! The queue of messages to a mount, with flow control. While a mount does not read its answers, the node reads nothing
//! more from that mount. Messages that the mount did not ask for, such as recalls, are always queued.
//!
//! Thousands of short questions may be at the machine already, and each can have megabytes as its answer. So an answer
//! is dropped while the unread messages exceed a [`Budget`]. A mount repeats a question that gets no answer.

use baton_core::session::ToMount;
use baton_core::types::Rights;
use baton_proto::{ListingForm, size_of, v1};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use tokio::sync::{Notify, mpsc};
use tokio_stream::Stream;
use tonic::Status;

/// The most unread bytes for one mount. Above that, the node reads nothing more from the mount.
const UNREAD_MAX: usize = 8 << 20;

type Message = Result<v1::ToMount, Status>;

/// The unread bytes of all streams that share one quota.
pub(crate) struct Budget {
    used: AtomicUsize,
    max: usize,
}

impl Budget {
    pub(crate) fn of(rights: &Rights) -> Arc<Budget> {
        let max = usize::try_from(rights.bytes() / 2).unwrap_or(usize::MAX);
        Arc::new(Budget { used: AtomicUsize::new(0), max })
    }
}

/// The unread bytes of one stream.
struct Unread {
    bytes: AtomicUsize,
    less: Notify,
    budget: Arc<Budget>,
}

/// The bytes of a queued message. They count until the message is taken, or its stream is gone.
struct Counted {
    bytes: usize,
    unread: Arc<Unread>,
}

impl Counted {
    fn new(bytes: usize, unread: &Arc<Unread>) -> Counted {
        unread.bytes.fetch_add(bytes, Ordering::Relaxed);
        unread.budget.used.fetch_add(bytes, Ordering::Relaxed);
        Counted { bytes, unread: unread.clone() }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.unread.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.unread.budget.used.fetch_sub(self.bytes, Ordering::Relaxed);
        self.unread.less.notify_one();
    }
}

#[derive(Clone)]
pub(crate) struct Outgoing {
    queue: mpsc::UnboundedSender<(Message, Counted)>,
    unread: Arc<Unread>,
    /// The form of listings that the mount's greeting has asked for.
    form: Arc<OnceLock<ListingForm>>,
}

/// The receiving end of the queue, from which the transport reads.
pub(crate) struct Sent {
    queue: mpsc::UnboundedReceiver<(Message, Counted)>,
}

pub(crate) fn outgoing(budget: Arc<Budget>) -> (Outgoing, Sent) {
    let (to, queue) = mpsc::unbounded_channel();
    let unread = Arc::new(Unread { bytes: AtomicUsize::new(0), less: Notify::new(), budget });
    (Outgoing { queue: to, unread, form: Arc::default() }, Sent { queue })
}

impl Outgoing {
    /// Notes the form of listings that the mount asks for, if this is its first greeting.
    pub(crate) fn note_listing_form(&self, message: &v1::ToNode) {
        if let Some(form) = ListingForm::asked_for_in(message) {
            let _first = self.form.set(form);
        }
    }

    /// Queues a message. Returns `false` if it was an answer for which the budget has no room.
    pub(crate) fn tell(&self, message: ToMount) -> bool {
        let (is_answer, budget) = (matches!(message, ToMount::Answer { .. }), &self.unread.budget);
        let message = v1::ToMount::new(message, *self.form.get().unwrap_or(&ListingForm::Plain));
        let bytes = size_of(&message) + memory_of_lists(&message);
        if is_answer && budget.used.load(Ordering::Relaxed) + bytes > budget.max {
            return false;
        }
        let _gone = self.queue.send((Ok(message), Counted::new(bytes, &self.unread)));
        true
    }

    /// Sends an error as the last message.
    pub(crate) fn fail(&self, why: Status) {
        let _gone = self.queue.send((Err(why), Counted::new(0, &self.unread)));
    }

    /// Waits until the mount has read enough, or is gone. Returns whether this function had to wait and the mount has
    /// read since.
    pub(crate) async fn wait_for_room(&self) -> bool {
        let mut read = false;
        loop {
            let less = self.unread.less.notified();
            if self.queue.is_closed() {
                return false;
            }
            if self.unread.bytes.load(Ordering::Relaxed) <= UNREAD_MAX {
                return read;
            }
            tokio::select! {
                () = less => read = true,
                () = self.queue.closed() => return false,
            }
        }
    }
}

/// Returns the memory of an answer's long lists. Their items take many times more of it than of the wire.
fn memory_of_lists(message: &v1::ToMount) -> usize {
    let Some(v1::to_mount::Is::Answer(answered)) = &message.is else { return 0 };
    let Some(v1::Reply { is: Some(v1::reply::Is::Done(answer)) }) = &answered.reply else { return 0 };
    let items = match &answer.is {
        Some(v1::answer::Is::Listing(v1::Listing { packed: Some(packed), .. })) => size_of_val(&*packed.steps),
        Some(v1::answer::Is::Listing(listing)) => size_of_val(&*listing.entries),
        Some(v1::answer::Is::Layout(layout)) => size_of_val(&*layout.pieces),
        _ => 0,
    };
    items + size_of_val(&*answered.facts)
}

impl Stream for Sent {
    type Item = Message;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Message>> {
        Poll::Ready(ready!(self.queue.poll_recv(context)).map(|(message, _counted)| message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::meta::{Answer, DirEntry};
    use baton_core::session::Reply;
    use baton_core::types::{Cookie, Ino, Kind, Name};
    use baton_proto::v1::to_node::{Hello, Is};
    use std::assert_matches;
    use tokio_stream::StreamExt;

    fn answer() -> ToMount {
        let reply = Reply::Done(Answer::Target(vec![7; 4 << 10].into()));
        ToMount::Answer { id: 1, reply, facts: Vec::new() }
    }

    #[test]
    fn only_a_mount_that_asks_for_packed_listings_gets_them() {
        let reply = Reply::Done(Answer::Listing { entries: Vec::new(), end: true });
        let listing = ToMount::Answer { id: 1, reply, facts: Vec::new() };
        for (reads_packed, form) in [(false, ListingForm::Plain), (true, ListingForm::Packed)] {
            let (outgoing, mut sent) = outgoing(Budget::of(&Rights::USUAL));
            outgoing.note_listing_form(&v1::ToNode { is: Some(Is::Hello(Hello { reads_packed, ..Hello::default() })) });
            outgoing.tell(listing.clone());
            assert_eq!(sent.queue.try_recv().unwrap().0.unwrap(), v1::ToMount::new(listing.clone(), form));
        }
    }

    #[test]
    fn streams_share_a_budget_beyond_which_only_answers_are_dropped() {
        let budget = Budget::of(&Rights { mebibytes: Some(16), ..Rights::USUAL });
        let [(one, unread), (other, _unread)] = [(); 2].map(|()| outgoing(budget.clone()));
        let queued = (0..10_000).filter(|_| one.tell(answer())).count();
        assert_eq!(queued, (8 << 20) / size_of(&v1::ToMount::from(answer())));
        assert!(!other.tell(answer()) && other.tell(ToMount::Recall(Vec::new())));
        drop(unread);
        assert!(other.tell(answer()), "a stream that is gone takes nothing of the budget");
    }

    #[test]
    fn unread_listings_of_short_names_stay_within_the_budget() {
        let entry = DirEntry { cookie: Cookie::FIRST, name: Name::first(), ino: Ino(2), kind: Kind::File, attr: None };
        let reply = Reply::Done(Answer::Listing { entries: vec![entry; 1_000], end: true });
        let page = ToMount::Answer { id: 1, reply, facts: Vec::new() };
        let (outgoing, _unread) = outgoing(Budget::of(&Rights { mebibytes: Some(16), ..Rights::USUAL }));
        let pages = (0..1_000).take_while(|_| outgoing.tell(page.clone())).count();
        let mebibytes = (pages * 1_000 * std::mem::size_of::<v1::DirEntry>()) >> 20;
        assert!((4..8).contains(&mebibytes), "{pages} pages take {mebibytes} MiB");
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_mount_that_does_not_read_is_not_heard_until_it_does() {
        let (outgoing, mut sent) = outgoing(Budget::of(&Rights::USUAL));
        let hears = outgoing.clone();
        let mut told = 0;
        while outgoing.unread.bytes.load(Ordering::Relaxed) <= UNREAD_MAX {
            assert!(!outgoing.wait_for_room().await);
            outgoing.tell(answer());
            told += 1;
        }
        let mut waits = Box::pin(hears.wait_for_room());
        let ready = std::future::poll_fn(|context| Poll::Ready(waits.as_mut().poll(context).is_ready()));
        assert!(!ready.await, "{told} answers wait, and it is heard");
        assert_matches!(sent.next().await, Some(Ok(_)));
        assert!(waits.await, "it has read");
        for _ in 1..told {
            assert_matches!(sent.next().await, Some(Ok(_)), "nothing of it is lost");
        }
        outgoing.unread.bytes.fetch_add(UNREAD_MAX, Ordering::Relaxed);
        outgoing.tell(answer());
        drop(sent);
        assert!(!outgoing.wait_for_room().await);
    }
}
