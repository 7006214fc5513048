pub(crate) mod helper;
mod options;
mod umount;

pub(crate) use options::{DURABLE, parse_durable};

use super::access::accept;
use crate::cluster::{Cluster, cannot, is_ready};
use crate::credentials::{self, Told};
use crate::failure::Failure;
use crate::metrics::Page;
use crate::say::{complain, say};
use crate::{background, guard, names, signals, systemd, web};
use baton_core::mount::Caching;
use baton_fs_mount::fuse::{self, MountOptions, Root, Source};
use baton_fs_mount::tree::{Tree, TreePath};
use baton_fs_mount::{Calls, Client, ClientOptions, GrpcLink, GrpcOptions};
use baton_proto::connection::is_socket;
use baton_proto::keys::Invitation;
use clap::Args;
use options::Options;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

/// Returns the number of threads that take the kernel's requests. Each request wakes the thread that slept longest, so
/// more threads than processors only mean more cold caches (four on two processors cost a seventh of all `mkdir`s).
pub(crate) fn fuse_threads() -> usize {
    std::thread::available_parallelism().map_or(2, |cores| cores.get().clamp(2, 4))
}

/// During a shutdown, a call that has waited for this long makes all calls fail. Its program could not even be killed
/// otherwise, and systemd would wait for minutes.
const STUCK: Duration = Duration::from_secs(10);
/// A mount that is in use at its end stops writing mapped pages if a call has waited for this long.
const STALLED: Duration = Duration::from_secs(2);
/// Signals within this time count as one. A terminal that closes may send several.
const AT_ONCE: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Mount the cluster's tree at a directory
///
/// Any node's address will do. With several addresses, another one is used when a node cannot be reached. Without an
/// address, the mount takes $BATON_CLUSTER, this machine's node, or the cluster that answers on the local network. The
/// command prints `ready` when programs can use the tree. `umount DIR`, Ctrl-C or SIGTERM ends it.
#[derive(Args)]
#[command(override_usage = "baton mount [OPTIONS] [ADDR[,ADDR...][:/FOLDER]] <DIR>")]
pub(crate) struct Mount {
    /// Nodes of the cluster: HOST[:PORT][,HOST[:PORT]...], and after them :/FOLDER to mount only that folder; may be
    /// left out
    #[arg(value_name = "ADDR[,ADDR...]")]
    one: OsString,
    /// An empty directory
    #[arg(value_name = "DIR")]
    other: Option<OsString>,
    /// Mount options, separated by commas: allow_other, nonempty, ro, suid, dev; timeout=SECONDS (30) and hard or soft:
    /// after this time without an answer, a soft mount gives its programs ETIMEDOUT; a hard one (the default) logs that
    /// and waits on; wait=SECONDS (15) for the first answer; noexec; cache=SIZE (384M) of memory for names,
    /// attributes and data; secret=FILE, key=FILE, plaintext; durable=fsync|close|op: only fsync waits for the
    /// disks (the default, as on a local disk), or close too, or every change; parallel_writes:
    /// writers to one file do not wait for each other (a program that maps a file while it writes to it may hang); stay:
    /// keep the first node while it works, for file data too, and do not move to the leader or a nearer node
    #[arg(short = 'o', value_name = "OPTIONS", value_delimiter = ',')]
    options: Vec<String>,
    /// Use this invitation from `baton invite` first. Later mounts find the key that it has admitted
    #[arg(long, value_name = "INVITATION", conflicts_with_all = ["secret", "plaintext"])]
    invitation: Option<Invitation>,
    /// Return when the mount is ready, and leave it running. The mount logs to the system's log (`journalctl -t baton`)
    #[arg(long)]
    background: bool,
    /// Print the line for /etc/fstab, and mount nothing
    #[arg(long, conflicts_with_all = ["background", "log", "metrics", "invitation"])]
    fstab: bool,
    /// Log to this file
    #[arg(long, value_name = "FILE")]
    pub(crate) log: Option<PathBuf>,
    /// Serve metrics for Prometheus at HOST:PORT, under /metrics
    #[arg(long, value_name = "ADDR", default_value = "none")]
    metrics: String,
}

