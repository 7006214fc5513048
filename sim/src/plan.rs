//! The parameters of a run.

use crate::nodes::{FIRST, LAST};
use crate::planted::Planted;
use crate::rng::mix;
use baton_core::limits::EXTENTS_AT_ONCE;
use baton_core::limits::TOKENS_KEPT;
use baton_core::protocol::DELEGATES;
use baton_core::types::{Members, NodeId};

/// The size of a disk that never gets full by itself.
pub(crate) const ROOMY: u64 = 1 << 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Size {
    /// Three nodes, and 30 s of faults.
    Small,
    /// Three to five nodes, and 2 min of faults.
    Large,
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub nodes: usize,
    pub mounts: usize,
    pub processes: usize,
    pub faults_us: u64,
    pub fault_every_us: u64,
    pub think_us: u64,
    /// Mounts connect to any node, instead of preferring the leader.
    pub spread: bool,
    /// A node that has been silent for this long counts as away.
    pub away_after_us: u64,
    /// The leader merges a file's small writes when the file has been unchanged for this long.
    pub quiet_us: u64,
    /// The number of extents that one operation frees. A low number makes small files count as large ones.
    pub extents_at_once: usize,
    /// The number of tokens above which a node makes room. A low number has it recall copies all the time.
    pub tokens_kept: usize,
    /// The room for slices on the smallest disk. Others have two or three times as much.
    pub disk: u64,
    /// Mounts are invited and removed all the time.
    pub guests: bool,
    /// Most mounts are soft, with a timeout of a few seconds.
    pub soft: bool,
    /// Programs copy the files that they have made.
    pub copies: bool,
    /// Programs mostly list directories, and look at their subdirectories or change them.
    pub walks: bool,
    /// Programs change files through shared mappings.
    pub mappings: bool,
    /// Mounts send new slices to other nodes than their own, and some to two nodes at once.
    pub detours: bool,
    /// There are no faults. Programs at two distant sites run loops on the same names, and each call must end soon.
    pub rivals: bool,
    /// The only faults are the deaths of one mount and of each leader.
    pub elections: bool,
    /// Programs often rest for about a second after one has made a name ahead. Another mount looks at that name next.
    pub rests: bool,
    /// Mounts work ahead, on a cluster whose version and disks allow it.
    pub ahead: bool,
    /// If they do, one act in this many leaves the home directory of its mount.
    pub roams: u64,
    /// Programs lock the home directory of the first mount, which can be delegated, in place of the root.
    pub locks_at_home: bool,
    /// The version of the nodes' first build.
    pub oldest_build: u32,
    pub planted: Option<Planted>,
    pub trace: bool,
}

impl Plan {
    pub fn new(seed: u64, size: Size) -> Plan {
        let draw = |salt, n| draw(seed, salt, n);
        let small = size == Size::Small;
        // Before version 20, a fenced mount could read a removed file between two of the steps that free it. So the
        // runs that begin with an old build are those whose files are freed in one step.
        let (extents_at_once, oldest_build) = [(20, LAST), (40, LAST), (512, FIRST)][draw(10, 3) as usize];
        Plan {
            seed,
            nodes: if small { 3 } else { 3 + draw(1, 3) as usize },
            mounts: if small { 1 + draw(2, 3) as usize } else { 2 + draw(2, 3) as usize },
            processes: 1 + draw(3, 3) as usize,
            faults_us: if small { 30_000_000 } else { 120_000_000 },
            fault_every_us: [500_000, 1_500_000, 4_000_000][draw(4, 3) as usize],
            think_us: [5_000, 30_000, 100_000][draw(5, 3) as usize],
            spread: draw(6, 2) == 0,
            away_after_us: [2_000_000, 5_000_000, 600_000_000][draw(7, 3) as usize],
            extents_at_once,
            tokens_kept: if draw(14, 8) == 7 { 3 } else { TOKENS_KEPT },
            disk: [300_000, 2_000_000, ROOMY][draw(8, 3) as usize],
            quiet_us: [200_000, 1_000_000, 5_000_000][draw(9, 3) as usize],
            guests: false,
            soft: false,
            copies: false,
            walks: false,
            mappings: false,
            detours: false,
            rivals: false,
            elections: false,
            rests: false,
            ahead: false,
            roams: [5, 25, 100][draw(11, 3) as usize],
            locks_at_home: false,
            oldest_build,
            planted: None,
            trace: false,
        }
    }

    pub(crate) fn founders(&self) -> Members {
        Members::founding((1..=self.nodes as u64).map(|id| (NodeId(id), format!("founder:{id}"))))
    }

    /// Whether programs rest after they have made a name. One planted mistake hardly shows without that.
    pub(crate) fn has_rests(&self) -> bool {
        self.rests || self.planted == Some(Planted::OwnNameKept)
    }

    /// Returns this plan with mounts that work ahead.
    pub fn working_ahead(self) -> Plan {
        let oldest_build = self.oldest_build.max(DELEGATES + draw(self.seed, 12, (LAST - DELEGATES).into()) as u32);
        let (think_us, locks_at_home) = (10_000 + self.think_us / 4, draw(self.seed, 13, 2) == 0);
        let rests = self.rests || draw(self.seed, 16, 20) == 0;
        Plan { ahead: true, rests, think_us, disk: ROOMY, locks_at_home, oldest_build, ..self }
    }

    /// Returns this plan with programs that copy files. Mounts rely on the usual number of extents in one operation then.
    pub fn copying(self) -> Plan {
        Plan { copies: true, extents_at_once: EXTENTS_AT_ONCE, oldest_build: self.oldest_build.max(LAST - 1), ..self }
    }

    /// Returns this plan with programs that write through mappings. Under an older version their pages may undo a truncation.
    pub fn mapping(self) -> Plan {
        Plan { mappings: true, oldest_build: LAST, ..self }
    }

    /// Returns this plan with three elections in place of other faults.
    pub fn with_elections(self) -> Plan {
        Plan { elections: true, faults_us: 35_000_000, ..self }
    }

    /// Returns this plan with rivals on the newest build.
    pub fn with_rivals(self) -> Plan {
        // In a crowd, nobody keeps a delegation for long enough to starve anybody.
        let (mounts, processes) = [(2, 1), (2, 1), (2, 2), (3, 1), (4, 3)][draw(self.seed, 15, 5) as usize];
        Plan {
            rivals: true,
            mounts,
            processes,
            faults_us: 25_000_000,
            disk: ROOMY,
            tokens_kept: TOKENS_KEPT,
            oldest_build: LAST,
            ..self
        }
    }
}

/// Returns a number below `n` that depends on the seed, and differs for each salt.
fn draw(seed: u64, salt: u64, n: u64) -> u64 {
    mix(seed.wrapping_mul(31).wrapping_add(salt)) % n
}
