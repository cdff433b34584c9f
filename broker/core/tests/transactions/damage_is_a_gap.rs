//! If the log has lost the outcome of records, readers get a gap for them.

use felix_core::{Limits, Marker, ReplicatedState, StateUpdate, TransactionRefusal};
use felix_wire::{IncomingBatch, Reached};

use super::leader::{ABORT, COMMIT, Leader, NOW, transaction};

#[test]
fn a_lost_end_is_a_gap_for_the_records_of_its_transaction() {
    for has_successor in [false, true] {
        let mut leader = Leader::new(Reached::Synced);
        let unknown = leader.run(transaction(1, 1), COMMIT);
        let mut committed = vec![leader.run(transaction(2, 1), COMMIT)];
        committed.extend(has_successor.then(|| leader.run(transaction(1, 2), COMMIT)));
        leader.damage(unknown + 1);
        leader.crash();
        // The coordinator no longer knows the transaction.
        leader.mark(transaction(1, 1), ABORT);
        let received = leader.read();
        assert_eq!((received.records, received.gaps), (committed, vec![unknown]));
    }
}

#[test]
fn an_end_makes_up_for_a_lost_beginning() {
    let mut leader = Leader::new(Reached::Synced);
    let aborted = leader.run(transaction(1, 1), ABORT);
    let committed = leader.run(transaction(1, 2), COMMIT);
    leader.damage(aborted - 1);
    leader.damage(committed - 1);
    leader.crash();
    let received = leader.read();
    assert_eq!((received.records, received.gaps), (vec![committed], vec![]));
}

#[test]
fn an_open_transaction_whose_beginning_is_lost_has_to_abort() {
    let mut leader = Leader::new(Reached::Synced);
    let committed = leader.run(transaction(1, 1), COMMIT);
    leader.mark(transaction(1, 2), Marker::Begin);
    let open = leader.produce(1).unwrap();
    leader.damage(open - 1);
    leader.crash();
    assert_eq!(leader.read().records, [committed]);
    assert_eq!(leader.produce(1), Err(TransactionRefusal::CannotCommit));
    leader.mark(transaction(1, 2), ABORT);
    assert_eq!(leader.read().gaps, [open]);
}

#[test]
fn a_lost_page_is_a_gap_for_the_records_that_it_covers() {
    let mut leader = Leader::new(Reached::Synced);
    let aborted = Vec::from_iter((0..300).map(|number| leader.run(transaction(1, number), ABORT)));
    let page = leader
        .log
        .iter()
        .find(|batch| batch.control_key() == Some(b"aborted"));
    leader.damage(page.unwrap().base_offset().0);
    let received = leader.read();
    assert_eq!((received.records, &received.gaps[..]), (vec![], &aborted[..32]));
}

#[test]
fn the_loss_of_a_producers_only_marker_is_a_gap_for_its_records_alone() {
    for is_replica in [false, true] {
        let mut leader = Leader::new(Reached::Synced);
        leader.mark(transaction(1, 1), Marker::Begin);
        let open = leader.produce(1).unwrap();
        // A batch from a backup has the attribute too.
        let copied = leader
            .next_batch(2)
            .in_transaction(1)
            .stamp(&leader.log[0].stamp());
        let copied = IncomingBatch::check(copied.bytes()[..].into(), 1000).unwrap();
        let plain = leader.store(copied).unwrap();
        leader.damage(open - 1);
        leader.crash();
        if is_replica {
            let mut state = ReplicatedState::from_summary(&[], Limits::default());
            state.apply_hole();
            for batch in &leader.log {
                state.apply(&StateUpdate::of(batch));
            }
            leader.shard = state.leader_shard(leader.shard.config(), leader.shard.tail(), NOW);
        }
        assert!(leader.read().records.is_empty());
        leader.mark(transaction(1, 1), ABORT);
        let received = leader.read();
        assert_eq!((received.records, received.gaps), (vec![plain], vec![open]));
    }
}
