//! Bounds the memory that one guest's or user's waiting questions take on this node.
//!
//! A question may name 65,536 groups, so the number of questions says little about their size. Each question carries a
//! [`Charge`] from its arrival until it is answered or dropped, in whichever queue it waits.

use crate::meta::Query;
use crate::types::{Cred, Principal};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The most bytes of one principal's questions. Further ones are dropped: mounts ask again if they get no answer.
pub(in crate::node) const QUESTIONS_BYTES_MAX: usize = 16 << 20;
/// The size of a question without its groups.
pub(super) const QUESTION_BYTES: usize = 512;

/// The bytes that are charged to each principal.
#[derive(Default)]
pub(super) struct Quota(BTreeMap<Principal, Arc<AtomicUsize>>);

/// The bytes of one question. They count until this is dropped. An operator's question costs nothing.
#[derive(Default)]
pub(super) struct Charge(Option<(Arc<AtomicUsize>, usize)>);

/// A question with its caller and its charge.
pub(super) struct Charged {
    pub(super) cred: Cred,
    pub(super) query: Query,
    pub(super) charge: Charge,
}

impl Quota {
    /// Charges a question to its principal. Returns `None` if the question does not fit.
    pub(super) fn charge(&mut self, who: Principal, cred: &Cred) -> Option<Charge> {
        if who == Principal::Operator {
            return Some(Charge::default());
        }
        let (used, bytes) = (self.0.entry(who).or_default(), QUESTION_BYTES + cred.weight());
        if used.load(Relaxed) + bytes > QUESTIONS_BYTES_MAX {
            return None;
        }
        used.fetch_add(bytes, Relaxed);
        Some(Charge(Some((used.clone(), bytes))))
    }

    /// Forgets the principals that have no question here.
    pub(super) fn prune(&mut self) {
        self.0.retain(|_, used| used.load(Relaxed) > 0);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if let Some((used, bytes)) = &self.0 {
            used.fetch_sub(*bytes, Relaxed);
        }
    }
}
