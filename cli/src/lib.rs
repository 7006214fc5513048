//! The `baton` command: one small file for each subcommand. A failure is one line on standard error that says what was
//! tried, why it failed and what to do. `--help` lists the exit codes.

// The doc comments of commands and options are their help texts, for a terminal.
#![allow(rustdoc::broken_intra_doc_links, rustdoc::invalid_rust_codeblocks)]

mod background;
mod cluster;
mod commands;
mod credentials;
mod failure;
mod guard;
mod interrupt;
mod jobs;
mod local_link;
mod local_network;
mod log;
#[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
mod memcpy;
mod metrics;
mod names;
mod pattern;
mod poison;
mod say;
mod sentences;
mod signals;
mod sockets;
mod systemd;
mod web;

use clap::{CommandFactory, Parser, Subcommand};
use commands::files::{self, Files};
use commands::{
    access, compute, discover, fsck, job, lock, manual, member, mount, node, page, place, secret, sh, status, sync,
    token, top, up, watch,
};
use credentials::Told;
use failure::{EXIT_CODES, Failure};
use std::process::ExitCode;

#[derive(Parser)]
#[command(
    name = "baton",
    version,
    about = "A distributed POSIX file system: one binary, no database, no object store",
    long_about = "Baton is a distributed POSIX file system. Mount a directory on several machines, and every program on each of \
                  them sees one tree.\n\nTo try it on one machine:\n\n    baton up ~/baton\n\nOn several machines of one \
                  network, make a secret and copy it to the others. Begin a cluster on the first, and join it on the \
                  others:\n\n    baton secret new\n    baton node --new --data /var/lib/baton\n    baton node --join --data \
                  /var/lib/baton\n\nThen mount the tree on them, or invite another machine:\n\n    baton mount /mnt/baton\n    baton invite laptop\n\nWithout \
                  multicast, name a node: --join 10.0.0.1, baton mount 10.0.0.1:7400 /mnt/baton",
    after_help = EXIT_CODES,
    after_long_help = format!("{EXIT_CODES}\n\nBATON_LOG says how much is logged: error, warn (default), info, debug, trace, or \
                               by part, as in BATON_LOG=info,baton_node=debug. NO_COLOR=1 keeps colours out of it.")
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    told: Told,
}

#[derive(Subcommand)]
enum Command {
    Up(up::Up),
    Node(node::Node),
    Mount(mount::Mount),
    Secret(secret::SecretCommand),
    Invite(access::InviteCommand),
    Accept(access::Accept),
    Access(access::AccessCommand),
    Discover(discover::Discover),
    Status(status::Status),
    Top(top::Top),
    Page(page::PageCommand),
    Fsck(fsck::Fsck),
    Lock(lock::Lock),
    Member(member::MemberCommand),
    Place(place::PlaceCommand),
    Token(token::Token),
    Who(token::Who),
    #[command(name = "guard-mount", hide = true)]
    Guard(guard::Guard),
    #[command(flatten)]
    Files(Files),
    Sh(sh::Sh),
    Watch(watch::Watch),
    Sync(sync::SyncCommand),
    Compute(compute::Compute),
    Job(job::Jobs),
    Completions(manual::Completions),
    Manual(manual::Manual),
}

/// Runs the whole program.
pub fn main() -> ExitCode {
    if let Some(code) = mount::helper::run_if_called() {
        return code;
    }
    let typed = files::as_typed(std::env::args_os().collect());
    let outcome = run(Cli::parse_from(typed)).and_then(|()| say::all_said());
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            failure.tell();
            ExitCode::from(failure.code())
        }
    }
}

fn run(Cli { command, told }: Cli) -> Result<(), Failure> {
    #[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
    if matches!(command, Command::Up(_) | Command::Node(_) | Command::Mount(_)) {
        memcpy::restart_if_slow();
    }
    match &command {
        Command::Mount(mount) => log::start(mount.log.as_deref(), true)?,
        command => log::start(None, matches!(command, Command::Up(_) | Command::Node(_) | Command::Guard(_)))?,
    }
    // These commands make their credentials, or have more places in which to look for them.
    if !matches!(
        command,
        Command::Up(_) | Command::Node(_) | Command::Mount(_) | Command::Secret(_) | Command::Accept(_)
    ) {
        told.clone().load()?;
    }
    match command {
        Command::Up(up) => up.run(told),
        Command::Node(node) => node.run(told),
        Command::Mount(mount) => mount.run(told),
        Command::Secret(secret) => secret.run(told),
        Command::Invite(invite) => invite.run(),
        Command::Accept(accept) => accept.run(told),
        Command::Access(access) => access.run(),
        Command::Discover(discover) => discover.run(),
        Command::Status(status) => status.run(),
        Command::Top(top) => top.run(),
        Command::Page(page) => page.run(),
        Command::Fsck(fsck) => fsck.run(),
        Command::Lock(lock) => lock.run(),
        Command::Member(member) => member.run(),
        Command::Place(place) => place.run(),
        Command::Token(token) => token.run(),
        Command::Who(who) => who.run(),
        Command::Guard(guard) => guard.run(),
        Command::Files(files) => files.run(),
        Command::Sh(sh) => sh.run(),
        Command::Watch(watch) => watch.run(),
        Command::Sync(sync) => sync.run(),
        Command::Compute(compute) => compute.run(&told),
        Command::Job(jobs) => jobs.run(),
        Command::Completions(completions) => completions.run(Cli::command()),
        Command::Manual(manual) => manual.run(Cli::command()),
    }
}
