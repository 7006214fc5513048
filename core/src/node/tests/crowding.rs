//! A node that holds many tokens makes room for new ones.

use super::tokens::in_a_tree;
use super::*;
use crate::meta::ops::{Lookup, LookupName, ReadDir};
use crate::types::{Cookie, Object};

const A: Conn = Conn(31);
const MAKER: Conn = Conn(32);
const MADE: u64 = 30;

/// A follower whose mount has copies of everything in the root directory.
struct Crowd {
    cluster: Cluster,
    node: NodeId,
    inos: Vec<Ino>,
}

impl Crowd {
    fn new(tokens_kept: usize) -> Crowd {
        let mut cluster = in_a_tree(3);
        let ([node, _], leader) = (cluster.followers(), cluster.leader());
        cluster.peers.get_mut(&node).unwrap().machine.here.consensus.config.tokens_kept = tokens_kept;
        let session = cluster.attach_at(leader, MAKER);
        cluster.says_at(leader, MAKER, ToNode::Empty);
        (1..=MADE).for_each(|number| _ = cluster.makes(leader, MAKER, session, number));
        cluster.pass(2_000_000);
        cluster.attach_at(node, A);
        let mut crowd = Crowd { cluster, node, inos: Vec::new() };
        let all = ReadDir { ino: Ino::ROOT, after: Cookie(0), max: 100, attrs: false };
        let Answer::Listing { entries, .. } = crowd.asks(all.into()) else { panic!("no listing") };
        for entry in entries {
            crowd.asks(Lookup { dir: Ino::ROOT, name: LookupName::Name(entry.name) }.into());
            crowd.inos.push(entry.ino);
        }
        assert_eq!(crowd.held(), MADE + 1);
        crowd
    }

    fn asks(&mut self, query: Query) -> Answer {
        self.cluster.says_at(self.node, A, ToNode::Ask { id: 1, cred: Cred::ROOT, query, keep: true });
        let answer = |m| if let ToMount::Answer { reply: Reply::Done(answer), .. } = m { Some(answer) } else { None };
        self.cluster.told(A).into_iter().find_map(answer).expect("an answer")
    }

    /// Lets two seconds pass, in which the mount keeps its lease. Returns the recalled objects.
    fn rests(&mut self) -> Vec<Object> {
        for _ in 0..20 {
            self.cluster.pass(100_000);
            self.cluster.says_at(self.node, A, ToNode::Renew { sent: 7 });
        }
        let recalled = |m| if let ToMount::Recall(objects) = m { objects } else { Vec::new() };
        self.cluster.told(A).into_iter().flat_map(recalled).collect()
    }

    fn held(&self) -> u64 {
        self.cluster.machine(self.node).status().tokens.held
    }
}

#[test]
fn a_crowded_node_lets_go_of_tokens_without_copies_early() {
    let held = |tokens_kept| {
        let mut crowd = Crowd::new(tokens_kept);
        let back = crowd.inos[20..].iter().flat_map(|ino| [Object::Whole(*ino), Object::Rights(*ino)]).collect();
        crowd.cluster.says_at(crowd.node, A, ToNode::GaveBack(back));
        assert_eq!(crowd.rests(), []);
        crowd.held()
    };
    assert_eq!([TOKENS_KEPT, 28].map(held), [MADE + 1, 28]);
}

#[test]
fn a_full_node_recalls_its_surplus_and_keeps_the_tokens_until_the_copies_are_back() {
    let mut crowd = Crowd::new(18);
    let recalled = crowd.rests();
    let inos = BTreeSet::from_iter(recalled.iter().map(Object::ino));
    assert_eq!((inos.len(), inos.contains(&Ino::ROOT)), (10, false));
    assert_eq!((crowd.rests(), crowd.held()), (Vec::new(), MADE + 1));

    crowd.cluster.says_at(crowd.node, A, ToNode::Returned(recalled));
    assert_eq!((crowd.rests(), crowd.held()), (Vec::new(), 21));
}

#[test]
fn a_token_that_is_used_again_after_its_recall_stays() {
    let mut crowd = Crowd::new(18);
    let recalled = crowd.rests();
    let (node, used) = (crowd.node, recalled[0].ino());
    crowd.cluster.says_at(node, A, ToNode::Returned(recalled));
    crowd.asks(GetAttr { ino: used }.into());
    crowd.cluster.pass(2 * TICK_US);
    let row = crowd.cluster.machine(node).tokens(used, 1).remove(0);
    assert_eq!((row.object, row.held.is_some(), crowd.held()), (used, true, 22));
}
