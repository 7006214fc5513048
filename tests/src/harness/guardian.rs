//! Cleans up after a test process, however that ended.
//!
//! The guardian waits for the end of its standard input, which only the test process holds. The guardian leads a
//! process group of its own, in which the harness puts everything that it starts. So nothing is ever looked for by its
//! name.

use std::cell::RefCell;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// The guardian's script. `$1` is the folder that has everything. SIGTERM is for the other processes of the group; the
/// last line ends the guardian too.
const SCRIPT: &str = r#"
trap '' TERM INT
cat > /dev/null
kill -TERM 0
unmount() {
    cut -d' ' -f2 /proc/self/mounts | grep "^$1/" | while read -r at; do
        umount -l "$at" 2> /dev/null || fusermount3 -uz "$at"
    done
}
unmount "$1"
sleep 0.5
unmount "$1"
[ -n "$2" ] || rm -rf --one-file-system "$1"
kill -KILL 0
"#;

struct Guardian {
    root: PathBuf,
    shell: Child,
}

fn guardian() -> &'static Guardian {
    static GUARDIAN: OnceLock<Guardian> = OnceLock::new();
    GUARDIAN.get_or_init(|| {
        // Others may look inside: the suites act as several users.
        let mode = std::fs::Permissions::from_mode(0o755);
        let root = tempfile::Builder::new().prefix("baton-e2e-").permissions(mode).tempdir();
        let root = root.expect("a folder for the test").keep();
        let keep = if keeps() { "keep" } else { "" };
        let shell = Command::new("sh")
            .args(["-c", SCRIPT, "guardian", root.to_str().expect("a name in UTF-8"), keep])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()
            .expect("sh starts");
        show_logs_when_a_test_fails();
        Guardian { root, shell }
    })
}

/// Returns the folder below which everything lies that this test process makes. `BATON_KEEP=1` keeps it.
pub fn root() -> &'static Path {
    &guardian().root
}

/// Whether the test's files stay after its end.
pub(super) fn keeps() -> bool {
    std::env::var_os("BATON_KEEP").is_some()
}

/// Returns the process group that ends with the test process.
pub(super) fn group() -> i32 {
    guardian().shell.id() as i32
}

/// Makes a new empty folder, with a name that says what it is for.
pub fn folder(what: &str) -> PathBuf {
    let folder = unused(what);
    std::fs::create_dir_all(&folder).expect("a folder in the test's own");
    folder
}

/// Returns a path that nothing has yet.
pub(super) fn unused(what: &str) -> PathBuf {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    root().join(format!("{what}-{}", NEXT.fetch_add(1, Ordering::Relaxed)))
}

thread_local! {
    /// The logs of the processes that this test started.
    static LOGS: RefCell<Vec<PathBuf>> = const { RefCell::new(Vec::new()) };
}

/// The lines of each log that a test shows when it fails.
const SHOWN: usize = 25;

/// Returns a file for a process's output, which is shown when the test that runs on this thread fails.
pub(super) fn log(name: &str) -> PathBuf {
    let log = unused(name).with_extension("log");
    LOGS.with_borrow_mut(|logs| logs.push(log.clone()));
    log
}

fn show_logs_when_a_test_fails() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        before(panic);
        for log in LOGS.take() {
            let said = std::fs::read(&log).unwrap_or_default();
            let said = String::from_utf8_lossy(&said);
            let lines: Vec<&str> = said.lines().collect();
            let end = lines[lines.len().saturating_sub(SHOWN)..].join("\n");
            eprintln!("--- {}\n{end}", log.file_name().unwrap_or_default().display());
        }
    }));
}