impl Mount {
    pub(crate) fn run(self, keys: Told) -> Result<(), Failure> {
        let Options { mount: options, patience, wait, keys: in_options, cache, durable, moves } =
            Options::parse(&self.options)?;
        let (named, mountpoint) = sorted(self.one, self.other)?;
        if self.background && !background::is_child() {
            background::start(std::env::args_os().skip(1).collect())?.iter().for_each(|line| say!("{line}"));
            return Ok(());
        }
        let source = match named {
            Some(source) => source,
            None => Cluster::default().addresses(&[mountpoint.as_os_str()], wait)?.join(","),
        };
        let Source { addresses, folder } = Source::parse(&source);
        let addresses = names::addresses(&addresses)?;
        if self.fstab {
            let dir = std::path::absolute(&mountpoint).map_err(Failure::io("find the mount point"))?;
            let options: Vec<String> = self.options.into_iter().chain(options::naming(keys)).collect();
            say!("{}", helper::fstab_line(&source, &dir, &options));
            return Ok(());
        }
        let keys = keys.or(in_options);
        match &self.invitation {
            Some(invitation) => accept(invitation, &addresses, &keys.key_file())?,
            None => keys.load()?,
        }
        // From here on no signal ends this process while the kernel has a mount of it.
        let (tell, told) = channel();
        signals::watch(tell.clone(), false)?;
        let options = MountOptions { source, ..options };
        let mountpoint = fuse::prepare(Path::new(&mountpoint), &options)?;
        let client = Client::new(ClientOptions { client: names::client(&mountpoint), patience });
        client.set_caching(Caching { bytes: cache / 3 * 2, guesses: true });
        client.set_durable(durable);
        let grpc = GrpcOptions {
            addresses: addresses.clone(),
            credentials: credentials::mine(),
            cache_bytes: cache as u64 / 3,
            moves,
        };
        let link = GrpcLink::start(&client, grpc).map_err(Failure::io("start the connection's thread"))?;
        let serve_until_end = || {
            serve_metrics(&self.metrics, &client, &mountpoint)?;
            // The kernel gets the mount only after a node has answered. Until then no program can hang on it, and
            // nothing has to be cleaned up.
            let start = Start { addresses: &addresses, began: Instant::now(), wait, signalled: &told };
            while !is_ready(&client, &link)? {
                start.go_on(true)?;
            }
            let read_only = options.read_only || client.rights().read_only;
            let options = MountOptions { root: root(&client, &folder, &start)?, read_only, ..options };
            let calls = Arc::new(Calls(client.clone()));
            let mounted = Arc::new(fuse::mount(calls, &mountpoint, &options, fuse_threads())?);
            // Only the automounter's process group may look at its mount point without waiting for the mount. So this
            // process stays in that group until now.
            if background::is_child() {
                background::detach()?;
            }
            umount::announce(&mountpoint);
            guard::start(&mountpoint)?;
            background::ready()?;
            serve(&mounted, &client, &tell, &told)
        };
        let outcome = serve_until_end();
        let left = leave(&client, &mountpoint, || take_signal(&told));
        link.close();
        outcome.and(left)
    }
}

/// Returns the source, if one is named, and the directory. The two may be typed in either order.
fn sorted(one: OsString, other: Option<OsString>) -> Result<(Option<String>, OsString), Failure> {
    let text = |word: &OsString| word.to_string_lossy().into_owned();
    let is_source = |word| {
        (text(word).contains(':') || is_socket(&text(word)))
            && names::addresses(&Source::parse(&text(word)).addresses).is_ok()
    };
    match &other {
        Some(other) if is_source(other) && !is_source(&one) => Ok((Some(text(other)), one)),
        Some(other) => Ok((Some(text(&one)), other.clone())),
        None if is_source(&one) => Err(Failure::Usage("no directory was named: baton mount ADDR DIR".into())),
        None => Ok((None, one)),
    }
}

/// Finds the folder that is to be mounted.
fn root(client: &Arc<Client>, folder: &str, start: &Start<'_>) -> Result<Root, Failure> {
    // With a slash at its end, a path means only a directory.
    let path = TreePath::parse(format!("{folder}/").as_bytes());
    let path = path.map_err(|bad| Failure::Usage(format!("{folder}: {bad}")))?;
    if path.parts().is_empty() {
        return Ok(Root(client.rights().root));
    }
    let (tell, found) = channel();
    std::thread::scope(|scope| {
        scope.spawn(|| _ = tell.send(Tree::new(client.clone()).look(&path)));
        loop {
            if let Ok(found) = found.recv_timeout(LOOK_EVERY) {
                return Ok(Root(found.map_err(cannot("mount", &path))?.ino));
            }
            start.go_on(client.is_cluster_silent()).inspect_err(|_| client.give_up())?;
        }
    })
}

/// The time before the kernel has the mount.
struct Start<'a> {
    addresses: &'a [String],
    began: Instant,
    wait: Duration,
    signalled: &'a Receiver<bool>,
}

