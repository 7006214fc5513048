//! Keeps a local folder and one in the tree in step.
//!
//! ```text
//!   kernel (notify) --+                                                        +--> here: renames, links, whole files
//!                     +--> what is to be looked at --> plan (pure) --> steps --+
//!   cluster (watch) --+         journal: what was in step last                 +--> there: the same over a client
//! ```
//!
//! No step loses anything if somebody changes the same thing at that moment ([`location`]). After such a change, and
//! after every failure, both sides are looked at again and the steps are planned anew.

mod aside;
mod engine;
mod hands;
mod heard;
mod here;
mod hidden;
mod inode;
mod journal;
mod late;
mod location;
mod marks;
mod missing;
mod news;
mod pass;
mod place;
mod plan;
mod report;
mod rules;
mod share;
#[cfg(test)]
mod tests;
mod there;

use crate::cluster::{Cluster, Connected, cannot};
use crate::commands::watch::{bytes, must_be_real};
use crate::failure::Failure;
use crate::names;
use crate::say::say;
use crate::{commands, credentials, interrupt};
use baton_core::types::{Ino, Kind, SessionId};
use baton_fs_mount::end_session;
use baton_fs_mount::tree::TreePath;
use baton_proto::checksum::crc32c;
use baton_proto::v1::StatusRequest;
use clap::Args;
use engine::{Engine, Options};
use hands::Hands;
use heard::Heard;
use here::Here;
use journal::{Journal, Whose};
use news::News;
use plan::{Side, Way};
use report::Printed;
use rules::Rules;
pub(crate) use share::share;
use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::channel;
use there::There;

