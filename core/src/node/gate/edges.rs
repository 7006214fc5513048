//! One edge of the tree of the nodes. Messages over an edge arrive exactly once and in order, although the network may
//! lose, repeat and reorder them. Each side numbers its parcels, sends them again until the other side has confirmed
//! them, and accepts only the next number.

use crate::protocol::Parcel;
use crate::token::Message;
use std::collections::VecDeque;

/// If no parcel was confirmed for this long, the remaining ones are sent again.
const AGAIN_US: u64 = 300_000;
/// If a neighbour confirms nothing for this long, messages get lost in at least one direction.
const PARTED_US: u64 = 2_000_000;

#[derive(Debug, Default)]
pub(super) struct Edge {
    /// The number of the last parcel that was sent, and all parcels that the other side has not confirmed.
    sent: u64,
    unconfirmed: VecDeque<(u64, Vec<Message>)>,
    /// The time from which [`AGAIN_US`] counts, and the time since which nothing was confirmed.
    waits_since: u64,
    silent_since: u64,
    /// The number of the last parcel that was accepted, and whether the other side still has to get a confirmation.
    heard: u64,
    owes_word: bool,
}

impl Edge {
    pub(super) fn say(&mut self, messages: Vec<Message>, now: u64) -> Parcel {
        self.sent += 1;
        if self.unconfirmed.is_empty() {
            (self.waits_since, self.silent_since) = (now, now);
        }
        self.unconfirmed.push_back((self.sent, messages.clone()));
        self.owes_word = false;
        Parcel { number: self.sent, heard: self.heard, messages }
    }

    /// Handles a parcel from the other side. Returns its messages if it is the next one.
    pub(super) fn hear(&mut self, parcel: Parcel, now: u64) -> Option<Vec<Message>> {
        while self.unconfirmed.front().is_some_and(|(number, _)| *number <= parcel.heard) {
            self.unconfirmed.pop_front();
            (self.waits_since, self.silent_since) = (now, now);
        }
        if parcel.number == 0 {
            return None;
        }
        self.owes_word = true;
        if parcel.number != self.heard + 1 {
            return None;
        }
        self.heard = parcel.number;
        Some(parcel.messages)
    }

    /// Returns a confirmation, if one is due and no other parcel has carried it.
    pub(super) fn word(&mut self) -> Option<Parcel> {
        std::mem::take(&mut self.owes_word).then_some(Parcel { number: 0, heard: self.heard, messages: Vec::new() })
    }

    /// Whether the other side has confirmed nothing for long.
    pub(super) fn is_parted(&self, now: u64) -> bool {
        !self.unconfirmed.is_empty() && now >= self.silent_since + PARTED_US
    }

    /// Returns the parcels that must be sent again. `lost`: something is known to be lost, so they are sent at once.
    pub(super) fn again(&mut self, lost: bool, now: u64) -> Vec<Parcel> {
        if self.unconfirmed.is_empty() || !(lost || now >= self.waits_since + AGAIN_US) {
            return Vec::new();
        }
        self.waits_since = now;
        let heard = self.heard;
        let parcel =
            |(number, messages): &(u64, Vec<Message>)| Parcel { number: *number, heard, messages: messages.clone() };
        self.unconfirmed.iter().map(parcel).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::token::{Mode, Say};
    use crate::types::Ino;
    use proptest::prelude::*;

    #[derive(Clone, Debug)]
    enum Event {
        Say(bool),
        /// One of the parcels in flight arrives. `twice`: it also stays in flight, and may arrive again.
        Arrive {
            at: prop::sample::Index,
            twice: bool,
        },
        Lose(prop::sample::Index),
        Tick,
    }

    fn event() -> impl Strategy<Value = Event> {
        prop_oneof![
            any::<bool>().prop_map(Event::Say),
            (any::<prop::sample::Index>(), any::<bool>()).prop_map(|(at, twice)| Event::Arrive { at, twice }),
            any::<prop::sample::Index>().prop_map(Event::Lose),
            Just(Event::Tick),
        ]
    }

    /// Both ends of an edge, and the parcels in flight to each.
    #[derive(Default)]
    struct Pair {
        ends: [Edge; 2],
        way: Vec<(usize, Parcel)>,
        heard: [Vec<Ino>; 2],
        said: [u64; 2],
        now: u64,
    }

    impl Pair {
        fn say(&mut self, by: usize) {
            self.said[by] += 1;
            let message = Message { object: Ino(self.said[by]), say: Say::Want(Mode::Shared) };
            let parcel = self.ends[by].say(vec![message], self.now);
            self.way.push((1 - by, parcel));
        }

        fn arrive(&mut self, to: usize, parcel: Parcel) {
            if let Some(messages) = self.ends[to].hear(parcel, self.now) {
                self.heard[to].extend(messages.into_iter().map(|message| message.object));
            }
            let word = self.ends[to].word();
            self.way.extend(word.map(|word| (1 - to, word)));
        }

        fn tick(&mut self) {
            self.now += AGAIN_US;
            for end in 0..2 {
                let again = self.ends[end].again(false, self.now);
                self.way.extend(again.into_iter().map(|parcel| (1 - end, parcel)));
            }
        }
    }

    #[test]
    fn nothing_is_sent_again_while_confirmations_come() {
        let mut edge = Edge::default();
        (0..9).for_each(|_| drop(edge.say(Vec::new(), 0)));
        for heard in 1..=8 {
            let now = heard * AGAIN_US / 2;
            edge.hear(Parcel { number: 0, heard, messages: Vec::new() }, now);
            assert_eq!(edge.again(false, now).len(), 0);
        }
        assert_eq!(edge.again(false, 5 * AGAIN_US).len(), 1);
    }

    proptest! {
        #[test]
        fn everything_is_heard_once_and_in_order(events in prop::collection::vec(event(), 0..200)) {
            let mut pair = Pair::default();
            for event in events {
                match event {
                    Event::Say(first) => pair.say(usize::from(first)),
                    Event::Arrive { at, twice } if !pair.way.is_empty() => {
                        let at = at.index(pair.way.len());
                        let (to, parcel) = if twice { pair.way[at].clone() } else { pair.way.swap_remove(at) };
                        pair.arrive(to, parcel);
                    }
                    Event::Lose(at) if !pair.way.is_empty() => {
                        pair.way.swap_remove(at.index(pair.way.len()));
                    }
                    Event::Tick => pair.tick(),
                    _ => {}
                }
            }
            // From now on nothing is lost.
            for _ in 0..3 {
                pair.tick();
                while !pair.way.is_empty() {
                    let (to, parcel) = pair.way.remove(0);
                    pair.arrive(to, parcel);
                }
            }
            for end in 0..2 {
                let all: Vec<Ino> = (1..=pair.said[1 - end]).map(Ino).collect();
                prop_assert_eq!(&pair.heard[end], &all);
                prop_assert!(pair.ends[end].unconfirmed.is_empty(), "confirmed, and forgotten");
            }
        }
    }
}
