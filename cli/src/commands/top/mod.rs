//! # Is all well, and who waits for whom?
//!
//! ```text
//!   every node --observer--> reports --overview--> one picture --+--screen--> the terminal
//!                                                                +--> JSON, also for the page
//! ```

mod observer;
mod overview;
mod screen;

pub(crate) use observer::Observer;
pub(crate) use overview::Overview;

use super::runtime;
use crate::cluster::Named;
use crate::failure::Failure;
use crate::say::{on_one_line, say, say_now};
use clap::Args;
use console::Term;
use std::time::Duration;
use tokio::time::Instant;

/// The number of attempts before the command says that no node answers.
const FIRST_LOOKS: usize = 5;

/// Show the cluster's health, its rates, the busiest mounts and files, and who waits for whom
///
/// The screen is drawn anew every second, until Ctrl-C. The rates count the work that reaches the nodes, without
/// anything that mounts answer from their caches. `baton page` shows the same in a browser.
#[derive(Args)]
pub(crate) struct Top {
    #[command(flatten)]
    cluster: Named,
    /// Print one screen and end; the default if the output is no terminal
    #[arg(long)]
    once: bool,
    /// Print JSON once, for programs
    #[arg(long)]
    json: bool,
}

impl Top {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (mut observer, runtime) = (Observer::new(self.cluster.addresses()?), runtime()?);
        // A busy node may miss one look.
        let mut look = || runtime.block_on(observer.look());
        let first = (1..FIRST_LOOKS).find_map(|_| look().ok()).map_or_else(look, Ok)?;
        if self.json {
            say!("{}", first.as_json());
        } else if self.once || !Term::stdout().is_term() {
            say_now!("{}\n", screen::lines(&first, 80, usize::MAX).join("\n"));
        } else {
            runtime.block_on(redraw(observer));
        }
        Ok(())
    }
}

/// Draws over the screen for as long as there is a terminal. No mode of the terminal is changed, so any signal may end
/// the command, and the last picture stays.
async fn redraw(mut observer: Observer) {
    const HOME: &str = "\x1b[H";
    const CLEAR_LINE: &str = "\x1b[K";
    const CLEAR_BELOW: &str = "\x1b[J";
    while Term::stdout().is_term() {
        let next = Instant::now() + Duration::from_secs(1);
        let (rows, columns) = Term::stdout().size();
        let (rows, columns) = (usize::from(rows).saturating_sub(1), usize::from(columns));
        let lines = match observer.look().await {
            Ok(overview) => screen::lines(&overview, columns, rows),
            Err(failure) => vec![on_one_line(&failure.to_string())],
        };
        let cut = |line: &String| format!("{CLEAR_LINE}{}\n", console::truncate_str(line, columns, "…"));
        say_now!("{HOME}{}{CLEAR_BELOW}", lines.iter().take(rows).map(cut).collect::<String>());
        tokio::time::sleep_until(next).await;
    }
}
