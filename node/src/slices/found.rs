use baton_core::types::NodeId;
use baton_core::upkeep::{Pace, Survey};
use std::collections::BTreeMap;

/// The results of the last walk over all slices, and the pace at which the numbers fall from walk to walk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Found {
    pub(crate) survey: Survey,
    /// The replicas that are missing.
    pub(crate) making: Pace,
    /// The bytes that move to emptier disks.
    pub(crate) moving: Pace,
    /// The bytes that move to the nodes that placement rules name.
    pub(crate) placing: Pace,
    /// For each node that leaves, the slices that other nodes must store first.
    pub(crate) leaving: BTreeMap<NodeId, Pace>,
}

impl Found {
    /// Notes the results of a walk that ended at `now`.
    pub(super) fn look(&mut self, survey: Survey, now: u64) {
        self.making.look(now, survey.short);
        self.moving.look(now, survey.to_move);
        self.placing.look(now, survey.to_place);
        self.leaving.retain(|node, _| survey.needed.contains_key(node));
        for (node, left) in &survey.needed {
            self.leaving.entry(*node).or_default().look(now, *left);
        }
        self.survey = survey;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_thing_that_is_under_way_has_its_own_pace() {
        let mut found = Found::default();
        let mut look = |second: u64, short, to_move, needed: &[(u64, u64)]| {
            let needed = needed.iter().map(|(node, left)| (NodeId(*node), *left)).collect();
            found.look(Survey { slices: 100, short, to_move, needed, ..Survey::default() }, second * 1_000_000);
            let left = |pace: &Pace| pace.left().map(|left| left.as_secs());
            let leaving = found.leaving.iter().map(|(node, pace)| (node.0, left(pace))).collect::<Vec<_>>();
            (left(&found.making), left(&found.moving), leaving)
        };
        assert_eq!(look(0, 100, 0, &[(4, 90)]), (None, None, vec![(4, None)]));
        assert_eq!(look(10, 60, 0, &[(4, 60), (5, 7)]), (Some(15), None, vec![(4, Some(20)), (5, None)]));
        assert_eq!(look(20, 0, 5_000, &[]), (None, None, vec![]));
        assert_eq!(
            look(30, 0, 4_000, &[(4, 9)]),
            (None, Some(40), vec![(4, None)]),
            "the removal was cancelled in between"
        );
    }
}
