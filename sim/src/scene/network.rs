//! The network between machines: delay, loss, repetition, reordering, and cuts in one or both directions.

use crate::rng::Rng;
use std::collections::BTreeSet;

/// A machine with an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Address {
    Node(usize),
    Mount(usize),
}

#[derive(Debug)]
pub(crate) struct Network {
    /// Cut directions: nothing gets from the first machine to the second.
    cut: BTreeSet<(Address, Address)>,
    pub(crate) loss_per_mille: u64,
    pub(crate) repeat_per_mille: u64,
    pub(crate) delay_us: u64,
    /// The factor by which everything between nodes takes longer.
    pub(crate) slow: u64,
    /// The machines at a second site, and the time that a message needs between the two sites.
    far: BTreeSet<Address>,
    distance_us: u64,
}

impl Network {
    pub(crate) fn new(delay_us: u64) -> Network {
        let (cut, far) = Default::default();
        Network { cut, loss_per_mille: 0, repeat_per_mille: 0, delay_us, slow: 1, far, distance_us: 0 }
    }

    /// Returns a network with two sites. The second one has the second mount, and perhaps a node and more mounts.
    pub(crate) fn with_two_sites(rng: &mut Rng) -> Network {
        let others = [Address::Node(0), Address::Mount(2), Address::Mount(3)];
        let far = others.into_iter().filter(|_| rng.one_in(2)).chain([Address::Mount(1)]).collect();
        Network { far, distance_us: [2_000, 30_000, 100_000, 100_000][rng.below(4)], ..Network::new(200) }
    }

    pub(crate) fn distance(&self, a: Address, b: Address) -> u64 {
        if self.far.contains(&a) == self.far.contains(&b) { 0 } else { self.distance_us }
    }

    pub(crate) fn cut(&mut self, from: Address, to: Address) {
        self.cut.insert((from, to));
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    /// Ends losses, repetitions and slowness. Cuts stay.
    pub(crate) fn work_normally(&mut self) {
        self.slow = 1;
        self.loss_per_mille = 0;
        self.repeat_per_mille = 0;
    }

    pub(crate) fn reaches(&self, from: Address, to: Address) -> bool {
        !self.cut.contains(&(from, to))
    }

    pub(crate) fn both_ways(&self, a: Address, b: Address) -> bool {
        self.reaches(a, b) && self.reaches(b, a)
    }

    /// Returns the delays after which a message and perhaps its repetition arrive. A lost message has none.
    pub(crate) fn deliveries(&self, rng: &mut Rng, from: Address, to: Address) -> [Option<u64>; 2] {
        if !self.reaches(from, to) || rng.per_mille(self.loss_per_mille) {
            return [None, None];
        }
        // Two sites have no faults, and a connection that does not break keeps the order of its messages.
        if !self.far.is_empty() {
            return [Some(self.delay_us + self.distance(from, to)), None];
        }
        let second = rng.per_mille(self.repeat_per_mille).then(|| rng.delay(self.delay_us * 20));
        [Some(rng.delay(self.delay_us) * self.slow), second]
    }
}
