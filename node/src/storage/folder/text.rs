//! Small text files, each with a checksum in its last line. A file is replaced as a whole (written to a new file,
//! synced, renamed), so a crash leaves the old or the new one.

use super::error::FolderError;
use crate::storage::sync_folder;
use baton_proto::checksum::crc32c;
use serde::Serialize;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// The last line of a file: a checksum of everything before.
pub(super) const SUM: &str = "# checksum ";

fn sum_of(text: &str) -> String {
    format!("{:08x}", crc32c(text.as_bytes()))
}

/// Returns the file's text, or `None` if there is no file.
pub(super) fn read(name: &Path) -> Result<Option<String>, FolderError> {
    let damaged = |why: &str| Err(FolderError::Damaged { path: name.to_owned(), why: why.to_owned() });
    match fs::read(name).map(String::from_utf8) {
        Ok(Ok(text)) => match text.split_once(SUM) {
            Some((text, sum)) if sum.trim_end() != sum_of(text) => damaged("its checksum does not fit"),
            _ => Ok(Some(text)),
        },
        Ok(Err(_)) => damaged("it is not text"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FolderError::io("read", name)(error)),
    }
}

/// Replaces a file as a whole.
pub(super) fn write(path: &Path, file: &str, about: &str, content: &impl Serialize) -> Result<(), FolderError> {
    let (name, new) = (path.join(file), path.join(format!("{file}.new")));
    let fields = toml::to_string(content).map_err(|error| FolderError::io("write", &name)(io::Error::other(error)))?;
    let text = format!("# {about}\n{fields}");
    let text = format!("{text}{SUM}{}\n", sum_of(&text));
    let write = || -> io::Result<()> {
        let mut file = File::create(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, &name)?;
        sync_folder(path)
    };
    write().map_err(FolderError::io("write", &name))
}
