//! Logs refusals. An attacker decides how many there are, so only some are logged in each period, and the others are
//! counted.

use crate::unpoisoned::unpoisoned;
use baton_core::types::{AccessList, Principal};
use std::fmt::Display;
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

const PERIOD: Duration = Duration::from_secs(60);
const LINES_MAX: u64 = 200;

/// The start of the period, and the number of refusals since. All nodes of a process share one log.
static COUNT: LazyLock<Mutex<(Instant, u64)>> = LazyLock::new(|| Mutex::new((Instant::now(), 0)));

pub(crate) fn refused(who: impl Display, what: impl Display) {
    let (since, count) = &mut *unpoisoned(COUNT.lock());
    if since.elapsed() >= PERIOD {
        if *count > LINES_MAX {
            tracing::warn!("{} more refusals were not logged", *count - LINES_MAX);
        }
        (*since, *count) = (Instant::now(), 0);
    }
    *count += 1;
    if *count <= LINES_MAX {
        tracing::warn!("refused {who}: {what}");
    }
}

pub(crate) fn name(who: Principal, list: &AccessList) -> String {
    match who {
        Principal::Operator => "an operator".into(),
        Principal::User { uid, .. } => format!("user {uid}"),
        Principal::Guest(id) => match list.guests.get(&id) {
            Some(guest) => format!("guest {}", guest.invite.name),
            None => "a removed guest".into(),
        },
    }
}
