//! Makes many files through the API, without the kernel, and measures how fast that is. The memory and time that a node
//! needs for them can be seen from outside.
//!
//! `BATON_SECRET_FILE=FILE api_load ADDR[,ADDR...] [--files 1000000] [--in-flight 512] [--per-dir 1000]`

use baton_core::types::Ino;
use baton_tests::harness::Api;
use clap::Parser;
use std::process::ExitCode;
use std::time::Instant;

#[derive(Parser)]
struct Args {
    addresses: String,
    #[arg(long, default_value_t = 1_000_000)]
    files: u64,
    #[arg(long, default_value_t = 512)]
    in_flight: usize,
    #[arg(long, default_value_t = 1000)]
    per_dir: u64,
}

fn run(args: &Args) -> Result<(), String> {
    let mut api = Api::connect(&args.addresses, args.in_flight)?;
    let run = std::process::id();
    let started = Instant::now();
    let mut dir = Ino::ROOT;
    for file in 0..args.files {
        if file % args.per_dir == 0 {
            dir = api.make_dir(&format!("load-{run}-{}", file / args.per_dir))?;
        }
        api.begin_file(dir, &format!("file-{file}"))?;
        if file > 0 && file % 100_000 == 0 {
            println!("{file} files, {:.0} a second", file as f64 / started.elapsed().as_secs_f64());
        }
    }
    api.finish()?;
    let took = started.elapsed().as_secs_f64();
    println!("{} files in {took:.1} s: {:.0} a second", args.files, args.files as f64 / took);
    Ok(())
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("api_load: {why}");
            ExitCode::FAILURE
        }
    }
}
