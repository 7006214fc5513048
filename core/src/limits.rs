//! The bounds of the system, by name, with the reasons for their values. At a bound, callers wait or get a typed error;
//! nothing grows without limit. A bound that only one file needs may be defined in that file.

/// The longest name of a directory entry, in bytes, as in Linux and every common file system.
pub const NAME_MAX: usize = 255;
/// The longest target of a symbolic link: Linux's PATH_MAX without the terminating zero.
pub const SYMLINK_MAX: usize = 4095;
/// The largest file size: offsets are signed 64-bit numbers in POSIX.
pub const FILE_SIZE_MAX: u64 = i64::MAX as u64;
/// The most hard links to one file. Programs know the limit of 65,000 from ext4.
pub const LINK_MAX: u32 = 65_000;
/// The largest value of an extended attribute: Linux's own limit (XATTR_SIZE_MAX).
pub const XATTR_VALUE_MAX: usize = 65_536;
/// The longest list of an object's attribute names, in bytes, with a zero byte after each name: Linux's own limit
/// (XATTR_LIST_MAX).
pub const XATTR_LIST_MAX: usize = 65_536;
/// The most bytes of file data that a command can carry itself, without a second round trip for a slice. Larger data
/// would be written three times to the log and three times to the state, which costs more than a slice's extra round
/// trip.
pub const INLINE_WRITE_MAX: usize = 64 * 1024;
/// The unit of inline data. A write is joined with its inline neighbours up to the next multiples of this number, so
/// short writes leave few extents, and a stream of appends rewrites little.
pub const INLINE_PIECE: u64 = 4096;
/// The longest inline extent. The state store's pages have powers of two as sizes, and this one fills 16 KiB together
/// with its key. An extent of one piece leaves half of its page empty.
pub const INLINE_EXTENT_MAX: u64 = 16 * 1024 - 64;
/// The largest slice. One slice is one record in a segment file and one message on the wire.
pub const SLICE_MAX: usize = 4 * 1024 * 1024;
/// The number of replicas of a slice, if there are enough nodes.
pub const REPLICAS: usize = 3;
/// The most rules on where files are stored. All rules are read for each slice that is stored: a few kilobytes.
pub const RULES_MAX: usize = 64;
/// The longest file pattern of a rule, and the longest name of a region, in bytes.
pub const RULE_FILES_MAX: usize = 512;
pub const REGION_MAX: usize = 64;
/// The most directories above a file that rules look at. No rule applies to deeper files. Each directory costs two
/// keys.
pub const RULE_DEPTH_MAX: usize = 512;
/// The most bytes in one read. The kernel's largest request is 1 MiB; the API may read a whole slice.
pub const READ_MAX: u32 = SLICE_MAX as u32;
/// The most pieces in one layout. A reader that needs more asks again for the rest, or for everything if the bytes
/// changed meanwhile.
pub const LAYOUT_EXTENTS_MAX: usize = 2048;
/// The most keys that one operation reads and writes in the state. A node's machine does one thing at a time, so all
/// other work waits for the longest operation: this many keys take about 10 ms. Larger operations run in steps.
pub const OPERATION_KEYS_MAX: usize = 8_192;
/// The number of keys after which a step of a node's machine starts nothing more. Remaining entries and queries wait
/// for the next step.
pub const STEP_KEYS_MAX: usize = 2 * OPERATION_KEYS_MAX;
/// The most extents that one operation frees or looks at. Each costs five keys at most.
pub const EXTENTS_AT_ONCE: usize = 512;
/// The most covers over one file's extents. A change that would add another one waits until some are settled.
pub const COVERS_MAX: usize = 64;
/// The number of keys that the cluster's own commands free in each tick of 50 ms: few enough that the commands of
/// programs hardly wait.
pub const REAPED_KEYS: usize = OPERATION_KEYS_MAX;
/// The number of keys that a new leader reads in each tick while it searches the state for things to free.
pub const LOADED_KEYS: usize = 4_096;
/// The most changes that may wait for a node's state store: at this number, a leader stops proposing. Above
/// `WAITING_CHANGES_SOON`, the leader frees only one object in each tick, unless it has a backlog. Reads go through the
/// waiting changes one by one.
pub const WAITING_CHANGES_MAX: usize = 400_000;
pub const WAITING_CHANGES_SOON: usize = WAITING_CHANGES_MAX / 8;
/// The most commands of mounts for which one step looks up the objects that they change, before it proposes any of
/// these commands.
pub const LOOKED_AT_ONCE: usize = 4_096;
/// The number of objects whose locks are read at once for a list of all locks. Each object may have [`LOCKS_MAX`]
/// locks.
pub const LOCKED_AT_ONCE: usize = 8;
/// The most snapshots of the state, after different entries, that are taken before the state store gets the changes.
/// Each snapshot adds a layer that every read looks through.
pub const LAYERS_MAX: usize = 8;
/// The number of objects that a node examines in each tick to release unused ones, and the number of copies of departed
/// mounts that the node forgets in each tick. A mount may have had a million copies, and a node may hold as many
/// objects: to handle all of them at once would take seconds.
pub const SWEPT_AT_ONCE: usize = 8_192;
pub const FORGOTTEN_AT_ONCE: usize = 8_192;
/// The number of tokens above which a node makes room for new ones. With a third more, it asks for no shared ones.
pub const TOKENS_KEPT: usize = 750_000;
/// The most levels of directories that a rename follows. No path that a program can name (PATH_MAX) has more.
pub const DEPTH_MAX: usize = 2_048;
/// The longest path in a change event: Linux's own limit for the paths of programs.
pub const PATH_MAX: usize = 4096;
/// The size of a node's cache of paths for change events, in bytes: enough for some thousand files that are being
/// written.
pub const PATHS_BYTES_MAX: usize = 1024 * 1024;
/// The latest changes that a node keeps for watchers that were away for a while, in bytes. These are about 80,000
/// changes: a minute of heavy work or a day of light work.
pub const WATCH_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The size of one message of changes to a watcher, in bytes. A larger change is sent alone.
pub const WATCH_BATCH_BYTES: usize = 64 * 1024;
/// The most streams of changes that one node serves at once. Each holds two messages at most.
pub const WATCHERS_MAX: usize = 256;
/// The most copies that one mount has. A file takes three: its name, its rights and its attributes.
pub const COPIES_OF_MOUNT_MAX: usize = 1_000_000;
/// The most entries in one answer to a directory listing.
pub const LISTING_MAX: usize = 1024;
/// The most groups of a caller: Linux's NGROUPS_MAX.
pub const GROUPS_MAX: usize = 65_536;
/// The most unanswered commands of one mount, and their bytes together. A mount's FUSE queue is far shorter, and an API
/// client waits. The bytes are as many as a link of 1 Gbit/s carries in 34 ms: more would only wait elsewhere.
pub const SESSION_WINDOW: usize = 1024;
pub const SESSION_WINDOW_BYTES: usize = 4 * 1024 * 1024;

