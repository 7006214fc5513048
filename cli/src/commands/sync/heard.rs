//! Hears of changes on both sides as they happen: here from the kernel, there from the cluster.

use super::plan::Side;
use crate::commands::runtime;
use crate::credentials;
use crate::failure::Failure;
use baton_core::meta::changes::{Change, Event, Path, What};
use baton_fs_mount::fuse::MountWatch;
use baton_fs_mount::tree::is_part;
use baton_fs_mount::{NotWatched, Watch};
use notify::{EventKindMask, RecommendedWatcher, RecursiveMode, Watcher};
use std::path::PathBuf;
use std::sync::mpsc::Sender;

pub(super) enum Heard {
    /// Something happened at these local paths.
    Here(Vec<PathBuf>),
    /// Somebody made this change in the tree.
    There {
        event: Box<Event>,
        by: String,
    },
    /// Some changes were missed: everything on this side may be different.
    Everything(Side),
    Over(Failure),
}

/// The watch of the local folder, which lasts until it is dropped.
pub(super) struct Hearing {
    watcher: RecommendedWatcher,
    /// `notify` does not report that a disk was mounted.
    pub(super) mounts: MountWatch,
}

impl Hearing {
    /// Watches a folder and everything below it. `notify` does that for new folders by itself, but it loses those that
    /// move meanwhile.
    pub(super) fn watch(&mut self, folder: &std::path::Path) -> notify::Result<()> {
        self.watcher.watch(folder, RecursiveMode::Recursive)
    }
}

pub(super) fn not_watched(folder: &std::path::Path, error: &notify::Error) -> String {
    let why = match error.kind {
        notify::ErrorKind::MaxFilesWatch => {
            "there are more folders than the kernel watches: raise fs.inotify.max_user_watches (sysctl)".into()
        }
        _ => error.to_string(),
    };
    format!("cannot watch {}: {why}", folder.display())
}

pub(super) fn hear_here(folder: &std::path::Path, tell: Sender<Heard>) -> Result<Hearing, Failure> {
    let cannot = |error| Failure::Failed(not_watched(folder, &error));
    let hear = move |heard: notify::Result<notify::Event>| {
        let heard = match heard {
            Ok(event) if event.need_rescan() => Heard::Everything(Side::Here),
            Ok(event) => Heard::Here(event.paths),
            Err(_) => Heard::Everything(Side::Here),
        };
        let _ended = tell.send(heard);
    };
    // Through a link, the changes in a folder would be reported under the link's name only.
    let config = notify::Config::default().with_follow_symlinks(false);
    // Reads are no news, and they could overflow the kernel's queue.
    let config = config.with_event_kinds(EventKindMask::CORE);
    let mounts = MountWatch::new().map_err(Failure::io("read the list of mounts"))?;
    let mut hearing = Hearing { watcher: RecommendedWatcher::new(hear, config).map_err(cannot)?, mounts };
    hearing.watch(folder).map_err(cannot)?;
    Ok(hearing)
}

/// Watches a folder in the tree for as long as somebody receives the messages. The first one is [`Heard::Everything`]:
/// all changes after it are reported.
pub(super) fn hear_there(
    addresses: Vec<String>,
    path: Vec<u8>,
    me: String,
    tell: Sender<Heard>,
) -> Result<(), Failure> {
    let runtime = runtime()?;
    let hear = move || {
        runtime.block_on(async {
            let begin = || Watch::new(addresses.clone(), credentials::mine(), &path, None);
            let (mut watch, mut is_anew) = (begin(), true);
            loop {
                let heard = match watch.next().await {
                    Ok(batch) => {
                        let anew = std::mem::take(&mut is_anew).then_some(Heard::Everything(Side::There));
                        let there =
                            |change: Change| Heard::There { event: Box::new(change.event), by: change.by.to_string() };
                        // This process knows its own changes, except those that gave a name to a hidden thing.
                        let is_news = |change: &Change| *change.by != *me || was_hidden(&change.event);
                        let others = batch.changes.into_iter().filter(is_news);
                        anew.into_iter().chain(others.map(there)).collect::<Vec<_>>()
                    }
                    Err(NotWatched::Missed(_)) => {
                        (watch, is_anew) = (begin(), true);
                        continue;
                    }
                    Err(NotWatched::Refused(why)) => {
                        let _ended = tell.send(Heard::Over(Failure::Refused(why)));
                        return;
                    }
                    Err(NotWatched::Ahead(why) | NotWatched::Unreachable(why)) => {
                        let _ended = tell.send(Heard::Over(Failure::Unreachable(why)));
                        return;
                    }
                };
                if heard.into_iter().any(|heard| tell.send(heard).is_err()) {
                    return;
                }
            }
        });
    };
    std::thread::Builder::new().name("baton-watch".into()).spawn(hear).map_err(Failure::io("start a thread"))?;
    Ok(())
}

fn was_hidden(event: &Event) -> bool {
    let is_hidden = |path: &Option<Path>| path.as_deref().is_some_and(is_part);
    event.what == What::Renamed && is_hidden(&event.path) && !is_hidden(&event.to)
}
