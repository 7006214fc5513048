//! The versions of the format: those that a build speaks, and the one in which an entry was written.
//!
//! Every entry of the log begins with the number of the version in which it was written. Any build can read that
//! number.

use super::Batch;
use crate::types::Undecodable;
use raft::eraftpb::Entry;
use std::fmt;

/// The versions that a build speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Speaks {
    pub oldest: u32,
    pub newest: u32,
}

impl Speaks {
    pub fn knows(&self, version: u32) -> bool {
        (self.oldest..=self.newest).contains(&version)
    }

    /// Returns an error if this build does not speak the version in which something was written.
    pub fn can_use(self, what: Written, found: u32) -> Result<(), Unspoken> {
        if self.knows(found) { Ok(()) } else { Err(Unspoken { what, found, speaks: self }) }
    }
}

/// The error for data in a version of the format that this build does not speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unspoken {
    pub what: Written,
    pub found: u32,
    pub speaks: Speaks,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    /// The entry of the log with this index.
    Entry(u64),
    State,
    /// A data folder, which records the newest version of its contents.
    Folder,
}

impl fmt::Display for Unspoken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Unspoken { what, found, speaks: Speaks { oldest, newest } } = self;
        match what {
            Written::Entry(index) => {
                write!(f, "entry {index} of the log was written by version {found} of the format")?
            }
            Written::State => write!(f, "the state was written by version {found} of the format")?,
            Written::Folder => write!(f, "it was written by version {found} of the format")?,
        }
        let again = "Nothing was touched";
        if found > newest {
            write!(f, ", and this baton knows {newest}: install the newer baton again. {again}")
        } else {
            write!(f, ", and this baton knows none before {oldest}: install the baton that wrote it. {again}")
        }
    }
}

impl std::error::Error for Unspoken {}

/// The first version in which the list of nodes names the services of each node.
pub(crate) const NAMES_SERVICES: u32 = 14;

/// The first version with an access list, and with sessions that belong to somebody.
pub const KNOWS_GUESTS: u32 = 15;

/// The first version with delegations.
pub const DELEGATES: u32 = 16;

/// The first version in which a row of the access list can have its own quota of bytes.
pub const LIMITS_BYTES: u32 = 17;

/// The first version in which a delegation covers the locks of its object.
pub(crate) const DELEGATES_LOCKS: u32 = 18;

/// The first version in which a directory of any size can be delegated.
pub(crate) const DELEGATES_LARGE: u32 = 19;

/// The first version in which an orphan is gone for programs as soon as the first of its extents are freed.
pub(crate) const HIDES_REAPED: u32 = 20;

/// The first version in which a silent holder loses the delegations that others wait for, and keeps its session.
pub(crate) const REVOKES_SOME: u32 = 21;

/// The first version in which a restricted mount's command is not refused by the outdated mode of a delegated object.
pub(crate) const REFUSES_AFTER_RETURN: u32 = 21;

/// The first version in which that holds for the directories above the object too.
pub(crate) const RETURNS_GATES: u32 = 22;

/// The first version in which a holder can keep copies of the objects that it returns.
pub(crate) const HANDS_OVER: u32 = 23;

/// The first version in which an inline extent may cross the boundary of a piece.
pub(crate) const LONG_EXTENTS: u32 = 24;

/// The first version in which a holder can copy a file ahead.
pub(crate) const REPLAYS_COPY_RANGE: u32 = 25;

/// The first version in which a change brings an object's ctime back from the future.
pub(crate) const RESETS_CTIME: u32 = 26;

/// The first version in which a holder's waiting command can give way to its return.
pub(crate) const GIVES_WAY: u32 = 27;

/// The first version in which a merge compares its bytes by SipHash.
pub(crate) const MERGES_BY_SIPHASH: u32 = 28;

/// The first version in which a copy can take the place of the removed file that a slice was written for.
pub(crate) const INHERITS_SLICES: u32 = 28;

/// The first version in which `fsck` compares the nodes' records of hard links and delegations too.
pub const COMPARES_ALL_KEYS: u32 = 28;

/// The first version in which one command can repeat writes to several files.
pub(crate) const JOINS_WRITES: u32 = 29;

/// The first version in which a replayed write can carry as many bytes as a slice.
pub(crate) const REPLAYS_LONG_WRITES: u32 = 30;

/// The first version in which a forwarded command waits while its session keeps too many unacknowledged records.
pub(crate) const BOUNDS_FORWARDS: u32 = 31;

/// The first version whose nodes list the allocated ranges of a file.
pub(crate) const LISTS_RANGES: u32 = 32;

