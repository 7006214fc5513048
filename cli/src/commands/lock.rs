use super::{admin, leader, runtime, told};
use crate::cluster::Named;
use crate::failure::Failure;
use crate::names;
use crate::say::say;
use baton_proto::v1::{BreakLocksRequest, BrokenRow, LockRow, LocksReply, LocksRequest};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ffi::OsString;

/// Show file locks (flock and fcntl) of all mounts, or break them
#[derive(Args)]
pub(crate) struct Lock {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    Ls(Ls),
    Break(Break),
}

/// Show who holds file locks, and who waits for them, in the order in which they will be served
///
/// Files are named by their inode number: on any mount, `find DIR -inum N` finds the name. KIND is the call that took
/// the lock: `flock`, `fcntl` (a process has the lock) or `ofd` (an open file has it: F_OFD_SETLK). `unknown` is the
/// lock of a program that the mount may not look at; it keeps all kinds out. `broken` stands for a mount whose locks on
/// a file were broken, and whose programs still have it open.
///
///     baton lock ls
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Ls {
    #[command(flatten)]
    cluster: Named,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

/// Take the locks on a file away from their holders, by force
///
/// The next programs in the queue get them at once. The mounts whose programs held them can neither write to the file
/// nor lock it (EIO) until all their programs have closed it. Nothing that they wrote before is undone, so the file may
/// be half changed: look at it before you go on.
///
///     baton lock break 4711
#[derive(Args)]
#[command(verbatim_doc_comment, allow_missing_positional = true)]
struct Break {
    #[command(flatten)]
    cluster: Named,
    /// The file's inode number, as `baton lock ls` and `ls -i` show it
    inode: OsString,
    /// Only the locks of the mount with this session, as `baton lock ls` and `baton status` show it
    #[arg(long, value_name = "N")]
    session: Option<u64>,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

impl Lock {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self.what {
            What::Ls(ls) => ls.run(),
            What::Break(order) => order.run(),
        }
    }
}

impl Ls {
    fn run(self) -> Result<(), Failure> {
        let addresses = self.cluster.addresses()?;
        let found = runtime()?.block_on(async {
            let reply = admin(&addresses).await?.locks(LocksRequest { ino: None }).await;
            reply.map(tonic::Response::into_inner).map_err(told)
        })?;
        if self.json {
            let broken = |row: &BrokenRow| json!({ "ino": row.ino, "session": row.session, "mount": row.client });
            let broken: Vec<Value> = found.broken.iter().map(broken).collect();
            say!("{}", json!({ "locks": as_json(&found.locks), "broken": broken, "more": found.more }));
        } else {
            print(&found);
        }
        Ok(())
    }
}

impl Break {
    fn run(self) -> Result<(), Failure> {
        let (addresses, inode) = self.cluster.and(self.inode)?;
        let (ino, session) = (names::number(&inode, "inode number")?, self.session);
        let request = BreakLocksRequest { ino, session };
        let broken = runtime()?.block_on(async {
            let reply = leader(&addresses).await?.break_locks(request).await;
            reply.map(|reply| reply.into_inner().locks).map_err(told)
        })?;
        if self.json {
            say!("{}", json!({ "ino": ino, "broken": as_json(&broken) }));
        } else {
            print_broken(ino, session, &broken);
        }
        Ok(())
    }
}

fn print_broken(ino: u64, session: Option<u64>, broken: &[LockRow]) {
    if broken.is_empty() {
        let whose = session.map_or("nobody holds".into(), |session| format!("session {session} does not hold"));
        return say!("{whose} a lock on inode {ino}: nothing was broken");
    }
    for lock in broken {
        let (mode, bytes) = (mode(lock), bytes(lock));
        let LockRow { pid, client, session, kind, .. } = lock;
        say!("broken: the {mode} lock ({kind}) of process {pid} on {client} (session {session}, bytes {bytes})");
    }
    let mounts: BTreeMap<u64, &str> = broken.iter().map(|lock| (lock.session, lock.client.as_str())).collect();
    for client in mounts.values() {
        say!("{client} cannot write to inode {ino} until its programs have closed it");
    }
}

fn as_json(locks: &[LockRow]) -> Vec<Value> {
    let row = |lock: &LockRow| {
        json!({
            "ino": lock.ino, "session": lock.session, "mount": lock.client, "pid": lock.pid, "kind": lock.kind,
            "start": lock.start, "end": lock.end, "exclusive": lock.exclusive, "waiting": lock.waiting,
        })
    };
    locks.iter().map(row).collect()
}

fn print(found: &LocksReply) {
    if found.locks.is_empty() && found.broken.is_empty() {
        return say!("no locks");
    }
    say!(
        "{:>10}  {:<8} {:<8} {:<9} {:<20} {:>8} {:>9}  MOUNT",
        "INODE",
        "STATE",
        "KIND",
        "MODE",
        "BYTES",
        "PID",
        "SESSION"
    );
    for lock in &found.locks {
        let state = if lock.waiting { "waits" } else { "held" };
        let LockRow { ino, kind, pid, session, client, .. } = lock;
        let (mode, bytes) = (mode(lock), bytes(lock));
        say!("{ino:>10}  {state:<8} {kind:<8} {mode:<9} {bytes:<20} {pid:>8} {session:>9}  {client}");
    }
    for BrokenRow { ino, session, client } in &found.broken {
        say!("{ino:>10}  {:<8} {:<8} {:<9} {:<20} {:>8} {session:>9}  {client}", "broken", "", "", "", "");
    }
    if found.more {
        say!("... and more");
    }
}

fn mode(lock: &LockRow) -> &'static str {
    if lock.exclusive { "exclusive" } else { "shared" }
}

fn bytes(lock: &LockRow) -> String {
    match (lock.start, lock.end) {
        // Only a mount's own locks lie beyond the end of all files.
        (start, _) if start > i64::MAX as u64 => "database".into(),
        (0, end) if end >= i64::MAX as u64 => "all".into(),
        (start, end) if end >= i64::MAX as u64 => format!("{start}.."),
        (start, end) => format!("{start}..{end}"),
    }
}
