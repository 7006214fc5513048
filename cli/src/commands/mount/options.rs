//! The options after `-o`, and in the fourth field of fstab.

use crate::commands::mebibytes;
use crate::credentials::Told;
use crate::failure::Failure;
use baton_core::mount::{Caching, Durable, Patience};
use baton_fs_mount::Moves;
use baton_fs_mount::fuse::MountOptions;
use std::path::PathBuf;
use std::time::Duration;

/// Options that are meant for mount(8) and systemd, or that change nothing: reading never sets a time.
const IGNORED: [&str; 19] = [
    "defaults",
    "_netdev",
    "nofail",
    "auto",
    "noauto",
    "user",
    "nouser",
    "users",
    "owner",
    "group",
    "comment",
    "atime",
    "noatime",
    "nodiratime",
    "relatime",
    "norelatime",
    "lazytime",
    "async",
    "default_permissions",
];
const KNOWN: &str = "allow_other, nonempty, ro, rw, suid, nosuid, dev, nodev, exec, noexec, timeout=SECONDS, hard, soft, wait=SECONDS, \
     cache=SIZE, durable=fsync|close|op, sync, parallel_writes, stay, secret=FILE, key=FILE, plaintext";

/// The default of every mount. The commands about files do not work ahead.
pub(crate) const DURABLE: Durable = Durable::Fsync;

pub(super) struct Options {
    pub(super) mount: MountOptions,
    /// The time for which programs wait.
    pub(super) patience: Patience,
    /// The time for a first answer. After that, the mount is given up.
    pub(super) wait: Duration,
    pub(super) keys: Told,
    /// The bytes of memory for caches: two thirds for names and attributes, and one for file data.
    pub(super) cache: usize,
    pub(super) durable: Durable,
    pub(super) moves: Moves,
}

pub(crate) fn parse_durable(text: &str) -> Result<Durable, &'static str> {
    match text {
        "fsync" => Ok(Durable::Fsync),
        "close" => Ok(Durable::Close),
        "op" => Ok(Durable::Op),
        _ => Err("expected fsync, close or op"),
    }
}

/// Parses the size of the caches, such as `64M` or `2G`.
fn cache_size(text: &str) -> Result<usize, Failure> {
    let size = mebibytes(text).filter(|size| *size >= 16).map(|size| (size as usize) << 20);
    size.ok_or_else(|| Failure::Usage(format!("-o cache={text}: expected a size such as 512M or 2G, 16M at least")))
}

/// Returns the option that names these credentials.
pub(super) fn naming(keys: Told) -> Option<String> {
    let file = |name, file: Option<PathBuf>| Some(format!("{name}={}", std::path::absolute(file?).ok()?.display()));
    file("secret", keys.secret).or(file("key", keys.key)).or(keys.plaintext.then(|| "plaintext".into()))
}

impl Options {
    /// Parses options. Of two that contradict each other, the later one counts.
    pub(super) fn parse(options: &[String]) -> Result<Options, Failure> {
        let (mut mount, mut patience, mut wait) = (MountOptions::default(), Patience::default(), 15);
        let (mut keys, mut cache) = (Told::default(), Caching::default().bytes / 2 * 3);
        let (mut durable, mut moves) = (DURABLE, Moves::AtOnce);
        for option in options.iter().map(|o| o.trim()).filter(|o| !o.is_empty()) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            let seconds = || match value.parse() {
                Ok(seconds @ 1..=86_400u64) => Ok(seconds),
                _ => Err(Failure::Usage(format!("-o {option}: expected {name}=SECONDS, 1 to 86400"))),
            };
            match (name, value) {
                ("allow_other", "") => mount.allow_other = true,
                ("nonempty", "") => mount.nonempty = true,
                ("parallel_writes", "") => mount.parallel_writes = true,
                ("stay", "") => moves = Moves::Never,
                ("ro" | "rw", "") => mount.read_only = name == "ro",
                ("suid" | "nosuid", "") => mount.suid = name == "suid",
                ("dev" | "nodev", "") => mount.dev = name == "dev",
                ("exec" | "noexec", "") => mount.noexec = name == "noexec",
                ("hard" | "soft", "") => patience.soft = name == "soft",
                ("timeout", _) => patience.lasts = seconds()? * 1_000_000,
                ("secret", file) => keys = Told { secret: Some(file.into()), ..Told::default() },
                ("key", file) => keys = Told { key: Some(file.into()), ..Told::default() },
                ("plaintext", "") => keys = Told { plaintext: true, ..Told::default() },
                ("cache", size) => cache = cache_size(size)?,
                ("durable", when) => {
                    durable = parse_durable(when).map_err(|why| Failure::Usage(format!("-o {option}: {why}")))?
                }
                ("sync" | "dirsync", "") => durable = Durable::Op,
                ("wait", _) => wait = seconds()?,
                ("remount", "") => {
                    return Err(Failure::Usage("-o remount is not supported: unmount, and mount again".into()));
                }
                _ if IGNORED.contains(&name) || name.starts_with("x-") || name.starts_with("X-") => {}
                _ => return Err(Failure::Usage(format!("-o {option}: no such option; there are {KNOWN}"))),
            }
        }
        Ok(Options { mount, patience, wait: Duration::from_secs(wait), keys, cache, durable, moves })
    }
}
