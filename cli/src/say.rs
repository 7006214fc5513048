//! Prints the output of the commands.
//!
//! The standard library's `println!` panics if nobody reads the output, and that is common: `baton status | head -1`
//! reads one line and ends. Here the command goes on, to its end and its exit code. So a check that repairs does not
//! stop half way, and a node does not stop at all. Output that could not be written is a failure only if somebody wants
//! it, as on a full disk.

use crate::background;
use crate::failure::Failure;
use std::fmt::Arguments;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::{LazyLock, OnceLock};

/// Prints a line, as `println!` does. A terminal gets control characters as escapes.
macro_rules! say {
    () => { $crate::say::line(format_args!("")) };
    ($($what:tt)*) => { $crate::say::line(format_args!($($what)*)) };
}

/// Prints a text, as `print!` does, and shows it at once.
macro_rules! say_now {
    ($($what:tt)*) => { $crate::say::part(format_args!($($what)*)) };
}

/// Prints a line on standard error, after the program's name.
macro_rules! complain {
    ($($what:tt)*) => { $crate::say::to_error(format_args!($($what)*)) };
}

pub(crate) use {complain, say, say_now};

static FAILED: OnceLock<io::Error> = OnceLock::new();

pub(crate) fn line(what: Arguments<'_>) {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
    note(if *IS_TERMINAL { writeln!(io::stdout(), "{}", harmless(what)) } else { writeln!(io::stdout(), "{what}") });
}

/// Escapes control characters. Other people choose the names of files, and a terminal would take them for orders.
pub(crate) fn on_one_line(text: &str) -> String {
    let shown = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    text.chars().map(shown).collect()
}

/// Escapes all control characters but line breaks.
fn harmless(what: Arguments<'_>) -> String {
    what.to_string().split('\n').map(on_one_line).collect::<Vec<_>>().join("\n")
}

pub(crate) fn part(what: Arguments<'_>) {
    let mut out = io::stdout().lock();
    note(out.write_fmt(what).and_then(|()| out.flush()));
}

/// Prints an error. If that fails, there is nobody left to tell.
pub(crate) fn to_error(what: Arguments<'_>) {
    if background::is_child() {
        tracing::error!("{what}");
        // The command that started this process reads this while it waits.
        let _unheard = writeln!(io::stdout(), "{what}");
    } else {
        let _unheard = writeln!(io::stderr(), "baton: {}", harmless(what));
    }
}

fn note(outcome: io::Result<()>) {
    match outcome {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => drop(FAILED.set(error)),
        _ => {}
    }
}

/// Returns an error if some output could not be written although somebody wanted it.
pub(crate) fn all_said() -> Result<(), Failure> {
    note(io::stdout().flush());
    match FAILED.get() {
        None => Ok(()),
        Some(error) => Err(Failure::io("write to standard output")(io::Error::new(error.kind(), error.to_string()))),
    }
}
