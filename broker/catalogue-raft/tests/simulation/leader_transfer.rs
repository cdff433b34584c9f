//! Tests that a retiring leader transfers the leadership without waiting for a tick.

use felix_catalogue_raft::{Availability, Log, RaftNode};

use crate::ledger::Ledger;

/// Delivers all messages between the nodes. The id of a node is its position in the list, counted from 1.
fn exchange(nodes: &mut [RaftNode<Ledger>; 3]) {
    for from in (1..=3).cycle().take(60) {
        for (to, bytes) in nodes[from - 1].take_output().unwrap().messages {
            nodes[to as usize - 1].receive(from as u64, &bytes);
        }
    }
}

#[test]
fn a_retired_leader_transfers_leadership_at_once() {
    let mut nodes = [1, 2, 3].map(|id| RaftNode::open(id, Log::empty(), id));
    nodes[0].bootstrap(
        Ledger::default().next(0, [1, 2, 3].map(|id| (id, Availability::Available)).into()),
        0,
    );
    for _ in 0..10 {
        nodes[0].tick();
        exchange(&mut nodes);
    }
    assert_eq!(nodes.each_ref().map(RaftNode::leader), [Some(1); 3]);
    nodes[0].retire();
    exchange(&mut nodes);
    assert_eq!(nodes.each_ref().map(RaftNode::leader), [Some(2); 3]);
}
