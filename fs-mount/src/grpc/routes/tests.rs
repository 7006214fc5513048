use super::*;

const LEN: usize = (1 << 20) - OVERHEAD as usize;
const PUT: Transfer<'_> = Transfer::Put { len: LEN };
const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const GET: Transfer<'_> = Transfer::Get { len: LEN, holders: &ALL };

/// A mount whose home is node 1.
struct World {
    routes: Routes<()>,
    now: Instant,
}

fn offer(nodes: u64) -> Offer {
    let others = (2..=nodes).map(|node| (NodeId(node), format!("host-{node}")));
    Offer { home: Some(NodeId(1)), others: others.collect(), take_puts: true }
}

impl World {
    fn of(offer: Offer) -> World {
        let mut world = World { routes: Routes::new(), now: Instant::now() };
        world.routes.offered(offer, world.now);
        world
    }

    /// Lets time pass, after which three nodes are on offer.
    fn pass(&mut self, time: Duration) {
        self.now += time;
        self.routes.offered(offer(3), self.now);
    }

    /// Connects to the nodes that are due, and returns them.
    fn dial(&mut self, transfer: Transfer<'_>) -> Vec<u64> {
        let due = self.routes.dial_for(transfer, self.now);
        due.iter().for_each(|(node, _)| self.routes.set_connection(*node, Some(()), self.now));
        due.into_iter().map(|(node, _)| node.0).collect()
    }

    fn begin(&mut self, transfer: Transfer<'_>) -> (u64, UnderWay) {
        match self.routes.begin_detour(transfer, self.now) {
            Some((detour, under_way)) => (detour.node.0, under_way),
            None => (1, self.routes.begin_at_home(transfer, self.now)),
        }
    }

    /// Measures nodes 1 to 3, which need these milliseconds for one transfer.
    fn measure(&mut self, transfer: Transfer<'_>, millis: [u64; 3]) {
        self.dial(transfer);
        for (expected, millis) in (1..).zip(millis) {
            let (node, under_way) = self.begin(transfer);
            assert_eq!(node, expected);
            self.pass(Duration::from_millis(millis));
            under_way.arrived(self.now);
        }
    }

    /// Returns how many of nine transfers at once go to each of nodes 1 to 3.
    fn shares(&mut self, transfer: Transfer<'_>) -> [usize; 3] {
        let all = [(); 9].map(|()| self.begin(transfer));
        [1, 2, 3].map(|node| all.iter().filter(|(to, _)| *to == node).count())
    }
}

#[test]
fn nodes_get_transfers_in_proportion_to_their_speed() {
    for (millis, shares) in [([10; 3], [3; 3]), ([10, 21, 500], [6, 3, 0]), ([10, 1, 10], [0, 9, 0])] {
        let mut world = World::of(offer(3));
        world.measure(GET, millis);
        assert_eq!(world.shares(GET), shares);
        assert_eq!(world.shares(PUT), [9, 0, 0], "writes have paces of their own");
    }
}

#[test]
fn a_node_without_a_recent_pace_gets_one_transfer_at_a_time() {
    let mut world = World::of(offer(3));
    world.measure(PUT, [1, 500, 500]);
    assert_eq!(world.shares(PUT), [9, 0, 0]);
    world.pass(REMEMBERED);
    world.dial(PUT);
    assert_eq!(world.shares(PUT), [7, 1, 1]);
}

#[test]
fn a_home_without_a_replica_relays_only_reads_that_would_be_much_slower_elsewhere() {
    let mut world = World::of(offer(3));
    world.measure(GET, [11, 10, 500]);
    let shares = [2, 3, 4].map(|node| world.shares(Transfer::Get { len: LEN, holders: &[NodeId(node)] }));
    assert_eq!(shares, [[1, 8, 0], [9, 0, 0], [9, 0, 0]]);
}

#[test]
fn a_late_node_gets_transfers_again_once_home_is_as_slow() {
    let mut world = World::of(offer(3));
    world.measure(GET, [20, 10, 5_000]);
    let (Detour { node, patience, .. }, under_way) = world.routes.begin_detour(GET, world.now).unwrap();
    assert_eq!((node, patience), (NodeId(2), Duration::from_millis(330)));
    world.now += patience;
    under_way.note_late(world.now);
    drop(under_way);
    assert_eq!(world.shares(GET), [9, 0, 0]);
    let (_, at_home) = world.begin(GET);
    world.pass(Duration::from_secs(3));
    at_home.arrived(world.now);
    assert_eq!(world.shares(GET), [4, 5, 0]);
}

#[test]
fn a_node_is_dialled_again_only_some_time_after_a_failure() {
    let mut world = World::of(offer(3));
    world.measure(PUT, [10; 3]);
    world.routes.set_connection(NodeId(2), None, world.now);
    world.routes.offered(offer(3), world.now);
    assert_eq!((world.dial(PUT), world.shares(PUT)), (vec![], [5, 0, 4]));
    world.pass(REMEMBERED);
    assert_eq!(world.routes.dial_for(PUT, world.now).len(), 2);
    assert!(world.dial(PUT).is_empty(), "one attempt is under way");
}

#[test]
fn a_node_gets_nothing_without_a_fresh_offer_and_keeps_its_pace_meanwhile() {
    let mut world = World::of(offer(3));
    world.measure(PUT, [10, 10, 21]);
    world.routes.offered(offer(2), world.now);
    assert_eq!(world.shares(PUT), [5, 4, 0]);
    world.now += OFFER_LASTS;
    assert_eq!(world.shares(PUT), [9, 0, 0]);
    world.pass(Duration::ZERO);
    assert_eq!(world.shares(PUT), [4, 4, 1]);
}

#[test]
fn few_nodes_take_new_slices_and_only_if_the_offer_says_so() {
    assert_eq!(World::of(offer(30)).dial(PUT), [2, 3, 4]);
    let mut world = World::of(Offer { take_puts: false, ..offer(3) });
    assert_eq!((world.dial(PUT), world.dial(GET)), (vec![], vec![2, 3]));
}
