//! Gives each new connection its role, and says when the connection ends.

use super::account::Account;
use super::caller::{Caller, Role};
use super::quota::Quota;
use crate::audit;
use crate::handle::NodeHandle;
use baton_core::types::{AccessList, Principal, PublicKey, Rights};
use baton_proto::connection::{Accepted, Arrival, Credentials, Proof};
use baton_proto::keys::fingerprint;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::oneshot;
use tonic::Status;

/// The most connections of strangers, and the time that each gets to use an invitation. The oldest one makes room.
const STRANGERS_MAX: usize = 32;
const STRANGER_STAYS: Duration = Duration::from_secs(15);
/// The interval at which a guest's connection looks whether the row has changed.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(crate) struct Porter {
    node: NodeHandle,
    is_plaintext: bool,
    cluster: Vec<PublicKey>,
    accounts: BTreeMap<Principal, Weak<Account>>,
    /// A stranger's connection ends when its sender is dropped.
    strangers: VecDeque<oneshot::Sender<()>>,
}

impl Porter {
    pub(crate) fn new(node: NodeHandle, me: &Credentials) -> Porter {
        let (is_plaintext, cluster) = (me.is_plaintext(), me.cluster());
        Porter { node, is_plaintext, cluster, accounts: BTreeMap::new(), strangers: VecDeque::new() }
    }

    pub(crate) fn take(&mut self, from: String, arrival: io::Result<Arrival>) -> Option<Accepted<Caller>> {
        if let Err(why) = &arrival
            && why.kind() == io::ErrorKind::InvalidData
        {
            audit::refused(format_args!("a stranger from {from}"), format_args!("the TLS handshake failed: {why}"));
        }
        let (arrival, list) = (arrival.ok()?, self.node.reader().access());
        let key = if let Proof::Key(key) = arrival.proof { Some(key) } else { None };
        let who = self.principal(arrival.proof, &list);
        let name = match (&who, key) {
            (Ok(who), _) => audit::name(*who, &list),
            (Err(_), Some(key)) => format!("a stranger with the key {}", fingerprint(&key)),
            (Err(_), None) => "a stranger".into(),
        };
        let is_at_socket = matches!(arrival.proof, Proof::User { .. });
        let caller = |role| Caller { role, name: name.into(), from: from.into(), key, is_at_socket };
        let refusal = match who {
            Ok(Principal::Operator) => {
                return Some(Accepted::new(arrival, caller(Role::Operator), std::future::pending()));
            }
            Ok(who) => {
                let account = self.account(who, list.rights(who)?);
                if let Some(end) = self.stay_of_guest(&account) {
                    return Some(Accepted::new(arrival, caller(Role::Limited(account)), end));
                }
                Quota::Sessions.refusal()
            }
            Err(refusal) => refusal,
        };
        Some(Accepted::new(arrival, caller(Role::Stranger(refusal)), self.stay_of_stranger()))
    }

    fn principal(&self, proof: Proof, list: &AccessList) -> Result<Principal, Status> {
        match proof {
            Proof::None if self.is_plaintext => Ok(Principal::Operator),
            Proof::None => Err(Status::unauthenticated(
                "this node speaks only TLS. Leave out --plaintext, and add --secret FILE or use an invitation",
            )),
            Proof::User { uid, .. } if uid == 0 || uid == rustix::process::geteuid().as_raw() => {
                Ok(Principal::Operator)
            }
            Proof::User { uid, gid } => self.node.knows_guests().map(|()| Principal::User { uid, gid }),
            Proof::Key(key) if self.cluster.contains(&key) => Ok(Principal::Operator),
            Proof::Key(key) => match list.find(|guest| guest.key == Some(key)) {
                Some((id, _)) => Ok(Principal::Guest(id)),
                None if list.removed.contains(&key) => Err(Status::permission_denied(
                    "this machine's access was removed, or has ended. Get a new invitation on a node: baton invite NAME",
                )),
                None => Err(Status::unauthenticated(
                    "this node does not know this machine's key. Get an invitation on a node: baton invite NAME",
                )),
            },
        }
    }

    fn account(&mut self, who: Principal, rights: Rights) -> Arc<Account> {
        self.accounts.retain(|_, account| account.strong_count() > 0);
        let known = self.accounts.get(&who).and_then(Weak::upgrade).filter(|account| account.rights == rights);
        let account = known.unwrap_or_else(|| Arc::new(Account::new(who, rights)));
        self.accounts.insert(who, Arc::downgrade(&account));
        account
    }

    /// Returns the end of one more connection of this account, or `None` if there are too many.
    fn stay_of_guest(&self, account: &Account) -> Option<impl Future<Output = ()> + use<>> {
        let permit = account.connections.clone().try_acquire_owned().ok()?;
        let (reader, who, rights) = (self.node.reader().clone(), account.who, account.rights);
        Some(async move {
            while reader.access().rights(who) == Some(rights) {
                tokio::time::sleep(LOOK_EVERY).await;
            }
            drop(permit);
        })
    }

    fn stay_of_stranger(&mut self) -> impl Future<Output = ()> + use<> {
        self.strangers.retain(|stays| !stays.is_closed());
        if self.strangers.len() >= STRANGERS_MAX {
            self.strangers.pop_front();
        }
        let (stays, sent_away) = oneshot::channel();
        self.strangers.push_back(stays);
        async { _ = tokio::time::timeout(STRANGER_STAYS, sent_away).await }
    }
}
