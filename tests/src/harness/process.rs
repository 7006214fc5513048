use super::guardian;
use super::secret::with_secret;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

const STOPS_WITHIN: Duration = Duration::from_secs(30);

/// A process of the test's own, with its output in a file. The process is killed when this is dropped.
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

impl Process {
    pub fn start(name: &str, command: Command) -> Process {
        let log = guardian::log(name);
        let file = File::create(&log).expect("a log file");
        let child = with_secret(command)
            .stdin(Stdio::null())
            .stdout(file.try_clone().expect("a second handle"))
            .stderr(file)
            .process_group(guardian::group())
            .spawn()
            .unwrap_or_else(|error| panic!("{name} does not start: {error}"));
        Process { name: name.to_owned(), child, log }
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the process's resident memory in bytes.
    pub fn resident(&self) -> u64 {
        self.memory("VmRSS:")
    }

    /// Returns the most resident memory that the process has had, in bytes.
    pub fn resident_peak(&self) -> u64 {
        self.memory("VmHWM:")
    }

    fn memory(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id())).expect("a process");
        let line = status.lines().find_map(|line| line.strip_prefix(field)).expect(field);
        line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") << 10
    }

    /// Returns the output so far.
    pub fn said(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Waits until the process has said a line that begins like this.
    pub fn wait_for_line(&mut self, start: &str, within: Duration) {
        let started = Instant::now();
        loop {
            // This is asked before the output is read: a process that has ended has said everything.
            let ended = self.child.try_wait().expect("a child of ours");
            let said = self.said();
            if said.lines().any(|line| line.starts_with(start)) {
                return;
            }
            let name = &self.name;
            assert!(ended.is_none(), "{name} ended ({}) before it said {start:?}:\n{said}", ended.unwrap());
            assert!(started.elapsed() < within, "{name} did not say {start:?} within {within:?}:\n{said}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Waits until the process ends by itself.
    pub fn wait_for_end(&mut self, within: Duration) -> ExitStatus {
        let started = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().expect("a child of ours") {
                return status;
            }
            let name = &self.name;
            assert!(started.elapsed() < within, "{name} did not end within {within:?}:\n{}", self.said());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("a child of ours").is_none()
    }

    /// Sends a signal. After SIGSTOP it waits for all threads, which run on for milliseconds on a busy machine.
    pub fn signal(&self, signal: Signal) {
        let sent = kill_process(Pid::from_child(&self.child), signal);
        sent.unwrap_or_else(|error| panic!("{} cannot be signalled: {error}", self.name));
        let started = Instant::now();
        while signal == Signal::STOP && super::progress::has_running_thread(self.id()) {
            assert!(started.elapsed() < STOPS_WITHIN, "{} does not stop", self.name);
            std::thread::sleep(Duration::from_micros(200));
        }
    }

    /// Kills the process with SIGKILL, and returns when the process is gone.
    pub fn kill(&mut self) {
        // A process that ended already has been waited for, or is waited for here. So its id cannot belong to another
        // one.
        let _ended_already = self.child.kill();
        let _reaped = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
