//! Files that only their owner may read.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const BYTES_MAX: u64 = 4096;

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("cannot {what} {path}: {source}")]
    Io { what: &'static str, path: PathBuf, source: io::Error },
    #[error("other users have access to {path}, so it is refused. Type: chmod 600 {path}")]
    Exposed { path: PathBuf },
    #[error("{path} is damaged, or was not made by `{made_by}`. Copy or make it again")]
    Malformed { path: PathBuf, made_by: &'static str },
}

pub(super) fn read<T>(path: &Path, made_by: &'static str, parse: fn(&str) -> Option<T>) -> Result<T, KeyError> {
    let failed = |source| KeyError::Io { what: "read", path: path.into(), source };
    let file = File::open(path).map_err(failed)?;
    // systemd gives a service its credentials by an ACL, whose mask shows as the group's permission to read.
    let is_credential = std::env::var_os("CREDENTIALS_DIRECTORY").is_some_and(|at| path.parent() == Some(at.as_ref()));
    if file.metadata().map_err(failed)?.mode() & if is_credential { 0o037 } else { 0o077 } != 0 {
        return Err(KeyError::Exposed { path: path.into() });
    }
    let mut bytes = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut bytes).map_err(failed)?;
    parse(&String::from_utf8_lossy(&bytes)).ok_or_else(|| KeyError::Malformed { path: path.into(), made_by })
}

/// Writes a file durably and in one step. A file that is replaced keeps its owner.
pub(super) fn write(path: &Path, lines: impl Iterator<Item = String>) -> Result<(), KeyError> {
    let write = || {
        let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
        let folder = path.parent().unwrap_or(&path);
        std::fs::create_dir_all(folder)?;
        let mut file = tempfile::NamedTempFile::new_in(folder)?;
        if let Ok(before) = path.metadata() {
            std::os::unix::fs::fchown(&file, Some(before.uid()), None)?;
        }
        file.write_all(lines.map(|line| line + "\n").collect::<String>().as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(&path)?;
        File::open(folder)?.sync_all()
    };
    write().map_err(|source| KeyError::Io { what: "write", path: path.into(), source })
}
