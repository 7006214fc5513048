use super::{NodeId, Services};
use crate::limits::REPLICAS;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most nodes in one cluster.
pub const NODES_MAX: usize = 64;

/// The nodes of a cluster, as recorded in its state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    pub nodes: BTreeMap<NodeId, Member>,
    /// The number of the next node. Numbers are never reused, so a removed node can be recognized.
    pub next: NodeId,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Record", into = "Record")]
pub struct Member {
    /// The address for the other nodes: `host:port`.
    pub address: String,
    pub votes: bool,
    /// The node is being removed: its data moves to the others first.
    pub leaves: bool,
    /// The node has been unreachable for long. Its replicas do not count until it is back.
    pub away: bool,
    pub serves: Services,
}

/// The stored form of a [`Member`]. Earlier formats had only `leaves`, or only `leaves` and `away`, where five bits are
/// now. The last three name the services that the node does not offer.
#[derive(Serialize, Deserialize)]
struct Record {
    address: String,
    votes: bool,
    bits: u8,
}

impl From<Member> for Record {
    fn from(Member { address, votes, leaves, away, serves }: Member) -> Record {
        let bits = [leaves, away, !serves.files, !serves.foreground, !serves.background];
        let bits = bits.into_iter().rev().fold(0, |bits, bit| bits << 1 | u8::from(bit));
        Record { address, votes, bits }
    }
}

impl From<Record> for Member {
    fn from(Record { address, votes, bits }: Record) -> Member {
        let bit = |at: u32| bits >> at & 1 != 0;
        let serves = Services { files: !bit(2), foreground: !bit(3), background: !bit(4) };
        Member { address, votes, leaves: bit(0), away: bit(1), serves }
    }
}

/// A change of the list of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// Adds a node, which does not vote at first. If a node has this address already, nothing changes.
    Join {
        address: String,
    },
    /// Starts removing the node.
    Leave(NodeId),
    /// Cancels the removal.
    Stay(NodeId),
    Promote(NodeId),
    Demote(NodeId),
    /// Deletes the node from the list.
    Remove(NodeId),
    /// The node has been unreachable for long.
    Away(NodeId),
    /// Records that the node is reachable again, and has everything that is committed.
    Back(NodeId),
    /// Records the services that the node offers.
    Serves(NodeId, Services),
}

/// The reason why a list of nodes cannot change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NoChange {
    #[error("node {0} is not one of the cluster's nodes")]
    Unknown(NodeId),
    #[error("node {0} is the only one that stays and keeps files")]
    LastOne(NodeId),
    #[error("node {0} was not being removed")]
    Stays(NodeId),
    #[error("a cluster has at most {NODES_MAX} nodes")]
    TooMany,
    #[error("node {0} still votes, or was not told to leave")]
    InUse(NodeId),
    #[error("node {0} goes on keeping files, because fewer than {REPLICAS} others do")]
    Needed(NodeId),
}

impl Members {
    /// Creates the list of a new cluster. Up to three nodes all vote. Of four nodes, the first three vote; of more, the
    /// first five.
    pub fn founding(addresses: impl IntoIterator<Item = (NodeId, String)>) -> Members {
        let member = |(id, address)| (id, Member { address, ..Member::default() });
        let mut nodes: BTreeMap<NodeId, Member> = addresses.into_iter().map(member).collect();
        let voters = voters_wanted(nodes.len());
        nodes.values_mut().take(voters).for_each(|member| member.votes = true);
        let next = NodeId(nodes.last_key_value().map_or(1, |(last, _)| last.0 + 1));
        Members { nodes, next }
    }

    pub fn voters(&self) -> Vec<NodeId> {
        self.all(|member| member.votes)
    }

    pub fn learners(&self) -> Vec<NodeId> {
        self.all(|member| !member.votes)
    }

    /// Returns the nodes that keep file data and that the cluster regards as reachable. Only their replicas count.
    pub fn keeping(&self) -> Vec<NodeId> {
        self.all(|member| member.serves.files && !member.leaves && !member.away)
    }

    /// Returns the nodes that keep file data in the long run, because they serve files and are not being removed. There
    /// is always one.
    pub fn staying(&self) -> Vec<NodeId> {
        self.all(|member| member.serves.files && !member.leaves)
    }

    /// Returns the nodes that carry out computations of this kind.
    pub fn computing(&self, in_background: bool) -> Vec<NodeId> {
        self.all(|member| member.serves.computes(in_background))
    }

    pub fn away(&self) -> Vec<NodeId> {
        self.all(|member| member.away)
    }

    pub fn leaving(&self) -> Vec<NodeId> {
        self.all(|member| member.leaves)
    }

