//! The cluster's secret.

use super::file::{self, KeyError};
use super::pair::{Pair, random};
use super::text;
use std::path::Path;

const PREFIX: &str = "baton-secret-1-";

/// The contents of a secret's file: the secret, and during a change the next one.
pub struct Secret {
    present: [u8; 32],
    next: Option<[u8; 32]>,
}

impl Secret {
    pub fn random() -> Secret {
        Secret { present: random(), next: None }
    }

    pub fn parse(lines: &str) -> Option<Secret> {
        let all: Vec<_> = lines.split_whitespace().map(|line| text::decode(PREFIX, line)).collect::<Option<_>>()?;
        matches!(all.len(), 1 | 2).then(|| Secret { present: all[0], next: all.get(1).copied() })
    }

    pub fn read(path: &Path) -> Result<Secret, KeyError> {
        file::read(path, "baton secret new", Secret::parse)
    }

    pub fn write(&self, path: &Path) -> Result<(), KeyError> {
        file::write(path, self.all().map(|secret| text::encode(PREFIX, secret)))
    }

    /// Begins a change. Returns `None` if one is under way.
    pub fn with_next(self) -> Option<Secret> {
        self.next.is_none().then(|| Secret { next: Some(random()), ..self })
    }

    /// Ends a change. Returns `None` if none is under way.
    pub fn only_next(self) -> Option<Secret> {
        Some(Secret { present: self.next?, next: None })
    }

    /// Returns the cluster's keys, the newest last.
    pub(crate) fn pairs(&self) -> Vec<Pair> {
        self.all().map(|secret| Pair::derive(secret, "cluster key")).collect()
    }

    fn all(&self) -> impl Iterator<Item = &[u8; 32]> {
        std::iter::once(&self.present).chain(&self.next)
    }
}
