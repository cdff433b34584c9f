//! A marker or a batch that comes late does not act on another transaction.

use bytes::BytesMut;
use felix_core::{
    Marker, Transaction,
    TransactionRefusal::{CannotCommit, MayBeLate, NotInTransaction},
};
use felix_wire::{BatchBuilder, ErrorCode, IncomingBatch, Nanos, ProducerEpoch, Reached};

use super::leader::{ABORT, COMMIT, Leader, transaction};
use crate::support::{batch, origin};

const AFTER_ABORT: Transaction = Transaction {
    follows_abort: true,
    ..transaction(1, 2)
};

#[test]
fn a_batch_needs_an_open_transaction_of_its_epoch() {
    let mut leader = Leader::new(Reached::Synced);
    leader.mark(transaction(1, 1), ABORT);
    leader.mark(transaction(1, 1), Marker::Begin);
    assert_eq!(leader.produce(1), Err(NotInTransaction));
    leader.mark(transaction(1, 2), Marker::Begin);
    let plain = leader.next_batch(1);
    assert_eq!(leader.store(plain), Err(NotInTransaction));
    leader.mark(
        Transaction {
            epoch: ProducerEpoch(1),
            ..transaction(1, 2)
        },
        ABORT,
    );
    let fenced = leader.next_batch(1).in_transaction(1);
    assert_eq!(leader.offer(fenced), None);
    let refusal = leader.acks.pop().unwrap().unwrap_err();
    assert_eq!((refusal.code, refusal.detail), (ErrorCode::Fenced, 1));
    // After a timeout, the coordinator gives a producer that aborts its epoch back.
    leader.mark(transaction(1, 3), Marker::Begin);
    assert!(leader.produce(1).is_ok());
}

#[test]
fn the_sequence_of_an_ended_transaction_fails_the_next_one_only_if_it_is_retried() {
    for (end, next) in [(ABORT, AFTER_ABORT), (COMMIT, transaction(1, 2))] {
        let mut leader = Leader::new(Reached::Synced);
        let batch = leader.next_batch(1);
        leader.run(transaction(1, 1), end);
        leader.mark(next, Marker::Begin);
        let acks = [1, 2, 2].map(|connection| leader.store(batch.clone().in_transaction(connection)));
        assert_eq!(acks, [Err(MayBeLate), Err(MayBeLate), Err(CannotCommit)]);
    }
}

#[test]
fn only_after_an_abort_each_connection_and_leader_costs_a_retry() {
    for (open, first) in [(transaction(1, 2), Ok(1)), (AFTER_ABORT, Err(MayBeLate))] {
        let mut leader = Leader::new(Reached::Synced);
        leader.mark(open, Marker::Begin);
        let batch = leader.next_batch(1);
        let acks = [1, 1, 1, 2, 2].map(|connection| leader.store(batch.clone().in_transaction(connection)));
        assert_eq!(acks, [first, Ok(1), Ok(1), first, Ok(1)]);
        leader.crash();
        leader.shard.open_publisher(open.producer, open.epoch, true);
        let acks = [2, 3, 3].map(|connection| leader.store(batch.clone().in_transaction(connection)));
        assert_eq!(acks, [first, first, Ok(1)]);
    }
}

#[test]
fn only_a_gap_that_the_shard_has_caused_is_retried() {
    let mut leader = Leader::new(Reached::Synced);
    leader.run(transaction(1, 1), ABORT);
    leader.mark(AFTER_ABORT, Marker::Begin);
    let numbered = |sequence| batch(origin(1, 0, sequence), 1, 1).in_transaction(1);
    let acks = [1, 2, 1, 3, 2, 4, 3, 4].map(|sequence| leader.store(numbered(sequence)));
    let retry = Err(MayBeLate);
    assert_eq!(acks, [retry, retry, Ok(4), retry, Ok(5), retry, Ok(6), Ok(7)]);
    assert_eq!(leader.offer(numbered(6)), None);
    assert_eq!(
        leader.acks.pop().unwrap().unwrap_err().code,
        ErrorCode::SequenceGap
    );
}

#[test]
fn a_client_with_unsafe_retries_needs_none_and_fails_if_its_first_batch_may_have_been_late() {
    // The sequence and the value's length of the batch on a newer connection.
    for (second, expected) in [((2, 1), Ok(5)), ((1, 1), Ok(4)), ((1, 2), Err(CannotCommit))] {
        for (has_restarted, has_summary) in [(false, false), (true, false), (true, true)] {
            let mut leader = Leader::new(Reached::Synced);
            leader.run(transaction(1, 1), ABORT);
            leader.mark(AFTER_ABORT, Marker::Begin);
            let sent = |connection, (sequence, value_len)| {
                let batch = batch(origin(1, 0, sequence), 1, value_len);
                batch.in_transaction(connection).with_unsafe_retries()
            };
            assert_eq!(leader.store(sent(2, (1, 1))), Ok(4));
            assert_eq!(leader.store(sent(1, (2, 1))), Err(MayBeLate));
            if has_summary {
                leader.summarize();
            }
            if has_restarted {
                leader.crash();
                leader
                    .shard
                    .open_publisher(AFTER_ABORT.producer, AFTER_ABORT.epoch, true);
            }
            assert_eq!(leader.store(sent(3, second)), expected, "{second:?}");
        }
    }
}

