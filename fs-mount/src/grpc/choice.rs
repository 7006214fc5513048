//! Chooses the node that serves a mount. The leader is preferred, because it can answer without asking another node.

use super::carrier::Carrier;
use crate::known::Known;
use crate::node::{connect, status_of};
use baton_core::types::ClusterId;
use baton_proto::connection::Credentials;
use baton_proto::v1;
use std::time::{Duration, Instant};
use tonic::transport::Channel;

/// The interval at which the link checks whether its node knows a leader, and whether the leader has changed.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The number of checks after which the link searches for a better node, even if nothing has changed.
const SELDOM: u64 = 6;
/// The difference between two round trips from which one node counts as farther away than the other.
const FAR: Duration = Duration::from_millis(10);

/// The time at which a link leaves a working node for a better one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moves {
    /// At its start, and later too. This suits a mount, because a later move costs it all its copies.
    AtOnce,
    /// After a few seconds, or when the leader changes. Most commands are over by then.
    Later,
    /// Not at all, and its slices take no detours either.
    Never,
}

/// Returns the next address in turn. Skips `left`, the address that the mount has just left, unless there is no other.
pub(super) fn another(known: &[String], next: &mut usize, left: Option<&str>) -> String {
    let mut turn = || {
        *next += 1;
        &known[(*next - 1) % known.len()]
    };
    let address = turn();
    if known.len() > 1 && left == Some(address) { turn().clone() } else { address.clone() }
}

/// Waits until another node would serve the mount better, and returns its address. The leader is better if it is not
/// farther away, because every change has to go there. Otherwise a much nearer node is better, because the node answers
/// the mount's queries.
///
/// A node that knows no leader is of no use, so the mount leaves such a node for one that knows a leader.
///
/// The distance of the present node is the shortest round trip that this connection has seen, starting with `here`.
/// Later ones may wait for the mount's own work, and a busy mount that moved would lose all its copies.
pub(super) async fn find_better(
    channel: Channel,
    (address, mut here): (&str, Duration),
    moves: Moves,
    known: &Known,
    carrier: &Carrier,
    me: &Credentials,
) -> String {
    let learn = |status: &v1::StatusReply| {
        known.learn(status);
        if moves != Moves::Never {
            carrier.learn(status);
        }
    };
    if let Some(status) = status_of(channel.clone()).await {
        learn(&status);
        if moves == Moves::AtOnce
            && let Some(better) = better_than_follower(&status, channel.clone(), address, me).await
        {
            return better;
        }
    }
    let mut led: Option<Option<u64>> = None;
    let mut looks = 0_u64;
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        looks += 1;
        let asked = Instant::now();
        let Some(status) = status_of(channel.clone()).await else { continue };
        here = here.min(asked.elapsed());
        learn(&status);
        let better = if status.leader.is_none() {
            let others = known.all().into_iter().filter(|other| other != address);
            one_with_a_leader(others, status.node, known.home().cluster, me).await
        } else if moves != Moves::Never && (looks.is_multiple_of(SELDOM) || led.is_some_and(|led| led != status.leader))
        {
            better_than(&status, here, address, me).await
        } else {
            None
        };
        led = Some(status.leader);
        if let Some(better) = better {
            return better;
        }
    }
}

/// Returns the first of these nodes that knows a leader, in the mount's cluster if it has one. An answer that names the
/// node `but` as leader does not count, because that node has just said that it knows no leader.
async fn one_with_a_leader(
    addresses: impl Iterator<Item = String>,
    but: u64,
    home: Option<ClusterId>,
    me: &Credentials,
) -> Option<String> {
    let mut asked = tokio::task::JoinSet::new();
    for address in addresses {
        let me = me.clone();
        asked.spawn(async move {
            let channel = connect(&address, &me).await.ok()?;
            let is_at_home = |there: &v1::StatusReply| home.is_none_or(|home| there.cluster == Some(home.0));
            let status = status_of(channel).await.filter(is_at_home)?;
            let leads = |node: &&v1::NodeStatus| Some(node.id) == status.leader && node.id != but;
            let leader = status.nodes.iter().find(leads)?;
            // This mount may not be able to reach the leader at its listed address. So the listed address is used only
            // if the leader itself answered.
            Some(if leader.id == status.node && !leader.address.is_empty() { leader.address.clone() } else { address })
        });
    }
    while let Some(answered) = asked.join_next().await {
        if let Ok(Some(address)) = answered {
            return Some(address);
        }
    }
    None
}

/// Returns a better node if this one is a follower. To leave the leader, a link needs more measurements of its distance.
async fn better_than_follower(
    status: &v1::StatusReply,
    channel: Channel,
    address: &str,
    me: &Credentials,
) -> Option<String> {
    status.leader.filter(|leader| *leader != status.node)?;
    better_than(status, way_to(channel, status.cluster).await?, address, me).await
}

async fn better_than(status: &v1::StatusReply, here: Duration, address: &str, me: &Credentials) -> Option<String> {
    let is_leader = |node: &v1::NodeStatus| Some(node.id) == status.leader;
    let others = status.nodes.iter().filter(|node| node.id != status.node && !node.address.is_empty());
    let at_leader = status.leader == Some(status.node);
    let mut nearest: Option<(Duration, String)> = None;
    for node in others.filter(|node| node.address != address && (is_leader(node) || here > FAR)) {
        let Ok(channel) = connect(&node.address, me).await else { continue };
        let Some(there) = way_to(channel.clone(), status.cluster).await else { continue };
        // Believe that a node leads only if the node reports that itself.
        if is_leader(node)
            && there < here + FAR
            && status_of(channel).await.is_some_and(|status| status.leader == Some(node.id))
        {
            return Some(node.address.clone());
        }
        if there + FAR < here && nearest.as_ref().is_none_or(|(best, _)| there < *best) {
            nearest = Some((there, node.address.clone()));
        }
    }
    // A mount that is connected to the leader leaves only for a node at less than half the distance.
    nearest.filter(|(there, _)| !at_leader || *there * 2 < here).map(|(_, address)| address)
}

/// Returns the distance of a node: the shortest of a few round trips. A node of another cluster, or without a leader,
/// has none.
async fn way_to(channel: Channel, cluster: Option<u64>) -> Option<Duration> {
    let mut shortest = Duration::MAX;
    for _ in 0..3 {
        let began = Instant::now();
        status_of(channel.clone()).await.filter(|there| there.cluster == cluster)?.leader?;
        shortest = shortest.min(began.elapsed());
    }
    Some(shortest)
}
