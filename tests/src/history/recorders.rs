use super::judge::{About, Judged, OutOfTouch, Recording, judge, judge_as_if_in_touch};
use super::program::last_look;
use super::{FIXED_PLACES, FIXED_SIZE, WINDOW, now};
use crate::harness::{Mount, Process, beside_the_test, folder, program};
use rustix::process::Signal;
use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The number of programs on each mount that make system calls.
const PROGRAMS: usize = 2;
/// The time for a killed program to end. A call that was under way has to end first.
const PATIENCE: Duration = Duration::from_secs(60);

/// The programs that record, on all mounts of a test.
pub struct Recorders {
    folder: PathBuf,
    about: About,
    running: Vec<(usize, Process)>,
    mounts: usize,
}

impl Default for Recorders {
    fn default() -> Self {
        Recorders { folder: folder("records"), about: About::default(), running: Vec::new(), mounts: 0 }
    }
}

fn root(mount: &Mount) -> PathBuf {
    let root = mount.path("history");
    match std::fs::create_dir(&root) {
        Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => panic!("{}: {error}", root.display()),
        _ => root,
    }
}

impl Recorders {
    /// Starts programs on a mount. Returns the number by which the mount is known here.
    pub fn start_on(&mut self, mount: &Mount) -> usize {
        let (root, number) = (root(mount), self.mounts);
        self.mounts += 1;
        for _ in 0..PROGRAMS {
            let mut command = Command::new(beside_the_test("recorder"));
            let (program, records) = self.records(number, false);
            command.arg("work").arg(&root).arg(records).arg(program.to_string());
            self.running.push((number, Process::start("recorder", command)));
        }
        if let Some(python) = program("python3") {
            let mut command = Command::new(python);
            let (_, records) = self.records(number, true);
            command.args(["-c", include_str!("mapped.py")]).arg(&root).arg(records);
            command.arg(WINDOW.as_nanos().to_string()).arg(FIXED_SIZE.to_string());
            command.args(FIXED_PLACES.map(|place| place.to_string()));
            self.running.push((number, Process::start("mapped", command)));
        }
        number
    }

    /// Returns the number of one more program, and the folder for its records.
    fn records(&mut self, mount: usize, mapped: bool) -> (usize, PathBuf) {
        let program = self.about.programs.len();
        let folder = self.folder.join(program.to_string());
        std::fs::create_dir(&folder).expect("a folder for records");
        self.about.programs.push(Recording { mount, mapped });
        self.about.write(&self.folder);
        (program, folder)
    }

    fn note_out_of_touch(&mut self, mount: usize, from: u64, to: u64) {
        self.about.out_of_touch.push(OutOfTouch { mount, from, to });
        self.about.write(&self.folder);
    }

    /// Notes that the mounts may have heard nothing of the cluster since a moment (of [`now`]).
    pub fn cluster_was_disturbed(&mut self, since: u64) {
        (0..self.mounts).for_each(|mount| self.note_out_of_touch(mount, since, now()));
    }

    /// Stops the process of a mount while `meanwhile` runs.
    pub fn while_stopped(&mut self, number: usize, mount: &mut Mount, meanwhile: impl FnOnce()) {
        let from = now();
        mount.process().signal(Signal::STOP);
        meanwhile();
        mount.process().signal(Signal::CONT);
        self.note_out_of_touch(number, from, now());
    }

    /// Kills a mount, and then its programs.
    pub fn kill(&mut self, number: usize, mount: Mount) {
        // A mapping that is there goes on to show its old pages.
        self.note_out_of_touch(number, now(), u64::MAX);
        mount.kill();
        let (of_mount, others) = std::mem::take(&mut self.running).into_iter().partition(|(on, _)| *on == number);
        self.running = others;
        of_mount.into_iter().for_each(|(_, process)| end(process));
    }

    /// Ends the programs, none of which may have seen an error, reads everything through a fresh mount, and judges all
    /// of it.
    pub fn finish(&mut self, fresh: &Mount) -> Judged {
        for (mount, mut process) in std::mem::take(&mut self.running) {
            if !process.is_running() {
                let status = process.wait_for_end(PATIENCE);
                panic!("a program on mount {mount} ended ({status}): {}", process.said());
            }
            end(process);
        }
        let (root, (_, records)) = (root(fresh), self.records(self.mounts, false));
        last_look(&root, &records).expect("everything can be read");
        judge(&self.folder, &self.about).unwrap_or_else(|why| panic!("{why}"))
    }

    /// Judges as if no mount had ever been stopped. Old pages that were seen on a stopped mount are wrong then.
    pub fn judge_as_if_none_was_stopped(&self) -> Result<Judged, String> {
        judge_as_if_in_touch(&self.folder, &self.about)
    }
}

/// Kills a program, which cannot end before the call that it makes. If that call hangs, this panics and leaves the
/// program behind.
fn end(mut process: Process) {
    if process.is_running() {
        process.signal(Signal::KILL);
    }
    let asked = Instant::now();
    while process.is_running() {
        if asked.elapsed() > PATIENCE {
            let id = process.id();
            std::mem::forget(process);
            panic!("a call of program {id} does not end within {PATIENCE:?}");
        }
        sleep(Duration::from_millis(20));
    }
}
