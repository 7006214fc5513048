//! Decides where the log goes, and what is kept out of it.
//!
//! The log goes to standard error, unless `--log` names a file. The log of a mount in the background goes to the
//! system's log. Only terminals get colours.

use crate::background;
use crate::failure::Failure;
use crate::sentences::Sentences;
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::Arc;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};

/// The default levels. fuser warns of requests that Baton leaves out. raft-engine warns of every write to the log that a
/// kill or a power cut tore. Such a write was never acknowledged, and the node finds out by itself whether more is
/// missing. notify warns if the watch of a removed folder is gone already.
const DEFAULT: &str = "warn,fuser=error,notify=error,raft_engine::file_pipe_log::pipe_builder=error";
const SYSTEM_LOG: &str = "/dev/log";

/// Starts the log. Everything after this call is logged. Only a server writes whole log lines, unless `BATON_LOG`
/// asks for them.
pub(crate) fn start(file: Option<&Path>, is_server: bool) -> Result<(), Failure> {
    let levels = match std::env::var("BATON_LOG") {
        Err(_) => EnvFilter::new(DEFAULT),
        Ok(levels) => {
            let wrong = |why| Failure::Usage(format!("BATON_LOG={levels}: {why}. Try BATON_LOG=info"));
            EnvFilter::try_new(&levels).map_err(wrong)?
        }
    };
    let has_terminal = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let lines = fmt::layer().with_ansi(false);
    let lines = match file {
        Some(path) => {
            let file = File::options().append(true).create(true).open(path);
            let file = file.map_err(Failure::io(format!("open the log file {}", path.display())))?;
            lines.with_writer(Arc::new(file)).boxed()
        }
        // The system's log adds the time by itself.
        None if background::is_child() => lines.with_writer(SystemLog::open(SYSTEM_LOG)).without_time().boxed(),
        None if !is_server && std::env::var_os("BATON_LOG").is_none() => Sentences::default().boxed(),
        None => lines.with_ansi(has_terminal).with_writer(io::stderr).boxed(),
    };
    tracing_subscriber::registry().with(levels).with(Unheard).with(lines).init();
    Ok(())
}

/// Keeps out the FUSE library's error about a reply for which no program waits any more, because a signal ended the
/// call. Other errors of the library are logged.
struct Unheard;

impl<S: Subscriber> Layer<S> for Unheard {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let mut reply = UnheardReply::default();
        if *event.metadata().level() == Level::ERROR {
            event.record(&mut reply);
        }
        !(reply.is_the_librarys && reply.is_unheard)
    }
}

#[derive(Default)]
struct UnheardReply {
    is_the_librarys: bool,
    is_unheard: bool,
}

impl Visit for UnheardReply {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.is_the_librarys |= field.name() == "log.target" && value == "fuser::reply";
    }

    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        if field.name() == "message" {
            // The kernel knows no call with the reply's number.
            self.is_unheard =
                format!("{value:?}") == format!("Failed to send FUSE reply: {}", rustix::io::Errno::NOENT);
        }
    }
}

/// The journal, or another program that takes what is sent to `/dev/log`. Without such a program, nothing is logged.
struct SystemLog {
    socket: Option<UnixDatagram>,
    at: &'static str,
}

impl SystemLog {
    fn open(at: &'static str) -> SystemLog {
        // A log that takes nothing must not hold up the mount.
        let socket = UnixDatagram::unbound().and_then(|socket| socket.set_nonblocking(true).map(|()| socket));
        SystemLog { socket: socket.ok(), at }
    }
}

struct Entry<'a> {
    log: &'a SystemLog,
    severity: u8,
}

impl<'a> MakeWriter<'a> for SystemLog {
    type Writer = Entry<'a>;

    fn make_writer(&'a self) -> Entry<'a> {
        Entry { log: self, severity: 6 }
    }

    fn make_writer_for(&'a self, of: &Metadata<'_>) -> Entry<'a> {
        let severity = match *of.level() {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            _ => 7,
        };
        Entry { log: self, severity }
    }
}

impl Write for Entry<'_> {
    /// Sends one line, which always comes in one piece.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        const DAEMON: u8 = 3 << 3;
        let mut entry = format!("<{}>baton[{}]: ", DAEMON | self.severity, std::process::id()).into_bytes();
        entry.extend_from_slice(line);
        if let Some(socket) = &self.log.socket {
            let _nobody_listens = socket.send_to(&entry, self.log.at);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;
    use tracing_subscriber::registry;

    #[test]
    fn only_replies_that_nobody_waits_for_are_kept_out_of_the_log() {
        let said = Arc::new(Mutex::new(Vec::new()));
        let lines = fmt::layer().with_ansi(false).with_writer(Shared(said.clone()));
        let unheard = format!("Failed to send FUSE reply: {}", rustix::io::Errno::NOENT);
        tracing::subscriber::with_default(registry().with(Unheard).with(lines), || {
            // The library's lines arrive in this form.
            tracing::error!(log.target = "fuser::reply", "{unheard}");
            tracing::error!(log.target = "fuser::reply", "Failed to send FUSE reply: no memory");
            tracing::error!(log.target = "another", "{unheard}");
            tracing::error!("{unheard}");
        });
        let said = String::from_utf8(said.lock().unwrap().clone()).unwrap();
        assert!(said.lines().count() == 3 && said.contains("no memory"), "{said}");
    }

    #[derive(Clone)]
    struct Shared(Arc<Mutex<Vec<u8>>>);

    impl<'a> MakeWriter<'a> for Shared {
        type Writer = Shared;
        fn make_writer(&'a self) -> Shared {
            self.clone()
        }
    }

    impl Write for Shared {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn the_systems_log_gets_each_line_with_its_severity() {
        let at: &'static str = format!("{}/baton-log-{}", std::env::temp_dir().display(), std::process::id()).leak();
        let log = UnixDatagram::bind(at).unwrap();
        let lines = fmt::layer().with_ansi(false).without_time().with_writer(SystemLog::open(at));
        tracing::subscriber::with_default(registry().with(lines), || tracing::warn!("a word"));
        let mut line = [0; 200];
        let len = log.recv(&mut line).unwrap();
        std::fs::remove_file(at).unwrap();
        let line = String::from_utf8_lossy(&line[..len]).into_owned();
        assert!(line.starts_with("<28>baton[") && line.ends_with("a word\n"), "{line}");
    }
}