/// Keep a local folder and a folder of the tree in step, both ways, until it is ended
///
///     baton sync ~/notes /notes
///     baton sync /srv/inbox /inbox --up --exclude '*.tmp'
///
/// Each change on one side is on the other within a second: files and folders that are added, changed,
/// renamed or removed. Changes that were made while this did not run follow at the next start. A file
/// appears whole or not at all. If both sides changed a file, the newer one keeps the name, and the
/// other one lies beside it, with its machine and date in the name.
///
/// A file `.batonignore` in the folder says what is left out, in the words of .gitignore.
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SyncCommand {
    /// The local folder
    local: PathBuf,
    /// The folder in the tree, which is made if it is not there
    path: OsString,
    /// Only send: the local folder stays as it is
    #[arg(long, conflicts_with = "down")]
    up: bool,
    /// Only fetch: the folder in the tree stays as it is
    #[arg(long)]
    down: bool,
    /// End when both are in step
    #[arg(long)]
    once: bool,
    /// Only say what would be done
    #[arg(long)]
    dry_run: bool,
    /// Leave this out, as a line of .gitignore would
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,
    /// Remember in this file what was in step [default: below the user's data folder]
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Print JSON, for programs: one object a line
    #[arg(long)]
    json: bool,
    /// Whether a node runs this by itself. Then nobody looks at each step.
    #[arg(skip)]
    is_share: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl SyncCommand {
    fn way(&self) -> Way {
        match (self.up, self.down) {
            (true, _) => Way::Up,
            (_, true) => Way::Down,
            _ => Way::Both,
        }
    }

    /// Whether the command goes on when both sides are in step. Otherwise the local folder is not watched: the kernel
    /// would need as long to set up the watch as a look at the whole folder takes.
    fn runs_on(&self) -> bool {
        !self.once && !self.dry_run
    }

    pub(crate) fn run(&self) -> Result<(), Failure> {
        let _cleanly = interrupt::cleanly()?;
        self.keep()
    }

    fn keep(&self) -> Result<(), Failure> {
        let local = self.local.display().to_string();
        let root = self.local.canonicalize().map_err(Failure::io(format!("open {local}")))?;
        let about = fs::metadata(&root).map_err(Failure::io(format!("open {local}")))?;
        if !about.is_dir() {
            return Err(Failure::Usage(format!("{local} is not a folder")));
        }
        let typed: &[&OsStr] = if self.is_share { &[] } else { &[&self.path] };
        let mut connected = self.cluster.connect(typed)?;
        if self.is_share {
            connected.forget_mounts();
        }
        let path = connected.path(&self.path)?;
        must_be_real(&connected, &path)?;
        let path = path.plain();
        let dir = self.folder(&connected, &path)?;
        let (tell, heard) = channel();
        // Both sides are watched before they are looked at, so no change in between is missed.
        let hearing = if self.runs_on() { Some(heard::hear_here(&root, tell.clone())?) } else { None };
        let there = bytes(&path);
        heard::hear_there(connected.addresses.clone(), there.clone(), connected.name.clone(), tell)?;
        let id = inode::identity(&about);
        let whose = Whose { cluster: cluster_of(&connected)?, here: (root.clone(), id), there: (there, dir.0) };
        let (journal, past) = Journal::open(&self.state_file(&whose)?, &whose)?;
        if let Some((session, nonce)) = past.begun.session {
            let me = credentials::mine();
            let ended = end_session(&connected.addresses, &me, (SessionId(session), nonce));
            commands::runtime()?.block_on(ended).map_err(Failure::Unreachable)?;
        }
        let rules = Rules::read(&root, &self.exclude)?;
        let options = Options { rules, way: self.way(), is_dry: self.dry_run, ids: (id, dir.0) };
        let journal = Arc::new(journal);
        let hands = Hands { here: Here::new(root, journal.clone()), there: There::new(connected, path, dir), journal };
        let mut engine = Engine::new(hands, past.last, options, Box::new(Printed::new(self.json, self.is_share)));
        let outcome = self.keep_in_step(&mut engine, News { heard, hearing, excluded: &self.exclude });
        news::keep_late(&mut engine, true)?;
        outcome
    }

    /// Returns the folder in the tree. If it is missing, it is made, unless the tree has to stay as it is.
    fn folder(&self, at: &Connected, path: &TreePath) -> Result<Ino, Failure> {
        let found = at.tree.look(path);
        let found = match found {
            Err(why) if why.is(baton_core::types::Errno::ENOENT) && !self.down && !self.dry_run => {
                at.tree.make_dirs(path, commands::files::new_mode(0o777)).map_err(cannot("make the folder", path))?
            }
            found => found.map_err(cannot("open", path))?,
        };
        if found.kind != Kind::Directory {
            return Err(Failure::Usage(format!("{path} is not a folder")));
        }
        Ok(found.ino)
    }

    fn state_file(&self, whose: &Whose) -> Result<PathBuf, Failure> {
        if let Some(file) = &self.state {
            return Ok(file.clone());
        }
        let no_home =
            || Failure::Usage("there is no home folder: say with --state where to remember what was in step".into());
        let of = [whose.here.0.as_os_str().as_bytes(), b"\0", &whose.there.0, &whose.cluster.to_le_bytes()].concat();
        Ok(names::data_folder().ok_or_else(no_home)?.join("sync").join(format!("{:08x}", crc32c(&of))))
    }

    fn keep_in_step(&self, engine: &mut Engine<Hands>, mut news: News<'_>) -> Result<(), Failure> {
        // The first message from the cluster says that all later changes will be reported.
        let mut everything = HashSet::new();
        while !everything.contains(&Side::There) {
            match news.heard.recv() {
                Ok(Heard::Everything(side)) => _ = everything.insert(side),
                Ok(Heard::Over(failure)) => return Err(failure),
                Ok(_) => {}
                Err(_) => return Err(Failure::Failed("the cluster has stopped reporting changes".into())),
            }
        }
        engine.start()?;
        let interrupted = if self.runs_on() { Ok(()) } else { Err(Failure::Interrupted) };
        let mut is_first = true;
        loop {
            let all = engine.work()?;
            engine.sides.journal.forget_files_outside(&engine.states);
            if interrupt::came() {
                return interrupted;
            }
            if !self.runs_on() {
                if news::keep_late(engine, true)? {
                    continue;
                }
                let has_unread = engine.report.had_trouble() && engine.has_looks_left();
                if all && !has_unread || self.dry_run {
                    return engine.finish();
                }
                if engine.report.had_trouble() {
                    return Err(Failure::Told(1));
                }
            }
            if is_first && all && !self.json {
                is_first = false;
                match self.is_share {
                    true => say!("{} is in step with {}", self.local.display(), self.path.display()),
                    false => say!("in step; Ctrl-C ends it"),
                }
            }
            while !news.take_in(engine)? && !engine.is_due() {
                if interrupt::came() {
                    return interrupted;
                }
            }
            if !self.runs_on() {
                engine.look_at_all(Side::Here)?;
            }
        }
    }
}

fn cluster_of(at: &Connected) -> Result<u64, Failure> {
    commands::runtime()?.block_on(async {
        let status = commands::admin(&at.addresses).await?.status(StatusRequest {}).await.map_err(commands::told)?;
        Ok(status.into_inner().cluster.unwrap_or_default())
    })
}
