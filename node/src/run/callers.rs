use crate::events::{NotBroken, NotChanged, Used};
use baton_core::session::Reply;
use baton_core::types::{AccessError, NoChange, NodeId};
use baton_core::view::Frozen;
use std::collections::BTreeMap;
use tokio::sync::{mpsc, oneshot};

/// Callers that wait for an answer from the machine, by the numbers of their requests.
#[derive(Default)]
pub(crate) struct Callers {
    /// Callers that wait for a snapshot of the state.
    freezing: BTreeMap<u64, oneshot::Sender<Option<Frozen>>>,
    /// Callers that wait for the outcome of an order to break locks.
    breaking: BTreeMap<u64, oneshot::Sender<Result<Reply, NotBroken>>>,
    /// Callers that wait for the outcome of an order to change the list of nodes.
    changing: BTreeMap<u64, oneshot::Sender<Result<NodeId, NotChanged>>>,
    /// Callers that wait for a change of the access list.
    access: BTreeMap<u64, oneshot::Sender<Result<(), AccessError>>>,
    /// Callers that wait for the mounts that use an object.
    asking: BTreeMap<u64, mpsc::UnboundedSender<Used>>,
}

impl Callers {
    pub(super) fn wait_for_state(&mut self, request: u64, tell: oneshot::Sender<Option<Frozen>>) {
        self.freezing.retain(|_, tell| !tell.is_closed());
        self.freezing.insert(request, tell);
    }

    pub(super) fn wait_for_users(&mut self, question: u64, tell: mpsc::UnboundedSender<Used>) {
        self.asking.retain(|_, tell| !tell.is_closed());
        self.asking.insert(question, tell);
    }

    pub(super) fn wait_for_locks(&mut self, request: u64, tell: oneshot::Sender<Result<Reply, NotBroken>>) {
        self.breaking.insert(request, tell);
    }

    pub(super) fn wait_for_members(&mut self, request: u64, tell: oneshot::Sender<Result<NodeId, NotChanged>>) {
        self.changing.insert(request, tell);
    }

    pub(super) fn wait_for_access(&mut self, request: u64, tell: oneshot::Sender<Result<(), AccessError>>) {
        self.access.retain(|_, tell| !tell.is_closed());
        self.access.insert(request, tell);
    }

    pub(super) fn access_changed(&mut self, request: u64, outcome: Result<(), AccessError>) {
        if let Some(tell) = self.access.remove(&request) {
            let _gone = tell.send(outcome);
        }
    }

    pub(super) fn frozen(&mut self, request: u64, state: Option<Frozen>) {
        if let Some(tell) = self.freezing.remove(&request) {
            let _gone = tell.send(state);
        }
    }

    pub(super) fn uses(&self, question: u64, used: Used) {
        if let Some(tell) = self.asking.get(&question) {
            let _gone = tell.send(used);
        }
    }

    pub(super) fn broke_locks(&mut self, request: u64, reply: Reply) {
        if let Some(tell) = self.breaking.remove(&request) {
            let _gone = tell.send(Ok(reply));
        }
    }

    pub(super) fn members_changed(&mut self, request: u64, outcome: Result<NodeId, NoChange>) {
        if let Some(tell) = self.changing.remove(&request) {
            let _gone = tell.send(outcome.map_err(NotChanged::Refused));
        }
    }

    /// Fails all orders that only a leader carries out. The proposals may have been lost, and if they were not, this
    /// node may learn the outcome late, or never.
    pub(super) fn lead_was_lost(&mut self) {
        for (_, tell) in std::mem::take(&mut self.breaking) {
            let _gone = tell.send(Err(NotBroken::LostLead));
        }
        for (_, tell) in std::mem::take(&mut self.changing) {
            let _gone = tell.send(Err(NotChanged::LostLead));
        }
    }
}
