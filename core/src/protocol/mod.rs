//! # The protocol between nodes
//!
//! Nodes send each other messages ([`ToPeer`]), which may get lost, and agree on a log, whose entries are batches of
//! items ([`Batch`]). Both are data without behaviour; `proto` gives the messages their form on the wire.

mod batch;
mod messages;
mod version;

pub use batch::{Batch, Item};
pub use messages::{Parcel, Roster, Seat, ToPeer, TreeId, Unheard, Walked, WhyOver};
pub(crate) use version::{
    BOUNDS_FORWARDS, DELEGATES_LARGE, DELEGATES_LOCKS, GIVES_WAY, HANDS_OVER, HIDES_REAPED, INHERITS_SLICES,
    JOINS_WRITES, LISTS_RANGES, LONG_EXTENTS, MERGES_BY_SIPHASH, NAMES_SERVICES, REFUSES_AFTER_RETURN,
    REPLAYS_COPY_RANGE, REPLAYS_LONG_WRITES, RESETS_CTIME, RETURNS_GATES, REVOKES_SOME, SETTLES_SEVERAL, UNNAMED,
    WRITES_WITHIN, newest_of,
};
pub use version::{
    COMPARES_ALL_KEYS, DELEGATES, KNOWS_GUESTS, LIMITS_BYTES, NEWEST, Speaks, Unspoken, Written, all_spoken,
    decode_batch, encode_batch,
};
