//! Deliberate mistakes in the simulated shells around the machines. They prove that the checkers find such mistakes.

/// A mistake of a shell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Planted {
    /// A node reports that its log is on disk before it is.
    EarlyPersisted,
    /// A node answers queries from its own state, even if another node leads.
    StaleReader,
    /// Replicas acknowledge a slice without storing it.
    SliceNotStored,
    /// A node acknowledges a slice before it is synced.
    SliceUnsynced,
    /// The connection between a mount and its node delivers a command twice, the second time with a new number.
    CommandTwice,
    /// A node that lost its disk claims that it may vote. This is rarely found: entries are only lost if the node votes
    /// for another one that lacks them, before it has caught up and while the third node is gone. 1,500 small seeds do
    /// not get there, but the node's own tests do.
    WipedMember,
    /// A node is started with an old backup of its disk, and continues as if nothing was missing.
    OldDisk,
    /// One node's state store loses a change.
    LostChange,
    /// A mount's answer to "who holds" omits its open files.
    ForgottenOpen,
    /// A mount treats a lock request that still waits as granted.
    LockBeforeItsTurn,
    /// A mount treats an `flock` as an `fcntl` lock.
    LockKindMistaken,
    /// A mount reports that it gave copies back, and continues to use them.
    RecallUnheeded,
    /// A mount's lease lasts five times as long as the leader said.
    LongLease,
    /// The records on which an answer rests reach the mount after messages that were sent later.
    LateFacts,
    /// A kernel reports that it forgot something, but keeps it.
    KernelKeeps,
    /// A kernel reports that it forgot something before it does.
    EarlyForgot,
    /// A kernel names the same thread for the calls of all programs.
    ThreadsMixedUp,
    /// A kernel keeps the names of a listing for a second longer than it may.
    ListedNamesKept,
    /// A kernel keeps the attributes of a listing for a second longer than it may.
    ListedAttributesKept,
    /// A kernel keeps the entries of a listing though the mount has no copies of them.
    ListingUncovered,
    /// A kernel keeps a missing name though the mount has no copy of that name, as when a listing has denied it.
    DenialUncovered,
    /// A kernel keeps the subdirectories of a listing for a second longer than it may.
    ListedDirectoriesKept,
    /// A recall misses the copy of the name of a file that came with a listing.
    ListedNameUnrecalled,
    /// A recall misses the copy of the rights of a file that came with a listing.
    ListedRightsUnrecalled,
    /// A recall misses the copy of the attributes of a file that came with a listing.
    ListedFileUnrecalled,
    /// A mount takes a layout for that of the next version of its file.
    LayoutOutlivesChange,
    /// A kernel keeps pages that it was told to forget.
    PagesKept,
    /// A mount whose lease ends does not make its kernel forget pages.
    PagesOutliveLease,
    /// Every node lets mounts use their copies, even if it does not lead.
    LeaseOfAnybody,
    /// A node's lease lasts five times as long as the leader said.
    LongNodeLease,
    /// Messages about tokens between nodes get lost, but their arrival is confirmed.
    TokensSwallowed,
    /// Nobody checks the checksums of slices.
    DamageServed,
    /// A node claims that the small writes that it stored as a slice are still the current ones.
    MergedUnseen,
    /// A node deletes a slice that it stored for a merge at its next walk, because nothing refers to it yet.
    MergedDropped,
    /// A node takes a guest for an operator. This needs a plan with guests.
    GuestUnnamed,
    /// A write to a file gets into the log before an earlier copy of that file. This needs `--ahead --copies`.
    WriteOvertakesCopy,
    /// A mount returns an object before it has sent its last change.
    ReturnOvertakes,
    /// Questions are answered beside the machine, without a look at the delegations.
    ReaderIgnoresHolder,
    /// A leader after the first one answers as if nothing was delegated.
    LeaderForgetsHolders,
    /// An `fsync` does not wait for the journal.
    SyncDoesNotWait,
    /// A mount works ahead long after its lease has ended.
    LongDelegationLease,
    /// An object is delegated although other mounts keep their copies.
    DelegatedDespiteCopies,
    /// A mount goes on with its records for a while after its session has ended.
    FencedKeepsRecords,
    /// A mount uses inode numbers that another session has reserved.
    NumbersUsedTwice,
    /// A change of a name gets into the log before an earlier write.
    NameOvertakesBytes,
    /// The locks that a mount has granted by itself never reach the log.
    LocksStayAtMount,
    /// A kernel keeps the name that was made last, though it is told to forget it.
    MadeNameKept,
    /// A kernel keeps the attributes of an object that was made ahead for a second longer than it may.
    MadeAttributesKept,
    /// A kernel keeps a new name in a delegated directory for a second beyond its longer time.
    OwnNameKept,
    /// A mount keeps copies after a return, though its node does not list them.
    KeptUnlisted,
    /// A recall misses the copies of files that came with a listing of the mount's own directory.
    LentToHolderUnrecalled,
    /// A read does not send the notice about an append that the mount has put off.
    PutOffNoticeLost,
    /// A command with joint writes lacks the last of them.
    JointWriteLost,
    /// An `fsync` after a loss succeeds.
    LossUnreported,
    /// A kernel keeps the pages of files that programs have changed through mappings. This needs `--mappings`.
    MappedPagesKept,
}

impl Planted {
    /// The mistakes that need a plan with mounts that work ahead.
    pub const AHEAD: [Planted; 18] = [
        Planted::ReturnOvertakes,
        Planted::ReaderIgnoresHolder,
        Planted::LeaderForgetsHolders,
        Planted::SyncDoesNotWait,
        Planted::LongDelegationLease,
        Planted::DelegatedDespiteCopies,
        Planted::FencedKeepsRecords,
        Planted::NumbersUsedTwice,
        Planted::NameOvertakesBytes,
        Planted::LocksStayAtMount,
        Planted::MadeNameKept,
        Planted::MadeAttributesKept,
        Planted::OwnNameKept,
        Planted::KeptUnlisted,
        Planted::LentToHolderUnrecalled,
        Planted::PutOffNoticeLost,
        Planted::JointWriteLost,
        Planted::LossUnreported,
    ];
}