/// The most bytes of commands in one message of a mount. Only a whole message is a sign of life, and a link of 1 Mbit/s
/// carries this one in 2 s.
pub const COMMANDS_MESSAGE_BYTES: usize = 256 * 1024;

/// The most commands in one Raft entry, and their bytes together.
pub const BATCH_COMMANDS_MAX: usize = 1024;
pub const BATCH_BYTES_MAX: usize = 1024 * 1024;
/// The number of bytes that a session may add to the log before the next session's turn: one inline write of the
/// largest size.
pub const TURN_BYTES: usize = INLINE_WRITE_MAX;
/// The most commands that a leader proposes before earlier ones are committed, and their bytes. A new command waits for
/// all of these, even in its session's turn. With a round trip of 100 ms they allow 40 MB, or 40,000 commands, a
/// second.
pub const AHEAD_COMMANDS_MAX: usize = 4096;
pub const AHEAD_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The most bytes of programs' writes that may wait in one mount's process: far more than are ever on their way to a
/// node at once. Further writes wait in the kernel, where their programs can be killed meanwhile.
pub const WAITING_WRITES_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The time after which a silent session expires and is fenced (milliseconds).
pub const SESSION_LEASE_MS: u64 = 10_000;
/// The interval of a mount's keepalives (milliseconds): three chances within a lease, and a margin.
pub const KEEPALIVE_MS: u64 = 2_000;
/// The most unheard sessions that a leader names in a beat. The next leader gives the others a whole lease.
pub const UNHEARD_MAX: usize = 1_024;
/// The most bytes that one copy_file_range command copies.
pub const COPY_MAX: u64 = 16 * 1024 * 1024;
/// The free space that a disk must keep (bytes). With less, a node refuses commands that grow the file system, so that
/// the log, the state and deletions always have room.
pub const DISK_RESERVE: u64 = 256 * 1024 * 1024;
/// The most locks on one object, held and awaited; further ones fail with ENOLCK. Every change of a lock reads and
/// writes all of them.
pub const LOCKS_MAX: usize = 4096;
/// The most waiting requests that a search for deadlocks follows. A longer chain does not count as a deadlock. Linux
/// follows 10.
pub const LOCK_CHAIN_MAX: usize = 64;
/// The most rounds in which released locks are granted to waiting requests. A further round is only needed if a grant
/// itself released another lock.
pub const GRANT_PASSES_MAX: usize = 8;
/// The most locks that one step reads when a session ends.
pub const ENDED_LOCKS_MAX: usize = 4096;

