//! The language of `baton sh`: the commands about files, some that make sense only here, and the names that other
//! systems have for them.

use super::wildcards::{Side, split};
use crate::commands::files::{Files, as_typed};
use crate::failure::Failure;
use crate::pattern::Pattern;
use clap::error::ErrorKind;
use clap::{FromArgMatches, Subcommand};
use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;

#[derive(Subcommand)]
pub(super) enum Line {
    #[command(flatten)]
    Files(Files),
    #[command(flatten)]
    Own(Own),
}

#[derive(Subcommand)]
pub(super) enum Own {
    /// Go to another folder of the tree
    Cd {
        #[arg(default_value = "/")]
        path: OsString,
    },
    /// Show in which folder of the tree you are
    Pwd,
    /// Go to another folder of this machine
    Lcd {
        #[arg(default_value = "/")]
        path: PathBuf,
    },
    /// Show in which folder of this machine you are
    Lpwd,
    /// Replace a file's content with the lines that follow, up to a line `end`: at most 4 MiB
    Write { path: OsString },
    /// Leave
    #[command(visible_aliases = ["quit", "bye"])]
    Exit,
}

const ALIASES: [(&str, &[&str]); 6] = [
    ("ls", &["list", "show"]),
    ("cat", &["read"]),
    ("get", &["fetch", "download"]),
    ("put", &["upload"]),
    ("rm", &["delete"]),
    ("mv", &["rename"]),
];

fn grammar() -> clap::Command {
    let mut all = Line::augment_subcommands(clap::Command::new("baton").no_binary_name(true).subcommand_required(true));
    for (name, words) in ALIASES {
        all = all.mut_subcommand(name, |command| command.visible_aliases(words));
    }
    // The shell is already connected to a cluster.
    let hide = |arg: clap::Arg| if arg.get_id() == "cluster" { arg.hide(true) } else { arg };
    all.mut_subcommands(|command| command.mut_args(hide)).help_template("{subcommands}")
}

/// Returns all words with which a line can begin.
pub(super) fn first_words() -> Vec<String> {
    let mut all: Vec<String> = ["help", "instructions"].map(str::to_owned).into();
    for command in grammar().get_subcommands() {
        all.push(command.get_name().to_owned());
        all.extend(command.get_all_aliases().map(str::to_owned));
    }
    all.sort();
    all.dedup();
    all
}

/// Returns the words with their paths expanded. Options, texts and the names of new files stay as they are.
fn expanded(words: &[Pattern], expand: impl Fn(Side, &Pattern) -> Vec<OsString>) -> Vec<OsString> {
    let texts: Vec<OsString> = words.iter().map(|word| OsString::from_vec(word.text())).collect();
    let grammar = grammar();
    let command = texts.first().and_then(|first| grammar.find_subcommand(first)).map(clap::Command::get_name);
    let is_option = |at: usize| texts[at].as_bytes().starts_with(b"-");
    let paths: Vec<usize> = (1..words.len()).filter(|at| !is_option(*at)).collect();
    let side = |at: usize| {
        let is_target = paths.len() > 1 && paths.last() == Some(&at);
        match (command.filter(|_| paths.contains(&at))?, is_target) {
            ("lcd", _) | ("put", false) | ("get", true) => Some(Side::Local),
            ("append" | "write" | "create" | "mkdir", _) => None,
            ("find", _) if is_option(at - 1) => None,
            _ => Some(Side::Tree),
        }
    };
    let word = |at: usize| side(at).map_or_else(|| vec![texts[at].clone()], |side| expand(side, &words[at]));
    // The last match of a single pattern is no target.
    let target = (matches!(command, Some("put" | "get")) && paths.len() == 1).then(|| OsString::from("."));
    (0..words.len()).flat_map(word).chain(target).collect()
}

/// Returns the command on a line, or `None` if the line is empty or asked for help.
pub(super) fn parse(text: &[u8], expand: impl Fn(Side, &Pattern) -> Vec<OsString>) -> Result<Option<Line>, Failure> {
    let words = split(text).ok_or_else(|| Failure::Usage("a quotation mark has no end".into()))?;
    let mut words = expanded(&words, expand);
    let is_alone = words.len() == 1;
    match words.first_mut() {
        None => return Ok(None),
        Some(first) if first == "instructions" || first == "?" => *first = "help".into(),
        // Without a name, `fetch` shows what there is.
        Some(first) if first == "fetch" && is_alone => *first = "ls".into(),
        Some(_) => {}
    }
    match grammar().try_get_matches_from(as_typed(words)).and_then(|found| Line::from_arg_matches(&found)) {
        Ok(line) => Ok(Some(line)),
        Err(help) if help.kind() == ErrorKind::DisplayHelp => {
            help.print().map_err(Failure::io("write to standard output"))?;
            Ok(None)
        }
        Err(wrong) => {
            let wrong = wrong.to_string();
            let reason = wrong.strip_prefix("error: ").unwrap_or(&wrong);
            let reason: Vec<&str> = reason.lines().map(str::trim).take_while(|line| !line.is_empty()).collect();
            Err(Failure::Usage(reason.join(" ") + "; type help for a list of all commands"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &[u8]) -> Result<Option<Line>, Failure> {
        super::parse(text, |_, word| vec![OsString::from_vec(word.text())])
    }

    fn line(text: &str) -> Line {
        parse(text.as_bytes()).unwrap().unwrap()
    }

    #[test]
    fn the_words_of_other_systems_are_understood() {
        assert!(matches!(line("show"), Line::Files(Files::Ls(_))));
        assert!(matches!(line("fetch"), Line::Files(Files::Ls(_))));
        assert!(matches!(line("fetch a"), Line::Files(Files::Get(_))));
        assert!(matches!(line("upload 'my file' /"), Line::Files(Files::Put(_))));
        assert!(matches!(line("delete a"), Line::Files(Files::Rm(_))));
        assert!(matches!(line("rename a b"), Line::Files(Files::Mv(_))));
        assert!(matches!(line("find -name '*.mp3'"), Line::Files(Files::Find(_))));
        assert!(matches!(line("bye"), Line::Own(Own::Exit)));
        assert!(first_words().contains(&"download".to_owned()));
    }

    #[test]
    fn lines_that_are_no_command_are_refused() {
        assert!(parse(b"  # a remark").unwrap().is_none());
        for text in ["cat 'a", "dance", "cat"] {
            assert!(matches!(parse(text.as_bytes()), Err(Failure::Usage(_))), "{text}");
        }
    }
}