    fn all(&self, which: impl Fn(&Member) -> bool) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, member)| which(member)).map(|(id, _)| *id).collect()
    }

    /// Whether this node belonged to the cluster and was removed.
    pub fn was_removed(&self, node: NodeId) -> bool {
        node < self.next && !self.nodes.contains_key(&node)
    }

    /// Returns the list after a change, and the node that the change is about.
    pub fn after(&self, change: &MemberChange) -> Result<(Members, NodeId), NoChange> {
        let mut members = self.clone();
        let node = members.make(change)?;
        Ok((members, node))
    }

    fn make(&mut self, change: &MemberChange) -> Result<NodeId, NoChange> {
        let node = match change {
            MemberChange::Join { address } => return self.join(address),
            MemberChange::Leave(node)
            | MemberChange::Stay(node)
            | MemberChange::Promote(node)
            | MemberChange::Demote(node)
            | MemberChange::Remove(node)
            | MemberChange::Away(node)
            | MemberChange::Back(node)
            | MemberChange::Serves(node, _) => *node,
        };
        let stays = self.staying();
        let others = stays.iter().filter(|other| **other != node).count();
        let member = self.nodes.get_mut(&node).ok_or(NoChange::Unknown(node))?;
        match change {
            MemberChange::Join { .. } => {}
            MemberChange::Leave(_) if stays == [node] => return Err(NoChange::LastOne(node)),
            MemberChange::Leave(_) => member.leaves = true,
            MemberChange::Stay(_) if !member.leaves => return Err(NoChange::Stays(node)),
            MemberChange::Stay(_) => member.leaves = false,
            MemberChange::Promote(_) => member.votes = true,
            MemberChange::Demote(_) => member.votes = false,
            MemberChange::Remove(_) if member.votes || !member.leaves => return Err(NoChange::InUse(node)),
            MemberChange::Remove(_) => drop(self.nodes.remove(&node)),
            MemberChange::Away(_) => member.away = true,
            MemberChange::Back(_) => member.away = false,
            MemberChange::Serves(_, serves) if member.serves.files && !serves.files && others < REPLICAS => {
                return Err(NoChange::Needed(node));
            }
            MemberChange::Serves(_, serves) => member.serves = *serves,
        }
        Ok(node)
    }

    fn join(&mut self, address: &str) -> Result<NodeId, NoChange> {
        if let Some((id, _)) = self.nodes.iter().find(|(_, member)| member.address == address) {
            return Ok(*id);
        }
        if self.nodes.len() >= NODES_MAX {
            return Err(NoChange::TooMany);
        }
        let id = self.next;
        self.next = NodeId(id.0 + 1);
        self.nodes.insert(id, Member { address: address.to_owned(), ..Member::default() });
        Ok(id)
    }

    /// Returns the next change that brings the list in line with what the nodes say that they serve. A node that is
    /// needed for its replicas is listed as one that keeps files, although it says that it does not.
    pub fn next_service(&self, said: impl Fn(NodeId) -> Option<Services>) -> Option<MemberChange> {
        self.nodes.iter().find_map(|(id, member)| {
            let said = said(*id).filter(|said| *said != member.serves)?;
            let may_be = |serves: &Services| self.after(&MemberChange::Serves(*id, *serves)).is_ok();
            let serves = [said, Services { files: true, ..said }].into_iter().find(may_be)?;
            (serves != member.serves).then_some(MemberChange::Serves(*id, serves))
        })
    }

    /// Returns the next change towards the right number of voters and the end of removals. Nodes in `ready` have
    /// everything that is committed, and were reachable a moment ago. Nobody needs the data on nodes in `drained` any
    /// more. `me`, the node that decides, is the last to lose its vote.
    pub fn next_step(&self, me: NodeId, ready: &BTreeSet<NodeId>, drained: &BTreeSet<NodeId>) -> Option<MemberChange> {
        let gone = |id: &NodeId, member: &Member| member.leaves && drained.contains(id);
        let staying_voters = self.nodes.values().filter(|member| member.votes && !member.leaves).count();
        let wanted = voters_wanted(self.nodes.values().filter(|member| !member.leaves).count());
        if staying_voters < wanted {
            let learns = |(id, member): &(&NodeId, &Member)| !member.votes && !member.leaves && ready.contains(id);
            if let Some((id, _)) = self.nodes.iter().find(learns) {
                return Some(MemberChange::Promote(*id));
            }
        }
        let too_many = staying_voters > wanted;
        let may_go = |(id, member): &(&NodeId, &Member)| {
            member.votes && (gone(id, member) || (too_many && !member.leaves)) && self.can_do_without(**id, ready)
        };
        // Prefer a node that is being removed, then one that is unreachable, then the one with the highest number.
        let demoted = self
            .nodes
            .iter()
            .filter(may_go)
            .max_by_key(|(id, member)| (**id != me, member.leaves, !ready.contains(id), **id));
        if let Some((id, _)) = demoted {
            return Some(MemberChange::Demote(*id));
        }
        let removed = self.nodes.iter().find(|(id, member)| !member.votes && gone(id, member));
        removed.map(|(id, _)| MemberChange::Remove(*id))
    }

    /// Whether a majority of the other voters is ready.
    fn can_do_without(&self, node: NodeId, ready: &BTreeSet<NodeId>) -> bool {
        let mut others = self.voters();
        others.retain(|voter| *voter != node);
        others.iter().filter(|voter| ready.contains(voter)).count() > others.len() / 2
    }
}