/// The most removed files about which the leader asks the mounts in one round.
pub const ORPHANS_AT_ONCE: usize = 8_192;

/// The most rows in the access list. The list is one value of the state, with about 150 bytes for each row.
pub const GUESTS_MAX: usize = 1024;

/// The most directories that are read to find out whether a restricted mount may use an object, and the most names of
/// a file that are tried. Beyond these, the answer is no.
pub const REACH_DIRECTORIES_MAX: usize = 1024;
pub const REACH_NAMES_MAX: usize = 256;

/// The time for which a renewal lets a mount use its delegations (microseconds).
pub const DELEGATION_LEASE_US: u64 = 2_000_000;

/// The most objects that one command delegates or returns, and the most names that come with them. All their records
/// travel in one reply.
pub const DELEGATED_AT_ONCE: usize = 1_024;

/// The number of inode numbers that a session reserves at a time: enough for two full journals.
pub const RESERVED_AT_ONCE: u64 = 8_192;

/// The most objects that a mount keeps delegated, and the names in them for which it has room however small its cache
/// is: about 40 MB of its memory.
pub const DELEGATED_MAX: usize = 32_768;
pub const DELEGATED_NAMES_MIN: usize = 131_072;

/// The most offers of a handover that a mount sends in one step, and that wait for tokens at its node.
pub const OFFERS_MAX: usize = 8;

/// The most commands in a mount's journal, and their bytes. An `fsync` and a recall wait for all of them.
pub const JOURNAL_COMMANDS_MAX: usize = 4_096;
pub const JOURNAL_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The free space that disks need for mounts to work ahead (bytes), beyond the latest writes. A mount hears of a full
/// disk only with the next renewal of its lease, and all writes that it has accepted until then must still fit.
pub const ROOM_TO_WORK_AHEAD: u64 = 2 * 1024 * 1024 * 1024;
/// The time after which the leader knows of a change in a disk's free space, in microseconds.
pub const SPACE_KNOWN_WITHIN_US: u64 = 4_000_000;

/// The longest write that a mount makes ahead. Before format 30, no merged write is longer either.
pub const REPLAYED_WRITE_MAX: usize = 1024 * 1024;
/// The most bytes of merged writes in one command. They travel inside the command if no slices can be stored.
pub const MERGED_BYTES_MAX: usize = SLICE_MAX;
/// The most files in one command with joint writes.
pub const JOINT_WRITES_MAX: usize = 32;
/// The longest file that a mount copies ahead: 1 MiB. One operation has to reach all its extents, and appends leave fewer
/// than two for each piece.
pub const REPLAYED_COPY_MAX: u64 = EXTENTS_AT_ONCE as u64 / 2 * INLINE_PIECE;
/// The most bytes that a mount cuts off a file ahead. The nodes may have to free all their extents before they can replay
/// later writes to the file, and the whole log waits meanwhile. These bytes take 32 steps if they were written in pages.
pub const REPLAYED_CUT_MAX: u64 = 64 * 1024 * 1024;

/// The longest pause within a pattern of calls from which a mount guesses the next ones. A person who types `ls` twice
/// starts no walk.
pub const PATTERN_US: u64 = 1_000_000;
