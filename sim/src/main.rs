//! Runs the simulator with many seeds, or with a single one and its trace.

use baton_sim::{Plan, Planted, Size, Stats, Verdict, run};
use clap::{Parser, ValueEnum};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LockResult, Mutex, PoisonError};
use std::time::Instant;

#[derive(Parser)]
#[command(about = "Simulates whole Baton clusters from seeds and checks what their programs saw")]
struct Args {
    /// How many seeds.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    start: u64,
    /// This seed alone.
    #[arg(long)]
    seed: Option<u64>,
    /// The size of each run.
    #[arg(long, default_value = "small")]
    size: Size,
    /// Prints everything that happens.
    #[arg(long)]
    trace: bool,
    /// A mistake to make on purpose.
    #[arg(long)]
    planted: Option<Planted>,
    /// Invite mounts and remove them all the time
    #[arg(long)]
    guests: bool,
    /// Let mounts work ahead
    #[arg(long)]
    ahead: bool,
    /// Let calls time out
    #[arg(long)]
    soft: bool,
    /// Let programs copy the files that they have made
    #[arg(long, requires = "ahead")]
    copies: bool,
    /// Let programs list directories, and look at their subdirectories or change them
    #[arg(long)]
    walks: bool,
    /// Let programs change files through shared mappings
    #[arg(long)]
    mappings: bool,
    /// Let mounts send new slices to any node, and some to two
    #[arg(long)]
    detours: bool,
    /// In place of faults, let near and far programs compete for the same names
    #[arg(long, requires = "ahead")]
    rivals: bool,
    /// In place of other faults, kill a mount, and then each leader
    #[arg(long, conflicts_with = "rivals")]
    elections: bool,
    /// Programs often rest for about a second after one has made a name ahead, and then use it on several mounts.
    #[arg(long)]
    rests: bool,
    /// Threads; every seed is run by one.
    #[arg(long, default_value_t = 1)]
    jobs: u64,
    /// Goes on after a failure.
    #[arg(long)]
    keep_going: bool,
    /// Prints a hash of everything that happened in each seed. Code that was only moved gives the same hashes.
    #[arg(long)]
    hashes: bool,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let (first, seeds) = args.seed.map_or((args.start, args.seeds), |seed| (seed, 1));
    let plan = |seed| Plan {
        planted: args.planted,
        guests: args.guests,
        soft: args.soft,
        walks: args.walks,
        detours: args.detours,
        rests: args.rests,
        trace: args.trace,
        ..Plan::new(seed, args.size)
    };
    let plan = |seed| if args.ahead { plan(seed).working_ahead() } else { plan(seed) };
    let plan = |seed| if args.copies { plan(seed).copying() } else { plan(seed) };
    let plan = |seed| if args.mappings { plan(seed).mapping() } else { plan(seed) };
    let plan = |seed| if args.rivals { plan(seed).with_rivals() } else { plan(seed) };
    let plan = |seed| if args.elections { plan(seed).with_elections() } else { plan(seed) };
    std::panic::set_hook(Box::new(|_| {})); // a panic is reported as the seed's failure
    let began = Instant::now();
    let next = AtomicU64::new(first);
    let total = Mutex::new((Stats::default(), 0u64, 0u64));
    std::thread::scope(|scope| {
        for _ in 0..args.jobs.max(1) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::SeqCst);
                    if seed >= first + seeds {
                        return;
                    }
                    let verdict = run(plan(seed));
                    let mut total = unpoisoned(total.lock());
                    total.0.add(&verdict.stats);
                    total.1 += 1;
                    if verdict.failure.is_some() {
                        total.2 += 1;
                        report_failure(&verdict, &args);
                        if !args.keep_going {
                            next.store(u64::MAX / 2, Ordering::SeqCst);
                        }
                    } else if args.seed.is_some() || args.hashes {
                        println!("seed {seed} passes, trace {:016x}", verdict.trace_hash);
                    }
                }
            });
        }
    });
    let (stats, ran, failed) = unpoisoned(total.into_inner());
    table(&stats, ran, failed, began.elapsed().as_secs_f64());
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns the totals even if a thread panicked while it printed: the other seeds still count.
fn unpoisoned<T>(locked: LockResult<T>) -> T {
    locked.unwrap_or_else(PoisonError::into_inner)
}

/// Returns an option's value as it is typed.
fn typed(value: impl ValueEnum) -> String {
    value.to_possible_value().expect("no value is skipped").get_name().into()
}

fn report_failure(verdict: &Verdict, args: &Args) {
    let Some(failure) = &verdict.failure else { return };
    for line in &failure.tail {
        println!("  {line}");
    }
    println!("seed {} FAILS: {}", verdict.seed, failure.what);
    let planted = args.planted.map(|planted| format!(" --planted {}", typed(planted))).unwrap_or_default();
    let flags = [
        (args.guests, " --guests"),
        (args.ahead, " --ahead"),
        (args.soft, " --soft"),
        (args.copies, " --copies"),
        (args.walks, " --walks"),
        (args.mappings, " --mappings"),
        (args.detours, " --detours"),
        (args.rivals, " --rivals"),
        (args.elections, " --elections"),
        (args.rests, " --rests"),
    ];
    let flags: String = flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).collect();
    println!("replay: cargo sim --seed {} --size {}{planted}{flags} --trace\n", verdict.seed, typed(args.size));
}

fn table(stats: &Stats, ran: u64, failed: u64, seconds: f64) {
    let rows: Vec<(String, String)> = [
        ("seeds".to_string(), format!("{ran} ({failed} failed)")),
        ("simulated hours".to_string(), format!("{:.2}", stats.simulated_us as f64 / 3.6e9)),
        ("events".to_string(), stats.events.to_string()),
        ("operations checked".to_string(), stats.operations.to_string()),
        ("  of unknown outcome".to_string(), stats.open.to_string()),
        ("searches given up".to_string(), stats.undecided.to_string()),
    ]
    .into_iter()
    .chain(stats.faults.iter().map(|(kind, n)| (format!("  {kind}"), n.to_string())))
    .chain([
        ("wall seconds".to_string(), format!("{seconds:.1}")),
        (
            "ms a simulated minute".to_string(),
            format!("{:.0}", seconds * 1e3 / (stats.simulated_us as f64 / 6e7).max(1e-9)),
        ),
    ])
    .collect();
    for (what, value) in rows {
        println!("{what:<24} {value:>14}");
    }
}
