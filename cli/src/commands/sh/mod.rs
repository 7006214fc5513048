//! `baton sh`: many commands over one connection, typed by a person or read from a script.
//!
//! The commands are those of [`super::files`], and a few that make sense only here ([`words`]). After a failure, a
//! person sees the reason and goes on; a script ends with the failure's exit code.

mod complete;
mod input;
mod wildcards;
mod words;

use super::files::{Files, new_mode};
use crate::cluster::{Cluster, Connected, cannot};
use crate::failure::Failure;
use crate::interrupt;
use crate::say::{complain, say};
use baton_core::types::{Errno, Kind};
use baton_fs_mount::tree::{TreePath, Why};
use clap::Args;
use input::{Input, Said};
use std::ffi::{OsStr, OsString};
use std::io::IsTerminal;
use std::rc::Rc;
use words::{Line, Own};

/// Work with files interactively, or from a script
///
/// All commands about files, over one connection, with completion and history; `help` lists them, `help put` explains one. Paths are
/// the tree's own. If standard input is no terminal, commands are read from it; the first one that fails ends the script.
///
///     baton sh
///     printf 'mkdir -p /in\nput report.pdf /in/\n' | baton sh
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Sh {
    /// The folder of the tree to begin in [default: the current one if it lies in a mount, else the root]
    path: Option<OsString>,
    #[command(flatten)]
    cluster: Cluster,
}

impl Sh {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let path = self.path.unwrap_or_else(|| ".".into());
        let mut at = self.cluster.connect(&[&path])?;
        go_to(&at, at.path(&path)?)?;
        at.forget_mounts();
        let at = Rc::new(at);
        let is_person = std::io::stdin().is_terminal();
        let mut shell = Shell { input: if is_person { Input::person(&at)? } else { Input::script() }, at };
        loop {
            let prompt = format!("{}> ", shell.at.folder());
            let text = match shell.input.line(&prompt)? {
                Said::Line(text) => text,
                Said::Interrupted => continue,
                Said::End => return Ok(()),
            };
            shell.input.remember(&text);
            match shell.obey(&text) {
                Ok(Next::Line) if !is_person && interrupt::came() => return Err(Failure::Interrupted),
                Ok(Next::Line) => {}
                Ok(Next::End) => return Ok(()),
                Err(failure) => {
                    failure.tell();
                    if let Some(number) = shell.input.number() {
                        complain!(
                            "line {number} failed, and the script ends there: {}",
                            String::from_utf8_lossy(&text)
                        );
                        return Err(Failure::Told(failure.code()));
                    }
                }
            }
        }
    }
}

fn go_to(at: &Connected, path: TreePath) -> Result<(), Failure> {
    let found = at.tree.look(&path).map_err(cannot("go to", &path))?;
    if found.kind != Kind::Directory {
        return Err(cannot("go to", &path)(Errno::ENOTDIR));
    }
    at.go_to(path.plain());
    Ok(())
}

struct Shell {
    at: Rc<Connected>,
    input: Input,
}

enum Next {
    Line,
    End,
}

impl Shell {
    fn obey(&mut self, text: &[u8]) -> Result<Next, Failure> {
        let Some(line) = words::parse(text, |side, word| side.expand(word, &self.at))? else { return Ok(Next::Line) };
        interrupt::forget();
        let _cleanly = interrupt::cleanly()?;
        match line {
            // Standard input has the next commands, too, so the text to append needs an end of its own.
            Line::Files(Files::Append(append)) if append.text.is_empty() => {
                if let Some(text) = self.text()? {
                    append.add(&self.at, &text[..])?;
                }
            }
            Line::Files(files) => {
                let command = files.command();
                if command.cluster().is_named() {
                    return Err(Failure::Usage(
                        "this shell is connected already: leave it to go to another cluster".into(),
                    ));
                }
                command.run(&self.at)?;
            }
            Line::Own(own) => return self.own(own),
        }
        Ok(Next::Line)
    }

    fn own(&mut self, command: Own) -> Result<Next, Failure> {
        match command {
            Own::Cd { path } => go_to(&self.at, self.at.path(&path)?)?,
            Own::Pwd => say!("{}", self.at.folder()),
            Own::Lcd { path } => {
                std::env::set_current_dir(&path).map_err(Failure::io(format!("go to {}", path.display())))?;
            }
            Own::Lpwd => {
                say!("{}", std::env::current_dir().map_err(Failure::io("find the current folder"))?.display());
            }
            Own::Write { path } => {
                if let Some(text) = self.text()? {
                    write(&self.at, &path, &text)?;
                }
            }
            Own::Exit => return Ok(Next::End),
        }
        Ok(Next::Line)
    }

    /// Returns the lines up to a line `end`, or `None` after Ctrl-C.
    fn text(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let mut text = Vec::new();
        loop {
            match self.input.line("(end ends it) ")? {
                Said::Line(line) if line == b"end" => return Ok(Some(text)),
                Said::Line(line) => text.extend([&line[..], b"\n"].concat()),
                Said::Interrupted => return Ok(None),
                Said::End if self.input.number().is_none() => return Ok(Some(text)),
                Said::End => return Err(Failure::Usage("the text has no end: a line `end` is missing".into())),
            }
        }
    }
}

/// Replaces a file's content with a text. The file keeps its owner and its other names.
fn write(at: &Connected, path: &OsStr, text: &[u8]) -> Result<(), Failure> {
    let path = at.path(path)?;
    let store = || match at.tree.open_file(&path) {
        Err(why) if why.is(Errno::ENOENT) => {
            let place = at.tree.place_for_file(&path)?;
            at.tree.store_new(place, new_mode(0o666), text).map(|()| true)
        }
        file => Ok(file?.replace(text.to_vec().into())?),
    };
    // An attempt fails if somebody else changes the file meanwhile.
    while !store().map_err(cannot::<Why>("write", &path))? {
        if interrupt::came() {
            return Err(Failure::Interrupted);
        }
    }
    Ok(())
}