/// A batch of one record at this sequence, from a client with unsafe retries.
fn unsafe_batch(connection: u64, sequence: u64, value: &[u8]) -> IncomingBatch {
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
    builder.push(Nanos(0), None, [].into_iter(), value).unwrap();
    let sealed = builder.seal(origin(1, 0, sequence)).unwrap();
    let batch = IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1 << 20).unwrap();
    batch.in_transaction(connection).with_unsafe_retries()
}

fn after_an_abort() -> Leader {
    let mut leader = Leader::new(Reached::Synced);
    leader.run(transaction(1, 1), ABORT);
    leader.mark(AFTER_ABORT, Marker::Begin);
    leader
}

#[test]
fn no_batch_is_acknowledged_behind_one_that_uses_an_aborted_sequence_again() {
    let mut leader = after_an_abort();
    let acks = [0, 1].map(|sequence| leader.store(unsafe_batch(2, sequence, b"new")));
    assert_eq!(acks, [Err(MayBeLate), Err(MayBeLate)]);
}

#[test]
fn only_the_first_transaction_after_an_abort_compares_the_records_of_a_duplicate() {
    let mut leader = after_an_abort();
    leader.store(unsafe_batch(1, 1, b"paid=1")).unwrap();
    assert_eq!(leader.store(unsafe_batch(2, 1, b"paid=0")), Err(CannotCommit));

    // kafkajs gives the records of a retry new timestamps.
    leader.mark(AFTER_ABORT, COMMIT);
    leader.mark(
        Transaction {
            number: 3,
            ..AFTER_ABORT
        },
        Marker::Begin,
    );
    let stored = leader.store(unsafe_batch(2, 2, b"first try")).unwrap();
    assert_eq!(leader.store(unsafe_batch(3, 2, b"other try")), Ok(stored));
}

#[test]
fn the_stored_summary_knows_the_batches_of_the_first_transaction() {
    let mut leader = after_an_abort();
    leader.store(unsafe_batch(1, 1, b"paid=1")).unwrap();
    leader.summarize();
    leader.summary.0 = include_bytes!("../../../../tests/released/first-transaction-1/summary").to_vec();
    leader.crash();
    leader
        .shard
        .open_publisher(AFTER_ABORT.producer, AFTER_ABORT.epoch, true);
    let acks = [b"paid=1", b"paid=0"].map(|value| leader.store(unsafe_batch(2, 1, value)));
    assert_eq!(acks, [Ok(4), Err(CannotCommit)]);
}

#[test]
fn a_client_with_unsafe_retries_may_skip_sequences_only_with_its_first_batch() {
    let mut leader = Leader::new(Reached::Synced);
    leader.run(transaction(1, 1), ABORT);
    leader.mark(AFTER_ABORT, Marker::Begin);
    let numbered = |sequence| {
        let batch = batch(origin(1, 0, sequence), 1, 1);
        batch.in_transaction(1).with_unsafe_retries()
    };
    assert_eq!(
        [5, 6].map(|sequence| leader.store(numbered(sequence))),
        [Ok(4), Ok(5)]
    );
    assert_eq!(leader.offer(numbered(8)), None);
    assert_eq!(
        leader.acks.pop().unwrap().unwrap_err().code,
        ErrorCode::SequenceGap
    );
}

#[test]
fn after_an_abort_a_retry_may_skip_sequences_which_are_then_never_acknowledged() {
    let mut leader = Leader::new(Reached::Synced);
    leader.run(transaction(1, 1), ABORT);
    leader.mark(AFTER_ABORT, Marker::Begin);
    let numbered = |sequence| batch(origin(1, 0, sequence), 1, 1).in_transaction(1);
    let acks = [5, 5, 6, 4, 4].map(|sequence| leader.store(numbered(sequence)));
    assert_eq!(
        acks,
        [Err(MayBeLate), Ok(4), Ok(5), Err(MayBeLate), Err(CannotCommit)]
    );
}

#[test]
fn a_retry_counts_until_the_next_abort() {
    for (end, refused) in [(COMMIT, None), (ABORT, Some(MayBeLate))] {
        let mut leader = Leader::new(Reached::Synced);
        leader.mark(AFTER_ABORT, Marker::Begin);
        assert_eq!(leader.produce(1), Err(MayBeLate));
        leader.produce(1).unwrap();
        leader.mark(AFTER_ABORT, end);
        leader.mark(
            Transaction {
                number: 3,
                ..AFTER_ABORT
            },
            Marker::Begin,
        );
        assert_eq!(leader.produce(1).err(), refused);
    }
}

#[test]
fn a_replica_that_cannot_commit_gives_no_answer() {
    let mut leader = Leader::new(Reached::Quorum);
    leader.mark(transaction(1, 1), Marker::Begin);
    let duplicate = leader.next_batch(1);
    leader.produce(1).unwrap();
    for batch in [duplicate, leader.next_batch(2)] {
        leader.offer(batch.in_transaction(1));
        assert_eq!(leader.acks, []);
        leader.sync();
        assert!(leader.acks.pop().is_some());
    }
    assert!(!leader.try_mark(transaction(2, 1), COMMIT));
}
