//! The mount and the node that these tests use.

use super::*;
use crate::meta::ops::Mkdir;
use std::ops::Range;

/// A mount whose node answers from a real tree, and gives out all copies.
pub(super) struct Reader {
    pub(super) script: Script,
    pub(super) store: Memory,
    pub(super) round_trips: usize,
    pub(super) questions: usize,
    /// The time for which the kernel may keep the last answer.
    pub(super) kept: u64,
    /// Whether the node withholds the copies of directories, as it does while another mount changes them.
    pub(super) is_changing: bool,
    pub(super) refuses_guesses: bool,
    /// The number of entries that the node has listed.
    pub(super) listed: usize,
    /// The time that each answer takes.
    pub(super) answer_us: u64,
}

impl Reader {
    /// Makes a tree with so many directories in each directory of each level. They are named by their numbers.
    pub(super) fn new(levels: &[usize]) -> Reader {
        let mut store = World::new().store;
        let mut level = vec![Ino::ROOT];
        for count in levels {
            let names = level.iter().flat_map(|dir| (0..*count).map(|number| (*dir, name(&number.to_string()))));
            let make = |(dir, name)| {
                let mut txn = Txn::new(&store, Stamp::default());
                let Ok(Answer::Attr(made)) = Mkdir { dir, name, mode: 0o755 }.run(&mut txn, &Cred::ROOT) else {
                    panic!()
                };
                let changes = txn.into_changes();
                store.apply(changes);
                made.ino
            };
            level = names.map(make).collect();
        }
        Reader {
            script: Script::connected(),
            store,
            round_trips: 0,
            questions: 0,
            kept: 0,
            is_changing: false,
            refuses_guesses: false,
            listed: 0,
            answer_us: 0,
        }
    }

    /// Makes a root with so many files, which are named by their numbers.
    pub(super) fn with_files(count: usize) -> Reader {
        Reader { store: World::with_files(count).store, ..Reader::new(&[]) }
    }

    /// Makes so many directories in the root, each with so many files.
    pub(super) fn with_dirs(dirs: usize, files: usize) -> Reader {
        let mut world = World::new();
        let dirs = (0..dirs).map(|number| world.dir_of(&Cred::ROOT, Ino::ROOT, &number.to_string(), 0o755));
        Vec::from_iter(dirs).into_iter().for_each(|dir| world.fill(dir, files));
        Reader { store: world.store, ..Reader::new(&[]) }
    }

    /// Makes so many directories of 150 files, and gives the mount a cache of this size.
    pub(super) fn with_tree(dirs: usize, bytes: usize) -> Reader {
        let mut reader = Reader::with_dirs(dirs, 150);
        reader.script.mount.set_caching(Caching { bytes, guesses: true });
        reader
    }

    /// Lists the root's newest directories, and takes so long for each. Returns the number of entries that the node listed.
    pub(super) fn visit(&mut self, dirs: Range<usize>, takes: u64) -> usize {
        let before = self.listed;
        self.read_root(dirs.len());
        for number in dirs.rev() {
            self.script.wait(takes);
            let dir = self.look_up(number);
            assert_eq!(self.list(dir).len(), 150);
        }
        self.listed - before
    }

    pub(super) fn ask(&mut self, query: impl Into<Query>) -> Answer {
        self.try_to_ask(query).unwrap()
    }

    /// Asks a question. If the program has to wait, the node answers everything that was sent so far.
    pub(super) fn try_to_ask(&mut self, query: impl Into<Query>) -> Result<Answer, Errno> {
        self.script.wait(500);
        self.script.says(ToMount::Lease { sent: self.script.now, lasts: 1_100_000, date: TODAY, delegates: false });
        self.script.call(Call::Ask(query.into()));
        loop {
            let response = self.script.out.extract_if(.., |output| matches!(output, Output::Respond { .. })).next();
            match response {
                Some(Output::Respond { outcome, valid, .. }) => {
                    self.kept = valid.entry.saturating_sub(self.script.now);
                    return outcome
                        .map(|done| if let Done::Answer(answer) = done { answer } else { panic!("{done:?}") });
                }
                Some(other) => panic!("{other:?}"),
                None => self.round_trip(),
            }
        }
    }

