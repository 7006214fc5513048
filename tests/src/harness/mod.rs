//! Real processes and real mounts for the end-to-end tests: how they start, and how they end.
//!
//! Every process that a test starts is ended by its own id, and everything that it wrote lies below one folder of the
//! test process ([`root`]). Each guard cleans up when it is dropped, also when a test panics. Some things cannot be
//! dropped: a cluster that the tests of one file share, or everything that is there when the test process itself is
//! killed. These are left to the [`guardian`], a shell that notices the end of the test process and then unmounts,
//! kills and removes.

mod apart;
mod api;
mod client;
mod cluster;
mod delay;
mod dice;
mod false_clock;
pub mod flood;
mod guardian;
mod hanging_disk;
mod late;
pub mod load;
mod memfs;
mod mount;
mod narrow;
mod net;
mod place;
mod process;
mod progress;
mod secret;
mod shaken;
mod shell;
mod small_disk;
mod thin_disk;

pub use apart::{go_first, heavy_turn, ran_alone};
pub use api::Api;
pub use client::{Admin, RawBytes, raw_call};
pub use cluster::{Cluster, NodeState, free_address};
pub use delay::Delay;
pub use dice::{Dice, random};
pub use false_clock::FalseClock;
pub use guardian::{folder, root};
pub use hanging_disk::{HangingDisk, Held};
pub use late::without_late_replicas;
pub use memfs::Memfs;
pub use mount::{Mount, Up, need_fuse, sum_without};
pub use narrow::Narrow;
pub use net::Net;
pub use place::Place;
pub use process::Process;
pub use secret::{operator, secret, secret_of};
pub use shaken::Shaken;
pub use shell::{Outcome, sh, sh_within, try_sh, with_baton};
pub use small_disk::SmallDisk;
pub use thin_disk::ThinDisk;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// Asks again until there is an answer. Panics if that takes too long, and says what was waited for.
pub fn eventually<T>(what: &str, within: Duration, mut ask: impl FnMut() -> Option<T>) -> T {
    eventually_ok(within, || ask().ok_or(what))
}

/// Does the same for a question that returns an error for as long as there is no answer. The panic shows the last
/// error, which tells more than what was waited for.
pub fn eventually_ok<T, E: Display>(within: Duration, ask: impl FnMut() -> Result<T, E>) -> T {
    poll(within, Duration::from_millis(500), ask)
}

/// Does the same as [`eventually`] for a state that soon passes.
pub fn catch<T>(what: &str, within: Duration, mut ask: impl FnMut() -> Option<T>) -> T {
    poll(within, Duration::from_millis(5), || ask().ok_or(what))
}

/// Asks less often as time goes by, because most questions cost a connection or a process.
fn poll<T, E: Display>(within: Duration, longest_pause: Duration, mut ask: impl FnMut() -> Result<T, E>) -> T {
    let started = Instant::now();
    loop {
        match ask() {
            Ok(answer) => return answer,
            Err(found) => assert!(started.elapsed() < within, "{found}: not within {} s", within.as_secs()),
        }
        let pause = longest_pause.min(Duration::from_millis(20) + started.elapsed() / 8);
        std::thread::sleep(pause.min(within.saturating_sub(started.elapsed())));
    }
}

/// Chooses the size of a test: the small one by default, and the full one with `BATON_FULL=1`.
pub fn sized<T>(small: T, full: T) -> T {
    if number_from_env("BATON_FULL", 0) == 0 { small } else { full }
}

/// Returns a number from the environment, for runs by hand that are longer than those of every day.
pub fn number_from_env(name: &str, default: u64) -> u64 {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name}={text}: expected a number")),
        Err(_) => default,
    }
}

/// Says that something is not tested here, and why. If `CI` is set, everything has to be tested, and this is a failure.
pub fn skip(why: &str) {
    assert!(std::env::var_os("CI").is_none(), "{why}, and CI skips nothing");
    eprintln!("SKIPPED: {why}");
}

/// Returns the folder of PostgreSQL's own programs: Debian keeps the server's out of `PATH`.
pub fn postgresql() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let of_debian =
        versions.map(|version| version.path().join("bin")).find(|programs| programs.join("initdb").is_file());
    of_debian.or_else(|| program("initdb")?.parent().map(Path::to_owned))
}

/// Returns the path of a program, or `None` with the reason printed.
pub fn program(name: &str) -> Option<PathBuf> {
    let found = std::env::var_os("PATH").and_then(|path| {
        std::env::split_paths(&path).map(|folder| folder.join(name)).find(|program| program.is_file())
    });
    if found.is_none() {
        skip(&format!("{name} is not installed"));
    }
    found
}

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Returns the `baton` command as a test calls it.
pub fn baton() -> Command {
    secret::with_secret(Command::new(under_test()))
}

/// Puts the `baton` program at a path where other users can reach it.
pub fn copy_program(to: &Path) {
    // A file that this process has written may still be open in a child, and could not be executed then.
    sh(Path::new("."), &format!("ln -L '{0}' '{1}' || cp '{0}' '{1}'", under_test().display(), to.display()));
}

/// Returns the same command in the network namespace of another process.
fn baton_in(holder: Option<u32>) -> Command {
    let Some(holder) = holder else { return baton() };
    let mut command = secret::with_secret(net::into(holder));
    command.arg(under_test());
    command
}

fn under_test() -> PathBuf {
    std::env::var_os("BATON_UNDER_TEST").map_or_else(|| beside_the_test("baton-under-test"), PathBuf::from)
}

/// Returns the path of a program of the same build. Cargo puts programs into the profile's folder, and tests somewhere below it.
pub(crate) fn beside_the_test(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("a test knows where it is");
    let program = test.ancestors().skip(1).map(|folder| folder.join(name)).find(|program| program.is_file());
    program.unwrap_or_else(|| {
        panic!("no folder above {} has {name}: build it with cargo build -p baton-tests --bins", test.display())
    })
}
