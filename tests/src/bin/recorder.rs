//! A program that records its system calls for the history of a test, and the judge of such records.

use baton_tests::history::{Program, judge_again};
use clap::Parser;
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(Parser)]
enum Command {
    /// Makes system calls in a folder on a mount, and records them in a folder on a local disk.
    Work {
        root: PathBuf,
        records: PathBuf,
        /// Another one for each program of a test.
        number: u64,
    },
    /// Judges the records that a test left behind (`BATON_KEEP=1`).
    Judge { records: PathBuf },
}

fn main() -> ExitCode {
    match Command::parse() {
        Command::Work { root, records, number } => {
            eprintln!("a call failed with an unexpected error: {}", Program::new(&root, &records, number).run());
            ExitCode::FAILURE
        }
        Command::Judge { records } => match judge_again(&records) {
            Ok(judged) => {
                println!("{judged}");
                ExitCode::SUCCESS
            }
            Err(why) => {
                eprintln!("{why}");
                ExitCode::FAILURE
            }
        },
    }
}
