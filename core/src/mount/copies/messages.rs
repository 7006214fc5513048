//! The order of this mount's messages and of the copies in answers to them.
//!
//! An answer may bring a copy that the mount has given back since it asked. The node may count that copy as gone, so
//! the mount must not believe in it.

use crate::types::Object;
use std::collections::{BTreeMap, VecDeque, btree_map};

#[derive(Default)]
pub(super) struct Messages {
    /// The number of messages that this mount sent to its node, and of those that the node has heard, as far as is
    /// known.
    said: u64,
    heard: u64,
    /// Objects that were given back, each with the number of that message, until the node has heard it.
    gave_back: BTreeMap<Object, u64>,
    /// The same by their messages, the oldest first.
    unheard: VecDeque<(u64, Vec<Object>)>,
    /// The number of the last message that said that there are no copies.
    emptied: u64,
}

impl Messages {
    /// Counts a message to the node, and returns its number.
    pub(super) fn says(&mut self) -> u64 {
        self.said += 1;
        self.said
    }

    /// Notes that the node answered this message: it has heard all earlier ones. Returns whether the mount has had
    /// copies ever since.
    pub(super) fn is_answered(&mut self, said: u64) -> bool {
        self.heard = self.heard.max(said);
        let count = self.unheard.partition_point(|(at, _)| *at <= self.heard);
        for (heard, objects) in self.unheard.drain(..count) {
            for object in objects {
                if let btree_map::Entry::Occupied(last) = self.gave_back.entry(object)
                    && *last.get() == heard
                {
                    last.remove();
                }
            }
        }
        said > self.emptied
    }

    /// Counts a message that gives these objects back.
    pub(super) fn gives_back(&mut self, objects: &[Object]) {
        let said = self.says();
        self.gave_back.extend(objects.iter().map(|object| (object.clone(), said)));
        self.unheard.push_back((said, objects.to_vec()));
    }

    /// Whether the node may not know yet that this object was given back.
    pub(super) fn are_giving_back(&self, object: &Object) -> bool {
        self.gave_back.contains_key(object)
    }

    /// Counts a message that says that there are no copies.
    pub(super) fn say_empty(&mut self) {
        self.gave_back.clear();
        self.unheard.clear();
        self.emptied = self.says();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Ino;

    #[test]
    fn an_object_that_went_back_twice_is_refused_until_both_messages_are_heard() {
        let (mut messages, objects) = (Messages::default(), [2, 3].map(|ino| Object::Whole(Ino(ino))));
        messages.gives_back(&objects);
        let between = messages.says();
        messages.gives_back(&objects[1..]);
        let after = messages.says();
        for (answered, refused) in [(0, [true, true]), (between, [false, true]), (after, [false, false])] {
            messages.is_answered(answered);
            assert_eq!(objects.each_ref().map(|object| messages.are_giving_back(object)), refused);
        }
    }
}
