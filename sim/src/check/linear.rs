//! Decides whether the history of one object is linearizable, that is, could have happened one call at a time. The
//! algorithm is that of Wing and Gong, with Lowe's cache of tried states.
//!
//! Each call takes effect at one moment between its beginning and its end. The search places one call after the other.
//! The next call must have begun before every unplaced call ended. Calls with an unknown outcome may take effect at any
//! time after their beginning, or never. They are tried last, so that a history that does not need them is solved at
//! once.
//!
//! A possible next read that fits the state is placed at once, and no alternatives are tried: it would also fit before
//! any other next call. So a read that hung for seconds during thousands of other calls costs no search.

use super::data::mix;
use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The most calls that one search places before it gives up.
const STEPS_MAX: u64 = 400_000;
/// Calls shown before the one that does not fit.
const SHOWN: usize = 25;

/// One call on the object.
#[derive(Clone, Debug)]
pub(super) struct Call<O> {
    pub(super) began: u64,
    /// `u64::MAX` if unknown.
    pub(super) ended: u64,
    pub(super) what: O,
}

/// The behaviour of an object.
pub(super) trait Model {
    type State: Clone + Hash + PartialEq;
    type What;

    fn start(&self) -> Self::State;

    /// Returns the state after the call, or nothing if the call could not have had its result in this state.
    fn apply(&self, state: &Self::State, what: &Self::What, at: usize) -> Option<Self::State>;

    /// Whether the call never changes the state.
    fn is_read(&self, what: &Self::What) -> bool;
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    Order,
    /// No order explains the history. The best attempt placed `placed` calls; of the rest, `stuck_at` ended first.
    None {
        placed: usize,
        stuck_at: usize,
    },
    GaveUp,
}

/// Searches for an order of the calls on one object. Returns 1 if the search was given up, else 0. The error shows the
/// call that does not fit and those before it.
pub(super) fn judge<M: Model>(
    object: &str,
    model: &M,
    calls: &[Call<M::What>],
    show: impl Fn(&Call<M::What>) -> String,
) -> Result<u64, String> {
    match search(model, calls) {
        Found::Order => Ok(0),
        Found::GaveUp => Ok(1),
        Found::None { placed, stuck_at } => {
            let stuck = &calls[stuck_at];
            let mut before: Vec<&Call<M::What>> =
                calls.iter().filter(|call| call.began < stuck.ended && !std::ptr::eq(*call, stuck)).collect();
            before.sort_by_key(|call| call.began);
            let before: Vec<String> = before.iter().rev().take(SHOWN).rev().map(|call| show(call)).collect();
            Err(format!(
                "{object} is not linearizable: {placed} of {} calls fit, then {}; before it, or beside it:\n  {}",
                calls.len(),
                show(stuck),
                before.join("\n  ")
            ))
        }
    }
}

struct Frame<S> {
    state: S,
    candidates: Vec<usize>,
    next: usize,
}

struct Search<'a, M: Model> {
    model: &'a M,
    calls: &'a [Call<M::What>],
    /// Calls with a known outcome, and the others, sorted by their beginning.
    closed: Vec<usize>,
    open: Vec<usize>,
    by_end: Vec<usize>,
    placed: Vec<bool>,
    tried: HashSet<(u64, u64)>,
    done: u64,
}

pub(super) fn search<M: Model>(model: &M, calls: &[Call<M::What>]) -> Found {
    let mut closed: Vec<usize> = (0..calls.len()).filter(|i| calls[*i].ended != u64::MAX).collect();
    let mut open: Vec<usize> = (0..calls.len()).filter(|i| calls[*i].ended == u64::MAX).collect();
    closed.sort_by_key(|i| calls[*i].began);
    open.sort_by_key(|i| calls[*i].began);
    let mut by_end = closed.clone();
    by_end.sort_by_key(|i| calls[*i].ended);
    let placed = vec![false; calls.len()];
    Search { model, calls, closed, open, by_end, placed, tried: HashSet::new(), done: 0 }.run()
}

