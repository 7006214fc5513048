//! The other users of a file: mounts that have it open, and programs that have locked it or wait for a lock.
//!
//! Only a mount knows what its programs have open, so each mount is asked through its node. Locks are in the state. All
//! nodes are asked at once, for [`PATIENCE`] at most.

use crate::cluster::Connected;
use crate::commands::{admin, leader, locks_on, runtime, told};
use crate::failure::Failure;
use crate::say::complain;
use crate::{credentials, interrupt};
use baton_core::types::{Attr, Ino, SessionId};
use baton_fs_mount::tree::TreePath;
use baton_proto::v1::{LockRow, StatusRequest, UserRow, UsersRequest};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const PATIENCE: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The time for which a wait goes on only because a mount does not answer. A dead one is gone by then.
const SILENCE_MAX: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(crate) struct Users {
    /// Mounts whose programs have the file open.
    pub(super) open: Vec<UserRow>,
    pub(super) locks: Vec<LockRow>,
    pub(super) leader: Option<u64>,
    pub(super) nodes: Vec<u64>,
    /// Mounts and nodes that did not answer.
    pub(super) silent: u64,
    /// Whether a mount is among these. A node may only be out of this command's reach.
    has_silent_mount: bool,
}

impl Users {
    /// Returns all users except this command.
    pub(super) fn of(at: &Connected, ino: Ino) -> Result<Users, Failure> {
        find(&at.addresses, ino, at.session())
    }

    /// Describes each user in a line.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for user in &self.open {
            lines.push(format!("open{} on {}", if user.writes { " for writing" } else { "" }, user.client));
        }
        for lock in &self.locks {
            let state = if lock.waiting { "waits for a lock" } else { "has it locked" };
            let shared = if lock.exclusive { "" } else { ", shared" };
            lines.push(format!("process {} on {} {state} ({}{shared})", lock.pid, lock.client, lock.kind));
        }
        if self.silent > 0 {
            lines.push(format!("mounts or nodes that did not say whether it is open there: {}", self.silent));
        }
        lines
    }

    /// Describes a program that may be changing the file or has it locked, if there is one.
    fn writer(&self) -> Option<String> {
        let writes = |user: &&UserRow| user.writes;
        let writer = self.open.iter().find(writes).map(|user| format!("{} has it open for writing", user.client));
        let locks = |lock: &&LockRow| lock.exclusive && !lock.waiting;
        let lock = || self.locks.iter().find(locks);
        writer.or_else(|| lock().map(|lock| format!("process {} on {} has it locked", lock.pid, lock.client)))
    }
}

/// Returns all users except the session `me`.
pub(crate) fn find(addresses: &[String], ino: Ino, me: Option<SessionId>) -> Result<Users, Failure> {
    // The node would log a refusal for each file that a guest reads.
    if credentials::mine().is_guest() {
        return Err(Failure::Refused("only an operator may see who uses a file: add --secret FILE".into()));
    }
    runtime()?.block_on(async {
        let mut first = leader(addresses).await?;
        let status = first.status(StatusRequest {}).await.map_err(told)?.into_inner();
        let mut users = Users {
            locks: locks_on(&mut first, ino.0).await?,
            leader: status.leader,
            nodes: status.nodes.iter().map(|node| node.id).collect(),
            ..Users::default()
        };
        let mut asked = JoinSet::new();
        for node in status.nodes.into_iter().filter(|node| node.reachable) {
            asked.spawn(tokio::time::timeout(PATIENCE, async move {
                let mut node = admin(&[node.address]).await.ok()?;
                Some(node.users(UsersRequest { ino: ino.0 }).await.ok()?.into_inner())
            }));
        }
        while let Some(said) = asked.join_next().await {
            match said {
                Ok(Ok(Some(said))) => {
                    users.silent += said.silent;
                    users.has_silent_mount |= said.silent > 0;
                    users.open.extend(said.users.into_iter().filter(|user| Some(SessionId(user.session)) != me));
                }
                _ => users.silent += 1,
            }
        }
        Ok(users)
    })
}

/// Looks for programs that write to a file, while the file is read.
pub(super) struct Writers(JoinHandle<Option<String>>);

impl Writers {
    pub(super) fn look(at: &Connected, ino: Ino) -> Writers {
        let (addresses, me) = (at.addresses.clone(), at.session());
        Writers(std::thread::spawn(move || find(&addresses, ino, me).ok()?.writer()))
    }

    /// Says that the file may be incomplete, if somebody writes to it.
    pub(super) fn tell(self, path: &TreePath) {
        if let Ok(Some(writer)) = self.0.join() {
            complain!("{}: {writer}; this is what it has so far (--wait waits until it is free)", path.plain());
        }
    }
}

/// Waits until the file at a path is free, and returns it. A writer may put a new file in the place of the one that was `found`.
pub(super) fn wait_for_writers(
    at: &Connected,
    path: &TreePath,
    mut found: Attr,
    look: impl Fn() -> Result<Attr, Failure>,
) -> Result<Attr, Failure> {
    while wait_until_free(at, path, found.ino)? {
        found = look()?;
    }
    look()
}

/// Waits until nobody has the file open for writing, or locked. A mount that does not answer may be writing too.
/// Returns whether there was a wait.
fn wait_until_free(at: &Connected, path: &TreePath, ino: Ino) -> Result<bool, Failure> {
    const SILENT: &str = "a mount does not say whether it is open there";
    let (mut last, mut silent_since) = (None, None);
    loop {
        let users = Users::of(at, ino)?;
        let reason = match users.writer() {
            None if !users.has_silent_mount => return Ok(last.is_some()),
            None if silent_since.get_or_insert_with(Instant::now).elapsed() > SILENCE_MAX => {
                let advice = "Without --wait, the file is read as it is";
                return Err(Failure::Unreachable(format!("{}: {SILENT}. {advice}", path.plain())));
            }
            None => SILENT.to_owned(),
            Some(writer) => {
                silent_since = None;
                writer
            }
        };
        if interrupt::came() {
            return Err(Failure::Interrupted);
        }
        if last.as_ref() != Some(&reason) {
            complain!("{}: {reason}; waiting until it is free", path.plain());
            last = Some(reason);
        }
        std::thread::sleep(LOOK_EVERY);
    }
}