fn voters_wanted(nodes: usize) -> usize {
    match nodes {
        0..=3 => nodes,
        4 => 3,
        _ => 5,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: impl IntoIterator<Item = u64>) -> BTreeSet<NodeId> {
        ids.into_iter().map(NodeId).collect()
    }

    fn of(nodes: u64) -> Members {
        Members::founding((1..=nodes).map(|id| (NodeId(id), format!("host:{id}"))))
    }

    fn all(members: &Members) -> BTreeSet<NodeId> {
        members.nodes.keys().copied().collect()
    }

    /// Applies changes until none is left. Each one changes at most one voter, and keeps a majority of ready voters.
    fn settle(mut members: Members, me: NodeId, ready: &BTreeSet<NodeId>, drained: &BTreeSet<NodeId>) -> Members {
        for _ in 0..20 {
            let Some(step) = members.next_step(me, ready, drained) else { return members };
            let (after, _) = members.after(&step).unwrap();
            let (old, new): (BTreeSet<_>, BTreeSet<_>) =
                (members.voters().into_iter().collect(), after.voters().into_iter().collect());
            assert!(old.symmetric_difference(&new).count() <= 1);
            assert!(new.intersection(ready).count() * 2 > new.len());
            members = after;
        }
        panic!("it does not end: {members:?}")
    }

    #[test]
    fn up_to_three_nodes_all_vote_and_larger_clusters_have_three_or_five_voters() {
        for (nodes, voters) in [(1, 1), (2, 2), (3, 3), (4, 3), (5, 5), (6, 5)] {
            assert_eq!(of(nodes).voters().len(), voters);
        }
    }

    #[test]
    fn a_fourth_node_votes_only_with_a_fifth() {
        let (members, fourth) = of(3).after(&MemberChange::Join { address: "new:1".into() }).unwrap();
        assert_eq!(fourth, NodeId(4));
        assert_eq!(members.next_step(NodeId(1), &all(&members), &ids([])), None);
        let (again, same) = members.after(&MemberChange::Join { address: "new:1".into() }).unwrap();
        assert_eq!((&again, same), (&members, fourth), "a node that asks twice is listed once");
        let (members, _) = members.after(&MemberChange::Join { address: "new:2".into() }).unwrap();
        assert_eq!(
            settle(members.clone(), NodeId(1), &ids(1..=4), &ids([])).voters().len(),
            4,
            "the fifth is not ready"
        );
        assert_eq!(settle(members, NodeId(1), &ids(1..=5), &ids([])).voters().len(), 5);
    }

    #[test]
    fn a_dead_voter_is_replaced_before_it_goes() {
        let (members, new) = of(3).after(&MemberChange::Join { address: "new:1".into() }).unwrap();
        let (members, dead) = members.after(&MemberChange::Leave(NodeId(2))).unwrap();
        let ready = ids([1, 3, 4]);
        assert_eq!(members.next_step(NodeId(1), &ready, &ids([])), Some(MemberChange::Promote(new)));
        let kept = settle(members.clone(), NodeId(1), &ready, &ids([]));
        assert!(kept.nodes.contains_key(&dead), "the node's replicas are still needed");
        let members = settle(members, NodeId(1), &ready, &ids([2]));
        assert_eq!(members.voters(), [NodeId(1), NodeId(3), NodeId(4)]);
        assert!(members.was_removed(dead) && !members.was_removed(NodeId(5)));
        let (_, next) = members.after(&MemberChange::Join { address: "host:2".into() }).unwrap();
        assert_eq!(next, NodeId(5), "no number is given twice");
    }

    #[test]
    fn a_node_keeps_its_vote_while_the_others_need_it() {
        let (members, _) = of(3).after(&MemberChange::Leave(NodeId(1))).unwrap();
        assert_eq!(members.next_step(NodeId(1), &ids([1, 3]), &ids([1])), None, "node 2 is away");
        assert_eq!(members.next_step(NodeId(1), &ids([1, 2, 3]), &ids([1])), Some(MemberChange::Demote(NodeId(1))));
    }

    #[test]
    fn when_five_nodes_become_four_two_lose_their_votes() {
        let (members, _) = of(5).after(&MemberChange::Leave(NodeId(2))).unwrap();
        let members = settle(members, NodeId(5), &ids(1..=5), &ids([2]));
        assert_eq!(members.voters(), [NodeId(1), NodeId(3), NodeId(5)], "the one that decides keeps its own");
    }

    const COMPUTE: Services = Services { files: false, ..Services::ALL };

    /// Records what the nodes say that they serve, until nothing is left to record.
    fn told(mut members: Members, said: &[(u64, Services)]) -> Members {
        let said: BTreeMap<NodeId, Services> = said.iter().map(|(id, serves)| (NodeId(*id), *serves)).collect();
        while let Some(change) = members.next_service(|node| said.get(&node).copied()) {
            (members, _) = members.after(&change).unwrap();
        }
        members
    }

    #[test]
    fn a_node_that_only_computes_keeps_nothing_and_may_vote() {
        let members = told(of(5), &[(2, COMPUTE), (4, Services { background: false, ..Services::ALL })]);
        let files = ids([1, 3, 4, 5]).into_iter().collect::<Vec<_>>();
        assert_eq!((members.keeping(), members.staying()), (files.clone(), files));
        assert_eq!(members.next_step(NodeId(1), &all(&members), &ids([])), None, "five vote, as before");
        assert_eq!(members.computing(false), [1, 2, 3, 4, 5].map(NodeId));
        assert_eq!(members.computing(true), [1, 2, 3, 5].map(NodeId));
        assert_eq!(told(members, &[(2, Services::ALL), (4, Services::ALL)]), of(5));
    }

    #[test]
    fn no_setting_costs_a_replica() {
        let everybody = [1, 2, 3, 4, 5].map(|id| (id, COMPUTE));
        assert_eq!(told(of(5), &everybody).staying(), [3, 4, 5].map(NodeId));
        assert_eq!(of(3).after(&MemberChange::Serves(NodeId(3), COMPUTE)), Err(NoChange::Needed(NodeId(3))));
        // The other services are recorded all the same.
        let background = Services { files: false, foreground: false, background: true };
        let needed = told(of(3), &[(3, background)]);
        assert_eq!(needed.nodes[&NodeId(3)].serves, Services { files: true, ..background });
        let (joined, _) = needed.after(&MemberChange::Join { address: "new:1".into() }).unwrap();
        let relieved = told(joined, &[(3, background)]);
        assert_eq!(relieved.staying(), [1, 2, 4].map(NodeId));
        // A node that was removed is no reason to bring files to a server that only computes.
        let (fewer, _) = relieved.after(&MemberChange::Leave(NodeId(1))).unwrap();
        assert_eq!(told(fewer, &[(3, background)]).staying(), [2, 4].map(NodeId));
    }

    #[test]
    fn the_last_node_with_files_cannot_leave_the_others_without_them() {
        let members = told(of(4), &[(4, COMPUTE)]);
        let leave = |members: Members, node| members.after(&MemberChange::Leave(NodeId(node))).map(|(after, _)| after);
        let one = leave(leave(members, 1).unwrap(), 2).unwrap();
        assert_eq!(leave(one.clone(), 3), Err(NoChange::LastOne(NodeId(3))));
        assert!(leave(one, 4).is_ok());
    }

    #[test]
    fn a_node_is_stored_with_its_services_and_as_before_if_it_offers_all() {
        for bits in 0..32 {
            let record = Record { address: "host:1".into(), votes: true, bits };
            assert_eq!(Record::from(Member::from(record)).bits, bits);
        }
        let away = Member { away: true, ..Member::default() };
        assert_eq!(Record::from(away).bits, 2);
    }

    #[test]
    fn impossible_changes_are_refused() {
        let members = of(1);
        assert_eq!(members.after(&MemberChange::Leave(NodeId(1))), Err(NoChange::LastOne(NodeId(1))));
        assert_eq!(members.after(&MemberChange::Leave(NodeId(7))), Err(NoChange::Unknown(NodeId(7))));
        assert_eq!(members.after(&MemberChange::Stay(NodeId(1))), Err(NoChange::Stays(NodeId(1))));
        assert_eq!(of(2).after(&MemberChange::Remove(NodeId(2))), Err(NoChange::InUse(NodeId(2))));
        let full = of(NODES_MAX as u64);
        assert_eq!(full.after(&MemberChange::Join { address: "one:1".into() }), Err(NoChange::TooMany));
    }
}
