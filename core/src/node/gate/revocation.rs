//! A revocation that waits until no command relies on outdated names of the holder's directories.
//!
//! A journal takes no tokens. So a node that lags may have a directory's token, and admit a command by a name that the
//! holder has changed since. That command has recalled the copies of the wrong file. The state refuses it while the
//! directory is delegated, so the delegation has to outlast the command. A `Return` takes the tokens for this
//! reason, and a revocation does the same:
//!
//! ```text
//!   the holder is silent --> each token comes to the root once --> the revocation is proposed
//!                               \--> it leaves with an index after the holder's last change
//! ```
//! Invariant: a command that follows a revocation in the log has looked up its names after the holder's last change.

use super::admission::Admission;
use super::tokens::Tokens;
use crate::node::here::Here;
use crate::protocol::Item;
use crate::types::{Ino, Numbers, SessionId};

pub(super) struct Revocation {
    pub(super) item: Item,
    /// The objects whose tokens have not come yet.
    tokens: Vec<Ino>,
    /// The leader's own commands that use any of the objects. They share the root's tokens, so no token waits for them.
    commands: Vec<(SessionId, u64)>,
}

impl Revocation {
    /// Requests the tokens of the objects that an item revokes. A revocation keeps no token, so it may be dropped.
    pub(super) fn begin(item: Item, inos: &Numbers, tokens: &mut Tokens, admission: &Admission, here: &Here) -> Self {
        let commands = admission.users_of(inos);
        Revocation { item, tokens: tokens.fetch(inos, here.stamp(), here.mono()), commands }
    }

    /// Whether the item may be proposed now.
    pub(super) fn is_ready(&mut self, tokens: &Tokens, admission: &Admission) -> bool {
        while self.tokens.pop_if(|ino| !tokens.is_being_fetched(*ino)).is_some() {}
        while self.commands.pop_if(|(session, number)| !admission.has(*session, *number)).is_some() {}
        self.tokens.is_empty() && self.commands.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::gate::admission::Admitted;

    #[test]
    fn a_revocation_waits_only_for_the_leaders_earlier_commands_on_its_objects() {
        let (session, tokens, mut admission) = (SessionId(1), Tokens::default(), Admission::default());
        let using = |ino| Admitted { objects: Vec::new(), tokens: vec![Ino::ROOT, Ino(ino)], sent: None };
        admission.under_way.extend([((session, 1), using(7)), ((session, 2), using(8))]);
        let (item, commands) = (Item::Revoke(SessionId(2)), admission.users_of(&Numbers::from_iter([Ino(7)])));
        let mut revocation = Revocation { item, tokens: Vec::new(), commands };

        admission.under_way.insert((session, 3), using(7));
        assert!(!revocation.is_ready(&tokens, &admission));
        admission.under_way.remove(&(session, 1));
        assert!(revocation.is_ready(&tokens, &admission));
    }
}
