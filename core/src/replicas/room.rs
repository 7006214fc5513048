//! The amount of file data that several disks can keep together, with the wanted number of replicas.

use super::placement::{enough_replicas, replicas_wanted};
use crate::limits::DISK_RESERVE;
use crate::types::Space;
use std::cmp::Reverse;

/// Returns the part of a disk that may hold file data.
pub(super) fn for_data(space: Space) -> Space {
    Space { total: space.total.saturating_sub(DISK_RESERVE), free: space.free.saturating_sub(DISK_RESERVE) }
}

/// Returns the amount of data that these disks can store with the wanted number of replicas. If that is nothing,
/// returns the amount with the smallest permitted number of replicas.
pub fn room_for_all(disks: &[Space]) -> Space {
    let most =
        |replicas, part: fn(Space) -> u64| most_of(replicas, disks.iter().map(|disk| part(for_data(*disk))).collect());
    let all = |replicas| Space { total: most(replicas, |disk| disk.total), free: most(replicas, |disk| disk.free) };
    let room = all(replicas_wanted(disks.len()));
    if room.free > 0 { room } else { all(enough_replicas(disks.len())) }
}

/// Returns the largest amount of data of which these disks can keep `replicas` replicas, each on another disk. A disk
/// that is larger than this amount is of no more use than one of exactly this size. So each of the largest disks may
/// count for one replica only.
fn most_of(replicas: usize, mut disks: Vec<u64>) -> u64 {
    disks.sort_by_key(|disk| Reverse(*disk));
    let sum = |from: usize| disks[from..].iter().map(|disk| u128::from(*disk)).sum::<u128>();
    let each = (0..replicas).map(|large| sum(large) / (replicas - large) as u128).min();
    each.map_or(0, |most| u64::try_from(most).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn free_disk(free: u64) -> Space {
        Space { total: 100 << 30, free: free + DISK_RESERVE }
    }

    #[test]
    fn room_is_what_can_be_kept_on_different_disks() {
        let room = |free: &[u64]| room_for_all(&free.iter().map(|free| free_disk(*free)).collect::<Vec<_>>()).free;
        assert_eq!(room(&[]), 0);
        assert_eq!(room(&[7]), 7);
        assert_eq!(room(&[9, 5]), 5);
        assert_eq!(room(&[9, 6, 3]), 3);
        assert_eq!(room(&[9, 6, 0]), 6, "two replicas have to do");
        assert_eq!(room(&[9, 0, 0]), 0);
        assert_eq!(room(&[6, 6, 6, 6]), 8);
        assert_eq!(room(&[90, 6, 6, 6]), 9, "two of three replicas are on the smaller ones");
    }

    proptest! {
        #[test]
        fn no_more_is_free_than_there_is(disks in prop::collection::vec((0_u64..9 << 30, 0_u64..9 << 30), 0..6)) {
            let space = |(one, other): (u64, u64)| Space { total: one.max(other), free: one.min(other) };
            let room = room_for_all(&disks.into_iter().map(space).collect::<Vec<_>>());
            prop_assert!(room.free <= room.total, "{:?}", room);
        }
    }
}
