//! Patterns for names, as in a shell: `*` is any text, and `?` is any character.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

#[derive(Clone, Debug, Default)]
pub(crate) struct Pattern(pub(crate) Vec<Sign>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sign {
    AnyText,
    AnyCharacter,
    Byte(u8),
}

impl Sign {
    /// Returns the meaning of a byte that is not quoted.
    pub(crate) fn of(byte: u8) -> Sign {
        match byte {
            b'*' => Sign::AnyText,
            b'?' => Sign::AnyCharacter,
            byte => Sign::Byte(byte),
        }
    }
}

impl From<OsString> for Pattern {
    fn from(typed: OsString) -> Pattern {
        Pattern(typed.into_vec().into_iter().map(Sign::of).collect())
    }
}

impl Pattern {
    pub(crate) fn has_wildcards(&self) -> bool {
        self.0.iter().any(|sign| !matches!(sign, Sign::Byte(_)))
    }

    /// Returns the pattern as it was typed, without quotes.
    pub(crate) fn text(&self) -> Vec<u8> {
        let byte = |sign: &Sign| match sign {
            Sign::AnyText => b'*',
            Sign::AnyCharacter => b'?',
            Sign::Byte(byte) => *byte,
        };
        self.0.iter().map(byte).collect()
    }

    /// Whether a name matches. A star takes as little as possible, and more if the rest does not match.
    pub(crate) fn matches(&self, name: &[u8]) -> bool {
        let (mut at, mut next) = (0, 0);
        let mut star = None;
        while at < name.len() {
            match (self.0.get(next), &mut star) {
                (Some(Sign::AnyText), _) => star = Some((next, at)),
                (Some(Sign::AnyCharacter), _) => at += character(&name[at..]),
                (Some(Sign::Byte(byte)), _) if *byte == name[at] => at += 1,
                (_, Some((star, taken))) => {
                    *taken += character(&name[*taken..]);
                    (next, at) = (*star, *taken);
                }
                (_, None) => return false,
            }
            next += 1;
        }
        self.0[next..].iter().all(|sign| *sign == Sign::AnyText)
    }
}

/// Returns the length of the first character. A byte that is no UTF-8 counts as one.
fn character(text: &[u8]) -> usize {
    text.utf8_chunks().next().and_then(|chunk| chunk.valid().chars().next()).map_or(1, char::len_utf8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_is_any_text_and_a_question_mark_one_character() {
        for (name, pattern, like) in [
            ("a.mp3", "*.mp3", true),
            ("a.mp4", "*.mp3", false),
            ("abc", "a?c", true),
            ("aäc", "a?c", true),
            ("ä", "*??", false),
            ("ac", "a?c", false),
            ("", "*", true),
            ("aXbXc", "a*b*c", true),
            ("abcd", "a*c", false),
        ] {
            assert_eq!(Pattern::from(OsString::from(pattern)).matches(name.as_bytes()), like, "{name} {pattern}");
        }
    }
}
