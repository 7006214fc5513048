//! Delegations while the leader or a holder's rights change.

use super::*;
use crate::types::{AccessChange, AccessOrder, Invite, Principal, Rights, Space};

impl Cluster {
    /// Returns whether the leader carries this order out at once.
    fn changes_access(&mut self, change: AccessChange) -> bool {
        let leader = self.leader();
        let revision = self.machine(leader).here.state.access().revision;
        self.peers.get_mut(&leader).unwrap().inbox.push(Input::Access(AccessOrder { request: 0, revision, change }));
        self.settle();
        self.pass(200_000);
        self.machine(leader).here.state.access().revision > revision
    }
}

/// Admits a guest, and attaches its mount. Returns the mount's session, and an order that makes the guest read-only.
fn attach_guest(cluster: &mut Cluster, node: NodeId) -> (SessionId, AccessChange) {
    let (name, ticket) = (String::from("laptop"), [1; 32]);
    let invite = Invite { name: name.clone(), rights: Rights::USUAL, by: String::new(), ticket, within: 60 };
    assert!(cluster.changes_access(AccessChange::Invite(invite)));
    assert!(cluster.changes_access(AccessChange::Admit { ticket, key: [2; 32] }));
    let (guest, _) = cluster.machine(node).here.state.access().find(|_| true).unwrap();
    cluster.peers.get_mut(&node).unwrap().inbox.push(Input::MountIs(B, Principal::Guest(guest)));
    (cluster.attach_at(node, B), AccessChange::Set { name, rights: Rights { read_only: true, ..Rights::USUAL } })
}

#[test]
fn a_guest_gets_no_first_lease_while_its_restriction_is_on_its_way() {
    for is_restricted in [false, true] {
        let (mut cluster, ..) = with_files();
        let (leader, space) = (cluster.leader(), Space { total: 1 << 40, free: 1 << 39 });
        cluster.peers.values_mut().for_each(|peer| peer.inbox.push(Input::Space(space)));
        cluster.pass(2_500_000);
        let (_, change) = attach_guest(&mut cluster, leader);
        let order = AccessOrder { request: 0, revision: cluster.machine(leader).here.state.access().revision, change };
        cluster.peers.get_mut(&leader).unwrap().inbox.extend(is_restricted.then_some(Input::Access(order)));
        cluster.says_at(leader, B, ToNode::Ask { id: 1, cred: Cred::ROOT, query: GetTerms {}.into(), keep: false });
        let has_lease = cluster.told(B).into_iter().find_map(|told| match told {
            ToMount::Answer { reply: Reply::Done(Answer::Terms(terms)), .. } => Some(terms.lasts > 0),
            _ => None,
        });
        assert_eq!(has_lease, Some(!is_restricted));
    }
}

#[test]
fn a_new_leader_gives_a_guest_time_to_send_its_changes_before_it_is_restricted() {
    let (mut cluster, node, _) = with_files();
    let (holder, restriction) = attach_guest(&mut cluster, node);
    cluster.says_at(node, B, delegate(&FILES, holder, 1));
    cluster.pass_with(node, A, 200_000);
    assert_eq!(cluster.machine(node).here.state.holder(FILES[0]), Some(holder));

    cluster.elect();
    assert!(!cluster.changes_access(restriction.clone()));
    assert!((0..20).any(|_| cluster.changes_access(restriction.clone())));
}

/// The next leader may have got the object from its maker's journal.
#[test]
fn a_leader_that_is_cut_off_does_not_say_that_a_reserved_number_is_unused() {
    let (mut cluster, node, session) = with_files();
    let old = cluster.leader();
    cluster.attach_at(old, B);
    cluster.says_at(node, A, ToNode::Commands(vec![Command { op: Reserve {}.into(), ..Cluster::mkdir(session, 5) }]));
    cluster.pass(200_000);
    let query = Lookup { dir: Ino(100), name: LookupName::Dot }.into();
    cluster.says_at(old, B, ToNode::Ask { id: 1, cred: Cred::ROOT, query, keep: false });
    cluster.cut.insert(old);
    cluster.pass(4_000_000);
    let told = cluster.told(B);
    assert!(!told.iter().any(|message| matches!(message, ToMount::Answer { .. })), "{told:?}");
}

#[test]
fn a_node_that_leads_again_has_no_claims_of_its_last_term() {
    let (mut cluster, node, far) = with_files();
    let leader = cluster.leader();
    let holder = cluster.attach_at(leader, B);
    let command = |op: Op, session, number| ToNode::Commands(vec![Command { op, ..Cluster::mkdir(session, number) }]);
    cluster.says_at(node, A, ToNode::Empty);
    cluster.says_at(leader, B, delegate(&[DIR, FILES[0]], holder, 1));
    cluster.pass_with(node, A, 200_000);
    cluster.says_at(node, A, command(Unlink { dir: DIR, name: name("a") }.into(), far, 5));
    cluster.pass_with(node, A, 200_000);
    cluster.says_at(leader, B, command(Return { dirs: Vec::new(), others: vec![FILES[0]] }.into(), holder, 2));
    cluster.pass_with(node, A, 200_000);

    assert!((0..30).any(|_| cluster.elect() == leader));
    cluster.pass_with(leader, B, 4_000_000);
    cluster.says_at(leader, B, delegate(&FILES[..1], holder, 3));
    cluster.pass(200_000);
    assert_eq!(cluster.machine(leader).here.state.holder(FILES[0]), Some(holder));
}