    pub(super) fn round_trip(&mut self) {
        self.round_trips += 1;
        for message in self.script.told() {
            let (id, query, keep) = match message {
                ToNode::Ask { id, query, keep, .. } => (id, query, keep),
                ToNode::Guess { id, .. } if self.refuses_guesses => {
                    self.script.says(ToMount::Answer { id, reply: Reply::Failed(Errno::EAGAIN), facts: Vec::new() });
                    continue;
                }
                ToNode::Guess { id, query } => (id, query, true),
                _ => continue,
            };
            let (reply, mut facts) = answer_from(&self.store, &query, keep);
            facts.retain(|fact| !self.is_changing || fact.object != Object::Whole(Ino::ROOT));
            if let Reply::Done(Answer::Listing { entries, .. }) = &reply {
                self.listed += entries.len();
            }
            self.questions += 1;
            self.script.now += self.answer_us;
            self.script.says(ToMount::Answer { id, reply, facts });
        }
    }

    /// Recalls these directories, whose attributes the kernel forgets at once.
    pub(super) fn recall(&mut self, dirs: impl IntoIterator<Item = Ino>) {
        let objects = Vec::from_iter(dirs.into_iter().map(Object::Whole));
        self.script.says(ToMount::Recall(objects.clone()));
        objects.into_iter().for_each(|object| self.script.forgot(object, true));
    }

    pub(super) fn look_up(&mut self, number: usize) -> Ino {
        let found = self.ask(Lookup { dir: Ino::ROOT, name: LookupName::Name(name(&number.to_string())) });
        let Answer::Attr(attr) = found else { panic!("{found:?}") };
        attr.ino
    }

    pub(super) fn list(&mut self, ino: Ino) -> Vec<Ino> {
        let listing = self.ask(ReadDir { ino, after: Cookie(0), max: 192, attrs: true });
        let Answer::Listing { entries, end: true } = listing else { panic!("{listing:?}") };
        entries.iter().map(|entry| entry.ino).collect()
    }

    pub(super) fn read_root(&mut self, count: usize) {
        self.read(Ino::ROOT, count);
    }

    /// Reads so many entries of a directory, as the kernel does.
    pub(super) fn read(&mut self, ino: Ino, count: usize) {
        let (mut after, mut read) = (Cookie(0), 0);
        while read < count {
            let page = self.ask(ReadDir { ino, after, max: 192, attrs: true });
            let Answer::Listing { entries, .. } = page else { panic!("{page:?}") };
            (after, read) = (entries.last().unwrap().cookie, read + entries.len());
        }
    }

    /// Returns for how long the kernel may keep the entries of a root that has not changed for this long.
    pub(super) fn kept_ms(&mut self, unchanged_ms: i128) -> u64 {
        let Some(Value::Inode(root)) = self.store.0.get_mut(&Key::Inode(Ino::ROOT)) else { panic!() };
        root.ctime = Stamp::from_nanos(TODAY.as_nanos() - unchanged_ms * 1_000_000);
        self.read_root(1);
        self.kept / 1_000
    }

    /// Walks as `du` does, or as `ls -R` does: with a lookup of each directory, and some time for its files.
    pub(super) fn descend(&mut self, dir: Ino, by_name: bool) {
        let listing = self.ask(ReadDir { ino: dir, after: Cookie(0), max: 192, attrs: true });
        let Answer::Listing { mut entries, end: true } = listing else { panic!("{listing:?}") };
        self.script.wait(15_000);
        entries.retain(|entry| entry.kind == Kind::Directory);
        entries.sort_by_key(|entry| by_name.then(|| entry.name.clone()));
        for entry in entries {
            self.ask(Lookup { dir, name: LookupName::Name(entry.name) });
            self.descend(entry.ino, by_name);
        }
    }

    pub(super) fn walk(&mut self, dir: Ino) -> usize {
        1 + self.list(dir).into_iter().map(|below| self.walk(below)).sum::<usize>()
    }
}