/// The first version in which one step settles several covers.
pub(crate) const SETTLES_SEVERAL: u32 = 33;

/// The first version with writes that never make their file longer.
pub(crate) const WRITES_WITHIN: u32 = 33;

/// The newest version whose rules this build has.
pub const NEWEST: u32 = SETTLES_SEVERAL;

/// The version of old entries, which do not name their version. Such an entry begins with its timestamp, whose first
/// byte has had its highest bit set since 1970. The first byte of a version number never has.
pub(crate) const UNNAMED: u32 = 9;
const NAME_BYTES: usize = 2;

/// Returns the version in which an entry was written, or `None` for Raft's own entries, which are empty. Any build can
/// read this.
fn version_of(data: &[u8]) -> Option<u32> {
    let (name, _) = data.split_first_chunk::<NAME_BYTES>()?;
    let name = u16::from_be_bytes(*name);
    Some(if name >> 15 == 0 { u32::from(name) } else { UNNAMED })
}

/// Encodes an entry for the log. Returns `None` if it cannot be encoded.
pub fn encode_batch(version: u32, batch: &Batch) -> Option<Vec<u8>> {
    let name = u16::try_from(version).ok().filter(|name| name >> 15 == 0)?;
    postcard::serialize_with_flavor(batch, name.to_be_bytes().to_vec()).ok()
}

/// Returns the version in which an entry was written, and its content. This build must speak that version.
pub fn decode_batch(data: &[u8]) -> Result<(u32, Batch), Undecodable> {
    let version = version_of(data).ok_or(Undecodable::CutOff)?;
    Ok((version, postcard::from_bytes(&data[NAME_BYTES..])?))
}

/// Checks that this build speaks the version of each of these entries. Entries up to `applied` may be as old as they
/// like, because they are not applied again.
pub fn all_spoken(entries: &[Entry], applied: u64, speaks: Speaks) -> Result<(), Unspoken> {
    let unknown = |entry: &Entry| {
        let is_unknown = |found: &u32| *found > speaks.newest || (*found < speaks.oldest && entry.index > applied);
        let found = version_of(&entry.data).filter(is_unknown)?;
        Some(Unspoken { what: Written::Entry(entry.index), found, speaks })
    };
    entries.iter().find_map(unknown).map_or(Ok(()), Err)
}

/// Returns the newest version in which any of these entries was written, or 0 if there are none.
pub(crate) fn newest_of<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> u32 {
    entries.into_iter().filter_map(|entry| version_of(&entry.data)).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Item;
    use crate::types::Stamp;

    const SPEAKS: Speaks = Speaks { oldest: 10, newest: 11 };

    fn entry(data: Vec<u8>) -> Entry {
        Entry { index: 7, term: 1, data: data.into(), ..Entry::default() }
    }

    fn batch(secs: i64) -> Batch {
        Batch { stamp: Stamp::new(secs, 5), items: vec![Item::Raise(11)] }
    }

    #[test]
    fn an_entry_names_the_version_it_was_written_by() {
        for version in [10, 11] {
            let data = encode_batch(version, &batch(-3)).unwrap();
            assert_eq!(decode_batch(&data), Ok((version, batch(-3))));
            assert_eq!(all_spoken(&[entry(data), entry(Vec::new())], 0, SPEAKS), Ok(()));
        }
        assert_eq!(encode_batch(1 << 15, &batch(0)), None);
        assert_eq!([&[0][..], &[0, 30, 0x80]].map(decode_batch), [const { Err(Undecodable::CutOff) }; 2]);
    }

    #[test]
    fn the_version_of_another_builds_entry_is_named() {
        let later = entry([&12u16.to_be_bytes()[..], &[0xff; 30]].concat());
        let unspoken = all_spoken(&[later], 7, SPEAKS).unwrap_err();
        assert_eq!((unspoken.what, unspoken.found), (Written::Entry(7), 12));
        let said = unspoken.to_string();
        assert!(said.contains("version 12") && said.contains("knows 11: install the newer baton again"), "{said}");
        // A batch of today, by a build that named no version.
        let earlier = entry(postcard::to_vec(&batch(1_790_000_000)).unwrap());
        let unspoken = all_spoken(std::slice::from_ref(&earlier), 6, SPEAKS).unwrap_err();
        assert_eq!(unspoken.found, UNNAMED);
        assert!(unspoken.to_string().contains("knows none before 10"), "{unspoken}");
        assert_eq!(all_spoken(&[earlier], 7, SPEAKS), Ok(()), "it was applied");
    }
}
