//! The rules for paths that are left out: `.batonignore` in the folder, `--exclude`, incomplete files, the
//! cluster's records of jobs, and paths that are too long.

use crate::failure::Failure;
use crate::jobs;
use baton_core::limits::PATH_MAX;
use baton_fs_mount::tree::is_part;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

pub(super) const FILE: &str = ".batonignore";

pub(super) struct Rules(Gitignore);

impl Rules {
    pub(super) fn read(folder: &Path, excluded: &[String]) -> Result<Rules, Failure> {
        let bad = |why: ignore::Error| Failure::Usage(format!("cannot understand a pattern of excluded files: {why}"));
        let mut rules = GitignoreBuilder::new("");
        let file = folder.join(FILE);
        if file.exists()
            && let Some(why) = rules.add(file)
        {
            return Err(bad(why));
        }
        for line in excluded {
            rules.add_line(None, line).map_err(bad)?;
        }
        rules.build().map(Rules).map_err(bad)
    }

    /// Whether a path itself is left out. The folders above it are not checked.
    pub(super) fn skip(&self, path: &[u8], is_folder: bool) -> bool {
        // Every path is kept in memory, which would grow with the square of the depth.
        if path.len() > PATH_MAX {
            tracing::warn!("paths of more than {PATH_MAX} bytes are not kept in step");
            return true;
        }
        let is_of_jobs = path.split(|byte| *byte == b'/').next() == Some(jobs::FOLDER.as_bytes());
        is_part(path) || is_of_jobs || self.0.matched(Path::new(OsStr::from_bytes(path)), is_folder).is_ignore()
    }

    /// Whether a path is left out, or a folder above it.
    pub(super) fn skip_with_folders(&self, path: &[u8], is_folder: bool) -> bool {
        let slashes = path.iter().enumerate().filter(|(_, byte)| **byte == b'/');
        let mut folders = slashes.map(|(at, _)| &path[..at]);
        folders.any(|folder| self.skip(folder, true)) || self.skip(path, is_folder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_those_of_git() {
        let excluded = ["*.tmp", "/build/", "!keep.tmp", "logs/*.gz"].map(String::from);
        let rules = Rules::read(Path::new("/nowhere"), &excluded).unwrap();
        for (path, is_folder, left_out) in [
            ("a.tmp", false, true),
            ("d/a.tmp", false, true),
            ("d/keep.tmp", false, false),
            ("build", true, true),
            ("build", false, false),
            ("d/build", true, false),
            ("build/x/y", false, true),
            ("logs/a.gz", false, true),
            ("a.gz", false, false),
            ("d/.baton-0123.part", false, true),
            (".baton-jobs", true, true),
            (".baton-jobs/123456", false, true),
        ] {
            assert_eq!(rules.skip_with_folders(path.as_bytes(), is_folder), left_out, "{path}");
        }
        assert_eq!([PATH_MAX, PATH_MAX + 1].map(|len| rules.skip(&vec![b'd'; len], true)), [false, true]);
        assert!(Rules::read(Path::new("/nowhere"), &["a{".into()]).is_err());
    }
}
