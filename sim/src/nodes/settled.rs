//! Checks at the end of the calm: every node has the same consistent state, the sessions of dead mounts have ended, and
//! files that nobody has open are gone.

use super::Nodes;
use super::node::Node;
use crate::plan::{Plan, ROOMY};
use baton_core::meta::{Key, Memory, Placement, SliceInfo, Value, check};
use baton_core::replicas::{misplaced, replicas_wanted, spare_replica};
use baton_core::types::{Ino, NodeId, SessionId, SliceId};
use std::collections::BTreeMap;

pub(crate) enum Unsettled {
    /// This may still settle with time.
    NotYet(String),
    /// This can never become right.
    Wrong(String),
}

impl Nodes {
    /// Checks that nothing is left to be done. `alive` has the sessions of the living mounts.
    pub(crate) fn are_settled(&self, plan: &Plan, alive: &[SessionId]) -> Result<(), Unsettled> {
        same(self)?;
        let states: Vec<BTreeMap<Key, Value>> = self.all.iter().filter_map(whole_state).collect();
        for (at, state) in states.iter().enumerate().skip(1) {
            if *state != states[0] {
                return Err(Unsettled::Wrong(difference(at, &states[0], state)));
            }
        }
        let Some(state) = states.into_iter().next() else { return Ok(()) };
        members(self)?;
        whole(self, plan, alive, state)
    }
}

/// Checks that all nodes are members of one cluster and have applied the same entries, in the newest version.
fn same(nodes: &Nodes) -> Result<(), Unsettled> {
    let mut statuses = Vec::new();
    for (at, sim) in nodes.all.iter().enumerate().filter(|(_, sim)| !sim.gone) {
        let Some(machine) = &sim.machine else { return Err(Unsettled::NotYet(format!("node {} is down", at + 1))) };
        statuses.push(machine.status());
    }
    if let Some(status) = statuses.iter().find(|s| s.tokens.refused > 0) {
        let (node, tokens) = (status.node, &status.tokens);
        return Err(Unsettled::Wrong(format!("node {node} got an impossible message about tokens: {tokens:?}")));
    }
    let newest = nodes.newest_build();
    if let Some(status) = statuses.iter().find(|s| s.in_force != Some(newest)) {
        let (node, in_force) = (status.node, status.in_force);
        return Err(Unsettled::NotYet(format!("node {node} has {in_force:?} in force and all speak {newest}")));
    }
    let applied: Vec<u64> = statuses.iter().map(|s| s.applied).collect();
    if applied.iter().any(|a| *a != applied[0]) {
        return Err(Unsettled::NotYet(format!("the nodes have applied {applied:?}")));
    }
    if let Some(outside) = statuses.iter().find(|s| !s.member) {
        return Err(Unsettled::NotYet(format!("node {} is no member", outside.node)));
    }
    Ok(())
}

/// Checks that all nodes have the same list, that leaving nodes are gone, and that the right number of nodes vote.
fn members(nodes: &Nodes) -> Result<(), Unsettled> {
    let mut lists = nodes.all.iter().filter(|node| !node.gone).map(|node| &node.members);
    let Some(Some(first)) = lists.next() else { return Ok(()) };
    if lists.any(|list| list.as_ref() != Some(first)) {
        return Err(Unsettled::NotYet("the nodes know different lists of each other".into()));
    }
    if let Some((away, _)) = first.nodes.iter().find(|(_, member)| member.away) {
        return Err(Unsettled::NotYet(format!("node {away} counts as away")));
    }
    let everybody = first.nodes.keys().copied().collect();
    match first.next_step(NodeId(0), &everybody, &first.leaving().into_iter().collect()) {
        Some(step) => Err(Unsettled::NotYet(format!("{step:?} is still to be done"))),
        None => Ok(()),
    }
}

fn whole_state(sim: &Node) -> Option<BTreeMap<Key, Value>> {
    let reader = sim.machine.as_ref()?.reader();
    let last = Key::Session(SessionId(u64::MAX));
    reader
        .with_state(|state| state.range(&Key::Volume, &last, usize::MAX))
        .ok()
        .map(|pairs| pairs.into_iter().collect())
}

