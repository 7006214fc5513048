//! # Pages that have outlived their copies
//!
//! The kernel may have old pages after the mount was stopped or cut off. It would drop them when it hears of the file's
//! new modification time. But a notice may overtake that answer, and the reply to a `chmod` sets the time without
//! dropping anything. So a `read` has to ask for the attributes, and gets them only when the pages are forgotten.

use super::pages::Pages;
use crate::mount::call::CallId;

/// The longest wait for one notice, which may itself wait for a page that the shell holds until such an answer has come.
const WAIT_MAX_US: u64 = 1_000_000;

#[derive(Default)]
pub(super) struct Outdated {
    /// The number of the last notice about such pages, and the end of the wait for the next one.
    notice: u64,
    until: u64,
    /// The waiting calls, each with the number of its file's notice.
    waiting: Vec<(CallId, u64)>,
}

impl Outdated {
    pub(super) fn wait_for(&mut self, notice: u64, now: u64) {
        (self.notice, self.until) = (notice, now + WAIT_MAX_US);
    }

    pub(super) fn notice_is_done(&mut self, notice: u64, now: u64) {
        self.until = if notice < self.notice { now + WAIT_MAX_US } else { 0 };
    }

    pub(super) fn are_there(&self, now: u64) -> bool {
        now < self.until
    }

    pub(super) fn hold_back(&mut self, call: CallId, notice: u64) {
        self.waiting.push((call, notice));
    }

    /// Returns the calls whose wait is over.
    pub(super) fn let_go(&mut self, pages: &Pages, now: u64) -> Vec<CallId> {
        let all = !self.are_there(now);
        self.waiting.extract_if(.., |(_, notice)| all || pages.is_done(*notice)).map(|(call, _)| call).collect()
    }
}
