//! Finds the credentials of this process. The first of these counts:
//!
//! 1. `--plaintext`, `--secret`, `--key`, or the same in a node's file or in a mount's options;
//! 2. `$BATON_PLAINTEXT=1`, `$BATON_KEY_FILE`, `$BATON_SECRET_FILE`;
//! 3. the secret of `baton up --listen`, if the command's cluster is a socket in the usual data folder;
//! 4. a file `secret` or `key` that this user can read, in `$CREDENTIALS_DIRECTORY`, `~/.config/baton`, `/etc/baton`, or
//!    the usual data folder of `baton up`.

use crate::failure::Failure;
use crate::names;
use baton_proto::connection::Credentials;
use clap::Args;
use std::ffi::OsStr;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

const SYSTEM: &str = "/etc/baton";

static TOLD: OnceLock<Credentials> = OnceLock::new();
static OF_UP: OnceLock<Credentials> = OnceLock::new();
static FOUND: OnceLock<Credentials> = OnceLock::new();

/// Returns the credentials with which this process connects.
pub(crate) fn mine() -> Credentials {
    TOLD.get().or(OF_UP.get()).or(FOUND.get()).cloned().unwrap_or_default()
}

/// Makes these the credentials of this process. Only the first call counts.
pub(crate) fn take(credentials: Credentials) {
    let _first = TOLD.set(credentials);
}

/// Notes the addresses of this process's cluster. If that is the user's `baton up`, its secret comes before the files in
/// the other folders, which may belong to another cluster.
pub(crate) fn choose_for(addresses: &[String]) {
    let is_in = |folder: &PathBuf| addresses.iter().any(|address| Path::new(address).parent() == Some(folder));
    if let Some(folder) = names::data_folder().filter(is_in)
        && let Ok(secret) = Credentials::secret(&folder.join("secret"))
    {
        let _first = OF_UP.set(secret);
    }
}

// The options of every command.
#[derive(Args, Clone, Debug, Default, PartialEq)]
pub(crate) struct Told {
    /// The cluster's secret, for nodes and operators [default: $BATON_SECRET_FILE, or `secret` in ~/.config/baton or
    /// /etc/baton]
    #[arg(long, global = true, value_name = "FILE", help_heading = "Credentials", conflicts_with_all = ["key", "plaintext"])]
    pub(crate) secret: Option<PathBuf>,
    /// The key of an invited machine [default: $BATON_KEY_FILE, or `key` in the same folders]
    #[arg(long, global = true, value_name = "FILE", help_heading = "Credentials", conflicts_with = "plaintext")]
    pub(crate) key: Option<PathBuf>,
    /// Use no TLS: everybody who reaches a node may read and change everything [or BATON_PLAINTEXT=1]
    #[arg(long, global = true, help_heading = "Credentials")]
    pub(crate) plaintext: bool,
}

impl Told {
    /// Returns these options, or the others if these say nothing.
    pub(crate) fn or(self, other: Told) -> Told {
        if self == Told::default() { other } else { self }
    }

    /// Returns these options as the arguments for another process.
    pub(crate) fn arguments(&self) -> Vec<&OsStr> {
        match self {
            Told { plaintext: true, .. } => vec!["--plaintext".as_ref()],
            Told { key: Some(key), .. } => vec!["--key".as_ref(), key.as_ref()],
            Told { secret: Some(secret), .. } => vec!["--secret".as_ref(), secret.as_ref()],
            _ => Vec::new(),
        }
    }

    /// Reads the credentials, and makes them those of this process.
    pub(crate) fn load(self) -> Result<(), Failure> {
        let plaintext = std::env::var_os("BATON_PLAINTEXT").is_some_and(|value| value == "1");
        let told = self.or(Told { secret: variable("BATON_SECRET_FILE"), key: variable("BATON_KEY_FILE"), plaintext });
        let _first = if told == Told::default() { FOUND.set(found().read()?) } else { TOLD.set(told.read()?) };
        Ok(())
    }

    fn read(self) -> Result<Credentials, Failure> {
        Ok(match self {
            Told { plaintext: true, .. } => Credentials::plaintext(),
            Told { key: Some(key), .. } => Credentials::guest(&key)?,
            Told { secret: Some(secret), .. } => Credentials::secret(&secret)?,
            _ => Credentials::default(),
        })
    }

    /// Returns the file that `baton secret` writes.
    pub(crate) fn secret_file(self) -> PathBuf {
        self.secret.or_else(|| variable("BATON_SECRET_FILE")).unwrap_or_else(|| own_folder().join("secret"))
    }

    /// Returns the file for the key that an invitation admits.
    pub(crate) fn key_file(self) -> PathBuf {
        self.key.or_else(|| variable("BATON_KEY_FILE")).unwrap_or_else(|| own_folder().join("key"))
    }
}

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn users_folder() -> Option<PathBuf> {
    Some(variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")))?.join("baton"))
}

fn own_folder() -> PathBuf {
    users_folder().filter(|_| !rustix::process::geteuid().is_root()).unwrap_or_else(|| SYSTEM.into())
}

/// Whether a file can be read and is more than an empty line. The unit passes such a line if there is no secret.
fn has_text(file: &Path) -> bool {
    File::open(file).and_then(|file| file.metadata()).is_ok_and(|file| file.len() > 1)
}

fn found() -> Told {
    let folders = [variable("CREDENTIALS_DIRECTORY"), users_folder(), Some(SYSTEM.into()), names::data_folder()];
    folders.into_iter().flatten().fold(Told::default(), |before, folder| {
        let file = |name| Some(folder.join(name)).filter(|file| has_text(file));
        before.or(Told { secret: file("secret"), ..Told::default() }).or(Told { key: file("key"), ..Told::default() })
    })
}
