//! Splits a line into words, and replaces `*`, `?` and `~` in paths, as a shell does.
//!
//! Quoted wildcards mean themselves. A pattern that matches nothing stays as it is, so the command says "not found".

use crate::cluster::Connected;
use crate::pattern::{Pattern, Sign};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

/// Returns the words of a line, or `None` if a quote has no end.
pub(super) fn split(line: &[u8]) -> Option<Vec<Pattern>> {
    let mut words = Vec::new();
    let (mut word, mut quote): (Option<Pattern>, Option<u8>) = (None, None);
    let mut bytes = line.iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        let sign = match (byte, quote) {
            (b'#', None) if word.is_none() => break,
            (b' ' | b'\t', None) => {
                words.extend(word.take());
                continue;
            }
            (b'\'' | b'"', _) if quote.is_none_or(|open| open == byte) => {
                quote = quote.xor(Some(byte));
                None
            }
            (b'\\', None) => Some(Sign::Byte(bytes.next()?)),
            (b'\\', Some(b'"')) => Some(Sign::Byte(bytes.next_if(|next| b"\"\\$`".contains(next)).unwrap_or(byte))),
            (_, Some(_)) => Some(Sign::Byte(byte)),
            (_, None) => Some(Sign::of(byte)),
        };
        word.get_or_insert_default().0.extend(sign);
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

/// The files that a path means.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Local,
    Tree,
}

impl Side {
    /// Returns the paths that a word stands for, in the order of their names.
    pub(super) fn expand(self, word: &Pattern, at: &Connected) -> Vec<OsString> {
        let word = &self.with_home(word);
        let mut found = if word.has_wildcards() { matching(word, |folder| self.names(folder, at)) } else { Vec::new() };
        found.retain(|path| self.has(OsStr::from_bytes(path), at));
        if found.is_empty() {
            found.push(word.text());
        }
        found.into_iter().map(OsString::from_vec).collect()
    }

    fn with_home(self, word: &Pattern) -> Pattern {
        match (self, &word.0[..], std::env::var_os("HOME")) {
            (Side::Local, [Sign::Byte(b'~'), rest @ ..], Some(home)) if matches!(rest, [] | [Sign::Byte(b'/'), ..]) => {
                Pattern(home.into_vec().into_iter().map(Sign::Byte).chain(rest.iter().copied()).collect())
            }
            _ => word.clone(),
        }
    }

    fn names(self, folder: &OsStr, at: &Connected) -> Option<Vec<Vec<u8>>> {
        Some(match self {
            Side::Local => {
                std::fs::read_dir(folder).ok()?.flatten().map(|entry| entry.file_name().into_vec()).collect()
            }
            Side::Tree => {
                let folder = at.tree.look(&at.path(folder).ok()?).ok()?;
                at.tree.list(folder.ino).ok()?.into_iter().map(|entry| entry.name.as_bytes().to_vec()).collect()
            }
        })
    }

    fn has(self, path: &OsStr, at: &Connected) -> bool {
        match self {
            Side::Local => Path::new(path).symlink_metadata().is_ok(),
            Side::Tree => at.path(path).is_ok_and(|path| at.tree.look_at_link(&path).is_ok()),
        }
    }
}

/// Returns the paths that match a pattern. Names without wildcards are taken without a look.
fn matching(word: &Pattern, names_in: impl Fn(&OsStr) -> Option<Vec<Vec<u8>>>) -> Vec<Vec<u8>> {
    let mut paths = vec![Vec::new()];
    for (depth, part) in word.0.split(|sign| *sign == Sign::Byte(b'/')).enumerate() {
        let part = Pattern(part.to_vec());
        // Hidden names match only after a dot.
        let fits = |name: &Vec<u8>| part.matches(name) && (name[0] != b'.' || part.0[0] == Sign::Byte(b'.'));
        let below = |mut above: Vec<u8>| {
            above.extend((depth > 0).then_some(b'/'));
            let names = match part.has_wildcards() {
                true => names_in(OsStr::from_bytes(&[&above[..], b"."].concat())).unwrap_or_default(),
                false => vec![part.text()],
            };
            let names = names.into_iter().filter(|name| !part.has_wildcards() || fits(name));
            names.map(|name| [&above[..], &name].concat()).collect::<Vec<_>>()
        };
        paths = paths.into_iter().flat_map(below).collect();
    }
    paths.sort();
    // A file's name must not become an option.
    paths.into_iter().map(|path| if path.starts_with(b"-") { [b"./", &path[..]].concat() } else { path }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_keep_words_together_and_wildcards_from_matching() {
        let words = split(br#"rm  'a b' "c\"\d" e\ f '' '*' \? g'h'* i#j # a remark"#).unwrap();
        let texts: Vec<String> = words.iter().map(|word| String::from_utf8(word.text()).unwrap()).collect();
        assert_eq!(texts, ["rm", "a b", r#"c"\d"#, "e f", "", "*", "?", "gh*", "i#j"]);
        assert_eq!(words.iter().position(Pattern::has_wildcards), Some(7));
        assert!(split(b"cat 'a").is_none() && split(br"cat a\").is_none());
    }
}