fn difference(at: usize, one: &BTreeMap<Key, Value>, other: &BTreeMap<Key, Value>) -> String {
    let key = one.keys().chain(other.keys()).find(|key| one.get(key) != other.get(key));
    let (a, b) = key.map(|k| (one.get(k), other.get(k))).unwrap_or_default();
    format!("node {} and node 1 differ at {key:?}: {b:?} and {a:?}", at + 1)
}

fn whole(nodes: &Nodes, plan: &Plan, alive: &[SessionId], state: BTreeMap<Key, Value>) -> Result<(), Unsettled> {
    let mut state = Memory(state);
    state.0.extend(rules(nodes).map(|rules| (Key::Rules, rules)));
    for key in state.0.keys() {
        match key {
            Key::Session(session) if !alive.contains(session) => {
                return Err(Unsettled::NotYet(format!("session {session} of a dead mount is not over")));
            }
            Key::Orphan(Ino(ino)) => {
                return Err(Unsettled::NotYet(format!("orphan {ino} still exists, though nobody has it open")));
            }
            Key::Locks(Ino(ino)) => {
                return Err(Unsettled::NotYet(format!("object {ino} is locked, though nobody has it open")));
            }
            Key::Cover(Ino(ino), _) => {
                return Err(Unsettled::NotYet(format!("the old extents of file {ino} are not freed")));
            }
            _ => {}
        }
    }
    let members = nodes.all.iter().filter(|node| !node.gone).find_map(|node| node.members.as_ref());
    let mut placement = Placement::load(&state).map_err(|_| Unsettled::Wrong("the rules cannot be read".into()))?;
    let mut rule_for = |info: &SliceInfo| placement.of_slice(&state, info).ok().flatten().cloned();
    for (key, value) in &state.0 {
        if let (Key::Slice(id), Value::Slice(info)) = (key, value) {
            let kept = info.nodes.iter().filter(|n| has_slice(nodes, **n, *id)).count();
            if kept == 0 {
                return Err(Unsettled::Wrong(format!("no node has slice {id}, which files refer to")));
            }
            let rule = rule_for(info);
            if let Some(node) = members.and_then(|members| spare_replica(members, *id, info, rule.as_ref())) {
                return Err(Unsettled::NotYet(format!("slice {id} has a replica too many, at node {node}")));
            }
            let all = members.map_or(0, |members| members.staying().len());
            if kept < replicas_wanted(all) {
                return Err(Unsettled::NotYet(format!("slice {id} has {kept} replicas")));
            }
            // Small disks may have no room where a rule wants the slice.
            let misplaced = members.map_or(0, |members| misplaced(members, info, rule.as_ref()));
            if misplaced > 0 && plan.disk == ROOMY {
                return Err(Unsettled::NotYet(format!("slice {id} lies on {:?}, by {rule:?}", info.nodes)));
            }
        }
    }
    for (at, sim) in nodes.all.iter().enumerate().filter(|(_, sim)| !sim.gone) {
        let Some(mut shares) = sim.repair.shares().cloned() else {
            return Err(Unsettled::NotYet(format!("node {} does not look for replicas to move", at + 1)));
        };
        let Some(members) = members else { continue };
        let slices =
            state.0.values().filter_map(|value| if let Value::Slice(info) = value { Some(info) } else { None });
        if let Some(takeover) = slices.filter_map(|info| shares.takeover(members, info, rule_for(info).as_ref())).next()
        {
            return Err(Unsettled::NotYet(format!(
                "the walk of node {} shows that {takeover:?} is still to be done",
                at + 1
            )));
        }
    }
    let report = check::check(&state).map_err(|e| Unsettled::Wrong(format!("the state cannot be walked: {e:?}")))?;
    match report.problems.first() {
        Some(problem) => Err(Unsettled::Wrong(format!("the state is not whole: {problem}"))),
        None => Ok(()),
    }
}

/// Returns the rules from any node: all nodes are at the same entry.
fn rules(nodes: &Nodes) -> Option<Value> {
    let machine = nodes.all.iter().filter(|node| !node.gone).find_map(|node| node.machine.as_ref())?;
    machine.reader().with_state(|state| state.get(&Key::Rules)).ok()?
}

fn has_slice(nodes: &Nodes, node: NodeId, id: SliceId) -> bool {
    let sim = &nodes.all[node.0 as usize - 1];
    !sim.gone && sim.disk.slices.sound(id).is_some()
}
