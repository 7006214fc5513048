//! The options that say what an invited machine may do.

use crate::cluster::{Cluster, cannot};
use crate::commands::mebibytes;
use crate::failure::Failure;
use baton_core::types::{Errno, Ino, Kind, Owner, Rights, Squash};
use baton_fs_mount::tree::{Part, Tree, TreePath};
use baton_proto::{MEBIBYTES_MIN, QUOTA_MAX};
use clap::Args;
use jiff::{Span, ZonedDateTime};
use std::ffi::{OsStr, OsString};

#[derive(Args)]
pub(super) struct RightsOptions {
    /// Let the machine change nothing
    #[arg(long)]
    read_only: bool,
    /// Let the machine write, as it may at first
    #[arg(long, conflicts_with = "read_only")]
    read_write: bool,
    /// Show the machine only this folder, as its root
    #[arg(long, value_name = "FOLDER")]
    path: Option<OsString>,
    /// Treat the machine's root as `nobody`. The machine can still act as any other user
    #[arg(long, group = "squash")]
    no_root: bool,
    /// Treat everybody on the machine as this user
    #[arg(long, group = "squash", value_name = "UID:GID", value_parser = user)]
    as_user: Option<Owner>,
    /// Let the machine act as any user, as it may at first
    #[arg(long, group = "squash")]
    any_user: bool,
    /// End the access after this time: 90m, 12h, 30d
    #[arg(long = "for", value_name = "TIME", value_parser = seconds)]
    lasts: Option<u32>,
    /// Let the access have no end, as at first
    #[arg(long, conflicts_with = "lasts")]
    forever: bool,
    /// The most mounts and commands at once [at first: 32]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(QUOTA_MAX)))]
    max_sessions: Option<u32>,
    /// The most requests for file data under way at one node, each of 4 MiB at most [at first: 32]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(QUOTA_MAX)))]
    max_requests: Option<u32>,
    /// The most memory that one node uses for the machine's file data and unread answers: 16M, 2G [at first: 256M]
    #[arg(long, value_name = "SIZE", value_parser = quota_of_bytes)]
    max_bytes: Option<u32>,
}

impl RightsOptions {
    pub(super) fn paths(&self) -> Vec<&OsStr> {
        self.path.as_deref().into_iter().collect()
    }

    /// Returns these rights, with the changes that the options name.
    pub(super) fn change(&self, mut rights: Rights, addresses: &[String]) -> Result<Rights, Failure> {
        if let Some(typed) = &self.path {
            let at = Cluster::at(addresses.join(",")).connect(&[typed])?;
            rights.root = folder(&at.tree, &at.path(typed)?)?;
        }
        let squash = match self.as_user {
            Some(user) => Squash::All(user),
            None if self.no_root => Squash::Root,
            None if self.any_user => Squash::None,
            None => rights.squash,
        };
        let until = self.lasts.map(|lasts| jiff::Timestamp::now().as_second() + i64::from(lasts));
        Ok(Rights {
            read_only: self.read_only || rights.read_only && !self.read_write,
            root: rights.root,
            squash,
            until: until.or(rights.until).filter(|_| !self.forever),
            sessions: self.max_sessions.unwrap_or(rights.sessions),
            requests: self.max_requests.unwrap_or(rights.requests),
            mebibytes: self.max_bytes.or(rights.mebibytes),
        })
    }
}

/// Finds a folder without following symbolic links. A guest could have made one that leads out of its present folder.
fn folder(tree: &Tree, path: &TreePath) -> Result<Ino, Failure> {
    let indirect =
        || Failure::Usage(format!("--path {path} has a symbolic link or `..` in it: name the folder directly"));
    path.parts().iter().try_fold(Ino::ROOT, |dir, part| {
        let Part::Name(name) = part else { return Err(indirect()) };
        let found = tree.look_in(dir, name).map_err(cannot("share", path))?;
        match found.kind {
            Kind::Directory => Ok(found.ino),
            Kind::Symlink => Err(indirect()),
            _ => Err(cannot("share", path)(Errno::ENOTDIR)),
        }
    })
}

fn quota_of_bytes(text: &str) -> Result<u32, String> {
    let size = mebibytes(text).filter(|size| *size >= MEBIBYTES_MIN);
    size.ok_or_else(|| format!("expected a size such as 512M or 2G, {MEBIBYTES_MIN}M at least"))
}

fn user(text: &str) -> Result<Owner, &'static str> {
    let numbers = |(uid, gid): (&str, &str)| Some(Owner { uid: uid.parse().ok()?, gid: gid.parse().ok()? });
    text.split_once(':').and_then(numbers).ok_or("expected two numbers, as in 1000:1000")
}

pub(super) fn seconds(text: &str) -> Result<u32, &'static str> {
    let lasts = text.parse::<Span>().ok().and_then(|span| span.to_duration(&ZonedDateTime::now()).ok());
    lasts.and_then(|lasts| lasts.as_secs().try_into().ok()).ok_or("expected a time, as in 90s, 10m, 12h or 30d")
}
