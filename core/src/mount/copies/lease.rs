//! The lease under which the mount may use its copies, and its renewal.

use crate::mount::date::Date;

/// The lease is renewed this often while there are copies, or were not long ago.
const RENEW_US: u64 = 150_000;
const ACTIVE_US: u64 = 10_000_000;
/// The time after which a call that needs a copy does without one.
const COPY_WITHIN_US: u64 = 100_000;
/// The mount's clock may be slower than the leader's by a tenth.
const CLOCK_MARGIN: u64 = 10;
/// The lease counts as over this much earlier: pages have no time of their own, and the kernel has to be told to forget
/// them.
const PAGES_US: u64 = 50_000;
/// The shell ticks faster during this time before the end of the lease, if the kernel has pages.
const LEASE_ENDS_US: u64 = 150_000;

/// Returns until when the mount relies on a lease that it asked for at `sent`.
pub(crate) fn lease_end(sent: u64, lasts: u64) -> u64 {
    sent.saturating_add(lasts - lasts / CLOCK_MARGIN).saturating_sub(PAGES_US)
}

#[derive(Default)]
pub(crate) struct Lease {
    /// The time until which copies may be used; 0 if there are none.
    until: u64,
    renewed: u64,
    active_since: u64,
    active_until: u64,
    pub(crate) date: Date,
}

impl Lease {
    pub(crate) fn until(&self) -> u64 {
        self.until
    }

    /// Returns until when the kernel may have anything under this lease.
    pub(crate) fn kernel_until(&self) -> u64 {
        if self.until == 0 { 0 } else { self.until + PAGES_US }
    }

    pub(crate) fn is_valid(&self, now: u64) -> bool {
        now < self.until
    }

    pub(crate) fn is_over(&self, now: u64) -> bool {
        self.until != 0 && !self.is_valid(now)
    }

    pub(crate) fn ends_soon(&self, now: u64) -> bool {
        now + LEASE_ENDS_US > self.until && self.until > 0
    }

    /// Takes the answer to a renewal that was sent then. The lease ends at `latest` at the latest.
    ///
    /// A lease counts even if it is over already. The mount has to report its end, or the node would give no new one.
    pub(crate) fn came(&mut self, sent: u64, lasts: u64, latest: u64, now: u64) {
        if sent <= now {
            self.until = self.until.max(lease_end(sent, lasts).min(latest)).max(1);
        }
    }

    pub(super) fn end(&mut self) {
        (self.until, self.renewed) = (0, 0);
    }

    /// Whether the lease is to be renewed now. `is_needed` says whether it protects anything.
    pub(super) fn renew(&mut self, is_needed: bool, now: u64) -> bool {
        let is_due = self.renewed == 0 || now >= self.renewed + RENEW_US;
        let renews = is_due && (is_needed || now < self.active_until);
        if renews {
            self.renewed = now;
        }
        renews
    }

    /// Has the lease renewed for a while, so that the next answer can bring copies.
    pub(crate) fn will_be_used(&mut self, now: u64) {
        if self.active_until <= now {
            self.active_since = now;
        }
        self.active_until = now + ACTIVE_US;
    }

    /// Whether a call that began then and needs a copy waits for one. Without a lease none can come, which lasts for a
    /// second or two after a node was lost or joined; so calls only wait for the first one.
    pub(super) fn is_worth_waiting_for(&self, began: u64, now: u64) -> bool {
        let since = if self.is_valid(now) { began } else { self.active_since };
        now < since + COPY_WITHIN_US
    }
}
