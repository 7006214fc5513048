//! Shows the changes that anybody makes in the tree. Each line is printed as soon as its change is committed, and has
//! the change's position in the log. Another run can go on after that position.

mod hook;
mod line;
mod parts;

use super::{leader, runtime};
use crate::cluster::{Cluster, Connected, cannot};
use crate::credentials;
use crate::failure::Failure;
use crate::say::complain;
use baton_core::meta::changes::{Change, Position};
use baton_core::types::{Errno, Kind};
use baton_fs_mount::tree::{Part, TreePath};
use baton_fs_mount::{NotWatched, Watch as Stream};
use baton_proto::v1::{NodeStatus, StatusRequest};
use clap::Args;
use hook::Hook;
use serde_json::json;
use std::ffi::OsString;
use std::io::{self, ErrorKind, Write};

/// Show what anybody changes, on any machine, as it happens
///
///     baton watch /projects
///     baton watch /inbox --exec 'echo "$BATON_CHANGE $BATON_PATH"'
///
/// Each line begins with the change's position in the cluster's log: 4711.2 is the second change
/// of entry 4711. With --after, another run goes on from there. The nodes keep only the last
/// changes: a watcher that comes back too late gets exit code 6.
///
/// A folder is watched by its path: when it is renamed, that is the last line. A file with several
/// names is shown under the newest of them, whatever folder is watched.
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Watch {
    /// Only what happens at this path and below [default: everything]
    path: Option<OsString>,
    /// Begin after this position, and not now
    #[arg(long, value_name = "POSITION")]
    after: Option<Position>,
    /// Run this command for each change instead of printing it, one after the other. It finds the change in
    /// BATON_CHANGE, BATON_PATH, BATON_TO (of a rename), BATON_KIND, BATON_BY and BATON_AT (the position). Several
    /// writes to one file in a row count as one
    #[arg(long, value_name = "COMMAND")]
    exec: Option<OsString>,
    /// Also show the parts in which other baton commands send files, under names like .baton-….part
    #[arg(long)]
    all: bool,
    /// Print JSON, for programs: one object a line; the first says where watching began
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl Watch {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let typed = self.path.as_deref();
        let at = self.cluster.connect(&typed.into_iter().collect::<Vec<_>>())?;
        let path = typed.map_or_else(|| Ok(TreePath::default()), |typed| at.path(typed))?;
        if let Some(missing) = must_be_real(&at, &path)? {
            complain!("{missing} does not exist yet");
        }
        let path = path.plain();
        if let Some(after) = self.after {
            runtime()?.block_on(must_be_in_the_log(after, &at.addresses))?;
        }
        let stream = Stream::new(at.addresses.clone(), credentials::mine(), &bytes(&path), self.after);
        drop(at);
        runtime()?.block_on(self.follow(stream, &path))
    }

    async fn follow(&self, mut stream: Stream, path: &TreePath) -> Result<(), Failure> {
        let hook = self.exec.as_ref().map(|command| Hook::new(command));
        let mut has_begun = false;
        loop {
            let batch = stream.next().await.map_err(failure)?;
            if !has_begun {
                has_begun = true;
                // With `--after`, the first answer may already be far past that position.
                let from = self.after.unwrap_or(batch.up_to);
                complain!("watching {path} from {from} on");
                if self.json && !print(&format!("{}\n", json!({ "at": from.to_string(), "change": "begin" })))? {
                    return Ok(());
                }
            }
            let changes = self.shown(batch.changes);
            match &hook {
                Some(hook) => hook.run_for(changes).await?,
                None if !print(&self.lines(&changes))? => return Ok(()),
                None => {}
            }
        }
    }

    fn shown(&self, changes: Vec<Change>) -> Vec<Change> {
        if self.all {
            return changes;
        }
        let whole = |Change { event, at, when, by }| Some(Change { event: parts::as_whole(event)?, at, when, by });
        changes.into_iter().filter_map(whole).collect()
    }

    fn lines(&self, changes: &[Change]) -> String {
        let line = |change| if self.json { line::as_json(change).to_string() } else { line::for_people(change) };
        changes.iter().map(|change| line(change) + "\n").collect()
    }
}

/// Prints lines. Returns whether anybody still reads.
fn print(lines: &str) -> Result<bool, Failure> {
    let mut out = io::stdout().lock();
    match out.write_all(lines.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::io("write to standard output")(error)),
    }
}

/// Fails if a position lies after the end of the log. The leader has just opened this command's session, so it has
/// applied all earlier entries. If the leader cannot be asked, the stream finds out later.
async fn must_be_in_the_log(after: Position, addresses: &[String]) -> Result<(), Failure> {
    let Ok(mut leader) = leader(addresses).await else { return Ok(()) };
    let Ok(status) = leader.status(StatusRequest {}).await.map(tonic::Response::into_inner) else { return Ok(()) };
    match status.nodes.iter().find(|node| node.id == status.node && status.leader == Some(node.id)) {
        Some(NodeStatus { applied, .. }) if after.entry > *applied => Err(Failure::Usage(format!(
            "there is no position {after} yet: the log ends at entry {applied}. Is it another cluster's?"
        ))),
        _ => Ok(()),
    }
}

/// Fails if the path leads through a symbolic link, because changes are reported under paths without links. Returns the
/// first folder on the way that does not exist yet.
pub(crate) fn must_be_real(at: &Connected, path: &TreePath) -> Result<Option<TreePath>, Failure> {
    let mut above = TreePath::default();
    for part in path.parts() {
        let Part::Name(name) = part else {
            above = above.split().map(|(folder, _)| folder).unwrap_or_default();
            continue;
        };
        above = above.join(name);
        match at.tree.look_at_link(&above) {
            Ok(found) if found.kind == Kind::Symlink => {
                return Err(Failure::Usage(format!("{above} is a symbolic link: name the folder that it leads to")));
            }
            Ok(_) => {}
            Err(why) if why.is(Errno::ENOENT) => return Ok(Some(above)),
            Err(why) => return Err(cannot("look at", &above)(why)),
        }
    }
    Ok(None)
}

/// Returns a path in the form that the nodes use.
pub(crate) fn bytes(path: &TreePath) -> Vec<u8> {
    let names = path.parts().iter().filter_map(|part| if let Part::Name(name) = part { Some(name) } else { None });
    let bytes: Vec<u8> = names.flat_map(|name| [b"/", name.as_bytes()].concat()).collect();
    if bytes.is_empty() { b"/".to_vec() } else { bytes }
}

fn failure(why: NotWatched) -> Failure {
    match why {
        NotWatched::Missed(why) => Failure::Missed(why),
        NotWatched::Refused(why) => Failure::Refused(why),
        NotWatched::Ahead(why) => Failure::Usage(why),
        NotWatched::Unreachable(why) => Failure::Unreachable(why),
    }
}
