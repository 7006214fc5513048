//! A holder's offer of copies, while it waits for their tokens.

use super::tokens::Tokens;
use crate::node::here::Here;
use crate::node::io::Conn;
use crate::types::{Ino, Object, SessionId};
use std::collections::BTreeSet;

pub(super) struct Offer {
    pub(super) conn: Conn,
    pub(super) session: SessionId,
    pub(super) id: u64,
    pub(super) objects: BTreeSet<Object>,
    /// The tokens that may not be usable yet.
    pub(super) awaited: Vec<Ino>,
    pub(super) until: u64,
}

impl Offer {
    /// Returns whether the wait is over. Strikes off the tokens that have come, so that each is checked only once.
    pub(super) fn poll(&mut self, tokens: &Tokens, here: &Here) -> bool {
        let is_missing = |ino: &Ino| tokens.is_coming(*ino) || !tokens.is_current(*ino, here.applied());
        self.awaited.truncate(self.awaited.iter().rposition(is_missing).map_or(0, |last| last + 1));
        self.awaited.is_empty() || here.mono() >= self.until
    }
}