impl<M: Model> Search<'_, M> {
    fn run(mut self) -> Found {
        let total = self.closed.len();
        let (mut known_placed, mut best, mut stuck_at) = (0, 0, 0);
        let mut first_unended = 0;
        let mut first_unbegun = 0;
        let mut stack: Vec<Frame<M::State>> = Vec::new();
        let mut path: Vec<usize> = Vec::new();
        let start = self.model.start();
        let candidates = self.candidates(&start, &mut first_unended, &mut first_unbegun);
        stack.push(Frame { state: start, candidates, next: 0 });
        let mut steps = 0;
        while let Some(frame) = stack.last_mut() {
            if known_placed == total {
                return Found::Order;
            }
            let Some(call) = frame.candidates.get(frame.next).copied() else {
                stack.pop();
                if let Some(undone) = path.pop() {
                    self.placed[undone] = false;
                    self.done ^= bit(undone);
                    known_placed -= usize::from(self.calls[undone].ended != u64::MAX);
                    (first_unended, first_unbegun) = (0, 0);
                }
                continue;
            };
            frame.next += 1;
            let Some(state) = self.model.apply(&frame.state, &self.calls[call].what, call) else { continue };
            let done = self.done ^ bit(call);
            if !self.tried.insert((done, hash_of(&state))) {
                continue;
            }
            steps += 1;
            if steps > STEPS_MAX {
                return Found::GaveUp;
            }
            self.placed[call] = true;
            self.done = done;
            path.push(call);
            known_placed += usize::from(self.calls[call].ended != u64::MAX);
            let candidates = self.candidates(&state, &mut first_unended, &mut first_unbegun);
            if known_placed > best {
                best = known_placed;
                stuck_at = self.by_end.get(first_unended).copied().unwrap_or(0);
            }
            stack.push(Frame { state, candidates, next: 0 });
        }
        if total == 0 { Found::Order } else { Found::None { placed: best, stuck_at } }
    }

    /// Returns the calls that can be next: those that began before every unplaced call ended, the earliest end first.
    /// If one of them is a fitting read, returns only that.
    fn candidates(&self, state: &M::State, first_unended: &mut usize, first_unbegun: &mut usize) -> Vec<usize> {
        while self.by_end.get(*first_unended).is_some_and(|i| self.placed[*i]) {
            *first_unended += 1;
        }
        while self.closed.get(*first_unbegun).is_some_and(|i| self.placed[*i]) {
            *first_unbegun += 1;
        }
        let Some(end) = self.by_end.get(*first_unended).map(|i| self.calls[*i].ended) else { return Vec::new() };
        let may = |i: &&usize| self.calls[**i].began < end;
        let mut next: Vec<usize> =
            self.closed[*first_unbegun..].iter().take_while(may).filter(|i| !self.placed[**i]).copied().collect();
        if let Some(read) = next.iter().find(|i| self.is_fitting_read(state, **i)) {
            return vec![*read];
        }
        next.sort_by_key(|i| self.calls[*i].ended);
        next.extend(self.open.iter().take_while(may).filter(|i| !self.placed[**i]));
        next
    }

    fn is_fitting_read(&self, state: &M::State, call: usize) -> bool {
        let what = &self.calls[call].what;
        // Some reads add to the state. They may be wrong now and right later.
        self.model.is_read(what) && self.model.apply(state, what, call).is_some_and(|after| after == *state)
    }
}

fn bit(call: usize) -> u64 {
    mix(call as u64 + 0x1234_5678)
}

fn hash_of(state: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    state.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    /// A register: `Ok` is a write, `Err` is a read that saw the value.
    struct Register;

    impl Model for Register {
        type State = u32;
        type What = Result<u32, u32>;

        fn start(&self) -> u32 {
            0
        }

        fn apply(&self, state: &u32, what: &Result<u32, u32>, _: usize) -> Option<u32> {
            match what {
                Ok(written) => Some(*written),
                Err(seen) => (seen == state).then_some(*state),
            }
        }

        fn is_read(&self, what: &Result<u32, u32>) -> bool {
            what.is_err()
        }
    }

    fn call(began: u64, ended: u64, what: Result<u32, u32>) -> Call<Result<u32, u32>> {
        Call { began, ended, what }
    }

    #[test]
    fn a_read_during_a_write_may_see_either() {
        for seen in [0, 1] {
            let calls = [call(0, 10, Ok(1)), call(2, 5, Err(seen))];
            assert_eq!(search(&Register, &calls), Found::Order);
        }
    }

    #[test]
    fn a_read_after_a_write_must_see_it() {
        let calls = [call(0, 10, Ok(1)), call(11, 12, Err(0))];
        assert_matches!(search(&Register, &calls), Found::None { placed: 1, .. });
    }

    #[test]
    fn a_later_read_never_sees_an_older_value() {
        let calls = [call(0, 100, Ok(1)), call(1, 2, Err(1)), call(3, 4, Err(0))];
        assert_matches!(search(&Register, &calls), Found::None { .. });
    }

    #[test]
    fn a_read_that_hung_beside_thousands_of_calls_is_decided() {
        let mut calls = vec![call(0, 1_000_000, Err(7)), call(1, 2, Ok(7)), call(1_000, 1_001, Ok(8))];
        for client in 0..8 {
            let at = |number: u64| 2_000 + number * 10 + client;
            calls.extend((0..1_000).map(|number| call(at(number), at(number) + 15, Err(8))));
        }
        assert_eq!(search(&Register, &calls), Found::Order);
        calls[0].what = Err(9);
        assert_matches!(search(&Register, &calls), Found::None { placed: 8_002, .. });
    }

    #[test]
    fn an_unknown_write_may_come_late_or_never() {
        let late = [call(0, u64::MAX, Ok(1)), call(1, 2, Err(0)), call(50, 51, Err(1))];
        assert_eq!(search(&Register, &late), Found::Order);
        let never = [call(0, u64::MAX, Ok(1)), call(50, 51, Err(0))];
        assert_eq!(search(&Register, &never), Found::Order);
    }
}
