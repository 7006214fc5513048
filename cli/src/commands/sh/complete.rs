use super::words;
use crate::cluster::Connected;
use baton_core::types::Kind;
use rustyline::completion::{Completer, FilenameCompleter, Pair, Quote, escape, extract_word, unescape};
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};
use std::rc::Rc;

const ESCAPE: Option<char> = Some('\\');

/// Completes commands and names: those of the tree, or those of this machine if the command takes local paths.
pub(super) struct Completion {
    at: Rc<Connected>,
    here: FilenameCompleter,
    words: Vec<String>,
}

impl Completion {
    pub(super) fn new(at: Rc<Connected>) -> Completion {
        Completion { at, here: FilenameCompleter::new(), words: words::first_words() }
    }

    /// Returns the names in the tree that begin like this path.
    fn names(&self, typed: &str) -> Vec<Pair> {
        let (above, begun) = typed.rsplit_once('/').map_or(("", typed), |(above, _)| typed.split_at(above.len() + 1));
        let folder = if above.is_empty() { "." } else { above };
        let folder = self.at.path(folder.as_ref()).ok().and_then(|folder| self.at.tree.look(&folder).ok());
        let entries = folder.and_then(|folder| self.at.tree.list(folder.ino).ok()).unwrap_or_default();
        let named = entries.into_iter().map(|entry| (entry.name.to_string(), entry.kind));
        // As in a shell, hidden names are offered only after a dot.
        let fits = |name: &str| name.starts_with(begun) && (begun.starts_with('.') || !name.starts_with('.'));
        let pair = |(name, kind): (String, Kind)| {
            let end = if kind == Kind::Directory { "/" } else { " " };
            let replacement = escape(format!("{above}{name}"), ESCAPE, is_special, Quote::None) + end;
            Pair { display: name, replacement }
        };
        let mut found: Vec<Pair> = named.filter(|(name, _)| fits(name)).map(pair).collect();
        found.sort_by(|a, b| a.display.cmp(&b.display));
        found
    }
}

fn is_special(character: char) -> bool {
    character.is_whitespace() || "\\'\"#*?".contains(character)
}

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(&self, line: &str, pos: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (start, word) = extract_word(line, pos, ESCAPE, is_special);
        let before: Vec<&str> = line[..start].split_whitespace().collect();
        let pair = |word: &String| Pair { display: word.clone(), replacement: format!("{word} ") };
        match before[..] {
            [] | ["help"] => Ok((start, self.words.iter().filter(|known| known.starts_with(word)).map(pair).collect())),
            ["put" | "upload" | "lcd"] => self.here.complete_path(line, pos),
            _ => Ok((start, self.names(&unescape(word, ESCAPE)))),
        }
    }
}

impl Hinter for Completion {
    type Hint = String;
}
impl Highlighter for Completion {}
impl Validator for Completion {}
impl Helper for Completion {}