impl Start<'_> {
    /// Fails after a signal, or if the time is over and the cluster is silent.
    fn go_on(&self, is_silent: bool) -> Result<(), Failure> {
        if self.signalled.try_recv().is_ok() {
            return Err(Failure::Failed("interrupted while waiting for the cluster; nothing was mounted".into()));
        }
        if is_silent && self.began.elapsed() >= self.wait {
            let why = format!("nothing answered at {} for {} s", self.addresses.join(", "), self.wait.as_secs());
            return Err(Failure::Unreachable(why));
        }
        Ok(())
    }
}

fn serve_metrics(place: &str, client: &Arc<Client>, mountpoint: &Path) -> Result<(), Failure> {
    let (client, at) = (client.clone(), mountpoint.display().to_string());
    let page = move || {
        let mut page = Page::default();
        let (metrics, stats) = client.metrics();
        page.mount(&at, &metrics, &stats);
        page.text()
    };
    web::serve(Some(place), 0, page, |_| None).map(drop)
}

/// Waits until the mount is gone, because somebody unmounted it or because of a signal.
fn serve(
    mounted: &Arc<fuse::Mounted>,
    client: &Client,
    tell: &Sender<bool>,
    told: &Receiver<bool>,
) -> Result<(), Failure> {
    let (watched, tell) = (mounted.clone(), tell.clone());
    std::thread::spawn(move || {
        let _asked_again_below = watched.join();
        let _gone = tell.send(true);
    });
    loop {
        match told.recv_timeout(Duration::from_secs(2)) {
            Ok(false) => return take_away(mounted, client, || take_signal(told)),
            Ok(true) | Err(RecvTimeoutError::Disconnected) => return Ok(mounted.join()?),
            Err(RecvTimeoutError::Timeout) if client.longest_wait() > STUCK && systemd::is_stopping() => {
                complain!("the machine shuts down, and the cluster does not answer: programs get errors from now on");
                client.give_up();
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
}

/// Returns whether a signal has come that was not taken yet.
fn take_signal(told: &Receiver<bool>) -> bool {
    told.try_iter().any(|is_gone| !is_gone)
}

/// Ends a mount, even if programs have files open there or wait for a cluster that does not answer. Their mapped pages
/// are written first, unless the cluster stalls or another signal comes.
pub(crate) fn take_away(
    mounted: &fuse::Mounted,
    client: &Client,
    take_signal: impl Fn() -> bool,
) -> Result<(), Failure> {
    if let Err(error) = mounted.unmount() {
        let (began, said) = (Instant::now(), Once::new());
        let is_hurried = || {
            let (is_signalled, is_late) = (take_signal(), began.elapsed() > AT_ONCE);
            if is_late {
                said.call_once(|| complain!("writing the pages of mapped files. Ctrl-C or SIGTERM gives them up"));
            }
            is_late && (is_signalled || client.longest_wait() > STALLED)
        };
        // Do this before the mount is detached: after that, `umount -f` could not end it.
        client.write_back_and_give_up(is_hurried);
        complain!("{error}. They get errors from now on");
        mounted.detach()?;
    }
    Ok(())
}

/// Ends the session of a mount that is gone, after its last changes have reached the cluster. Over a slow link, that may
/// take any time. `take_signal` returns whether a signal has come that was not taken yet.
pub(crate) fn leave(client: &Client, mountpoint: &Path, take_signal: impl Fn() -> bool) -> Result<(), Failure> {
    const PATIENCE: Duration = Duration::from_secs(30);
    let mut heard = Instant::now();
    if !client.drain(AT_ONCE) {
        // Only a signal after the warning gives changes up.
        while take_signal() {}
        complain!(
            "waiting for the cluster to confirm the last changes in {}. Ctrl-C, SIGTERM or {} s without an answer gives them up",
            mountpoint.display(),
            PATIENCE.as_secs()
        );
        while !client.drain(LOOK_EVERY) && heard.elapsed() < PATIENCE && !take_signal() {
            if !client.is_cluster_silent() {
                heard = Instant::now();
            }
        }
    }
    let (is_settled, is_silent) = (client.settle(), client.is_cluster_silent());
    client.say_goodbye();
    if is_settled {
        return Ok(());
    }
    let at = mountpoint.display();
    let why = format!("changes in {at} that were not synced may be lost: the cluster did not confirm them");
    let loss = if is_silent { Failure::Unreachable(why) } else { Failure::Failed(why) };
    // The loss is printed now, because the command returns only its first failure.
    loss.tell();
    Err(Failure::Told(loss.code()))
}
