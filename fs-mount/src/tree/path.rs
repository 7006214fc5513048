use baton_core::types::{BadName, Name};
use std::fmt;

/// A path in the tree, as a person types it. Every path begins at the tree's root, with or without a leading slash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TreePath {
    parts: Vec<Part>,
    /// Whether the path means only a directory: it ends with a slash, or is the root.
    is_dir: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    Up,
    Name(Name),
}

impl TreePath {
    pub fn parse(text: &[u8]) -> Result<TreePath, BadName> {
        let parts = text.split(|byte| *byte == b'/').filter(|part| !matches!(*part, b"" | b"."));
        let parts = parts.map(|part| if part == b".." { Ok(Part::Up) } else { Name::new(part).map(Part::Name) });
        let is_dir = text.is_empty() || text.ends_with(b"/") || text.ends_with(b"/.") || text == b".";
        Ok(TreePath { parts: parts.collect::<Result<_, _>>()?, is_dir })
    }

    /// Returns a text from which [`parse`](Self::parse) makes the same path.
    pub fn to_bytes(&self) -> Vec<u8> {
        let parts = self.parts.iter().map(|part| match part {
            Part::Up => &b".."[..],
            Part::Name(name) => name.as_bytes(),
        });
        parts.flat_map(|part| [b"/", part].concat()).chain(self.is_dir().then_some(b'/')).collect()
    }

    pub fn parts(&self) -> &[Part] {
        &self.parts
    }

    pub fn is_dir(&self) -> bool {
        self.is_dir || self.parts.is_empty()
    }

    /// Returns the path of a name in this directory.
    pub fn join(&self, name: &Name) -> TreePath {
        let mut parts = self.parts.clone();
        parts.push(Part::Name(name.clone()));
        TreePath { parts, is_dir: false }
    }

    /// Returns the path that a person in this directory means by `typed`.
    pub fn then(&self, typed: &[u8]) -> Result<TreePath, BadName> {
        let mut path = TreePath::parse(typed)?;
        if !typed.starts_with(b"/") {
            path.parts.splice(0..0, self.parts.iter().cloned());
        }
        Ok(path)
    }

    /// Returns the directory and the name in it; `None` for the root and for paths that end with `..`.
    pub fn split(&self) -> Option<(TreePath, &Name)> {
        match self.parts.split_last() {
            Some((Part::Name(name), before)) => Some((TreePath { parts: before.to_vec(), is_dir: true }, name)),
            _ => None,
        }
    }

    /// Returns the path without `..`, as a person reads it. Symbolic links are not looked at.
    pub fn plain(&self) -> TreePath {
        let mut parts: Vec<Part> = Vec::new();
        for part in &self.parts {
            match part {
                Part::Up => drop(parts.pop()),
                name => parts.push(name.clone()),
            }
        }
        TreePath { parts, is_dir: self.is_dir }
    }
}

impl fmt::Display for TreePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.parts.is_empty() {
            return f.write_str("/");
        }
        self.parts.iter().try_for_each(|part| match part {
            Part::Up => f.write_str("/.."),
            Part::Name(name) => write!(f, "/{name}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> TreePath {
        TreePath::parse(text.as_bytes()).unwrap()
    }

    #[test]
    fn a_path_begins_at_the_root_however_it_is_typed() {
        for text in ["a/b", "/a/b", "//a/./b", "./a//b"] {
            assert_eq!(path(text).to_string(), "/a/b");
            assert!(!path(text).is_dir());
        }
        assert!(path("/a/").is_dir() && path("").is_dir() && path("/").is_dir() && path(".").is_dir());
        assert_eq!(TreePath::parse(&[b'x'; 256]), Err(BadName::TooLong));
    }

    #[test]
    fn a_relative_path_begins_in_the_directory_where_it_is_typed() {
        let at = path("/a/b");
        assert_eq!(at.then(b"c").unwrap().to_string(), "/a/b/c");
        assert_eq!(at.then(b"/c").unwrap().to_string(), "/c");
        assert_eq!(at.then(b"../c").unwrap().plain().to_string(), "/a/c");
        assert_eq!(at.then(b"../../../c").unwrap().plain().to_string(), "/c");
    }

    #[test]
    fn a_path_is_split_at_its_last_name() {
        let whole = path("/a/b");
        let (dir, name) = whole.split().unwrap();
        assert_eq!((dir.to_string(), name.to_string()), ("/a".into(), "b".into()));
        assert_eq!(dir.join(name).to_string(), "/a/b");
        assert!(path("/").split().is_none() && path("a/..").split().is_none());
    }
}
