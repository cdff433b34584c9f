//! A reader that starts at the latest record gets exactly what is committed or published afterwards, wherever it resumes.

use std::time::Duration;

use felix_core::{AwaitedTransaction, CutoffFilter, Delivery, Marker, ReaderStart, WaitNotices};
use felix_wire::{Nanos, Offset, Reached, Start};
use proptest::{collection::vec, prelude::*};

use super::leader::{ABORT, COMMIT, Leader, transaction};

/// The records that a reader gets from this position on.
fn read(leader: &Leader, from: Offset, cutoff: Offset) -> Vec<u64> {
    let batches = leader.log.iter().filter(|batch| batch.base_offset() >= from);
    let mut deliveries = Vec::from_iter(batches.map(|batch| Delivery::from_offset(from, batch.clone())));
    if let Some(mut filter) = CutoffFilter::new(from..cutoff) {
        filter.scan(&deliveries);
        assert_eq!(filter.wanted(), None);
        filter.hide(&mut deliveries);
    }
    let mut records = leader.read().records;
    records.retain(|offset| deliveries.iter().any(|delivery| matches!(delivery, Delivery::Batch { from, batch, .. } if from.0 == *offset && !batch.is_control())));
    records
}

/// Each step is a producer, and what it does. Producer 0 has no transactions.
fn check(steps: &[(usize, u8)]) {
    let mut leader = Leader::new(Reached::Synced);
    let mut open: [Option<(u64, Vec<u64>)>; 4] = Default::default();
    let mut readers: Vec<(ReaderStart, Vec<u64>)> = Vec::new();
    for (step, &(producer, action)) in (1..).zip(steps.iter().chain(&[(1, 0), (2, 0), (3, 0)])) {
        readers.push((
            leader.shard.reader_start(Start::Latest, leader.shard.tail()),
            Vec::new(),
        ));
        let id = producer as u128 + 1;
        let mut visible = Vec::new();
        match (open[producer].take(), action) {
            _ if producer == 0 => {
                let batch = leader.next_batch(id);
                visible.push(leader.store(batch).unwrap());
            }
            (None, 0) => {}
            (None, _) => {
                leader.mark(transaction(id, step), Marker::Begin);
                open[producer] = Some((step, Vec::new()));
            }
            (Some((number, records)), 0) => {
                leader.mark(transaction(id, number), COMMIT);
                visible = records;
            }
            (Some((number, _)), 1) => leader.mark(transaction(id, number), ABORT),
            (Some((number, mut records)), _) => {
                records.extend(leader.produce(id).ok());
                open[producer] = Some((number, records));
            }
        }
        for (_, expected) in &mut readers {
            expected.extend(&visible);
        }
    }
    leader.crash();
    for (ReaderStart { from, cutoff }, mut expected) in readers {
        expected.sort_unstable();
        for resumed in from.0..=from.max(cutoff).0 {
            expected.retain(|offset| resumed == from.0 || *offset >= resumed);
            assert_eq!(read(&leader, Offset(resumed), cutoff), expected);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn among_overlapping_transactions(steps in vec((0..4_usize, 0..5_u8), 10..40)) {
        check(&steps);
    }
}

#[test]
fn the_last_boundary_precedes_a_committed_transaction_that_overlaps_an_open_one() {
    let mut leader = Leader::new(Reached::Synced);
    leader.run(transaction(3, 1), COMMIT);
    let boundary = leader.shard.tail();
    leader.mark(transaction(1, 1), Marker::Begin);
    leader.mark(transaction(2, 1), Marker::Begin);
    leader.mark(transaction(1, 1), COMMIT);
    assert_eq!(leader.shard.last_boundary(), boundary);
    leader.mark(transaction(2, 1), COMMIT);
    assert_eq!(leader.shard.last_boundary(), leader.shard.tail());
}

#[test]
fn a_reader_is_told_of_its_wait_whenever_that_has_doubled() {
    let at = |millis: u64| Nanos(millis * 1_000_000);
    let begun = |millis| AwaitedTransaction {
        begin: Offset(millis),
        since: at(millis),
    };
    let mut notices = WaitNotices::default();
    assert_eq!(notices.due_in(begun(0), at(100)), Duration::from_millis(400));
    for (now, awaited, told) in [
        (100, Some(0), None),
        (600, Some(0), Some(600)),
        (1100, Some(0), None),
        (1200, Some(0), Some(1200)),
        (1300, Some(1250), Some(0)),
        (1750, Some(1250), Some(500)),
        (1800, None, Some(0)),
        (9000, None, None),
    ] {
        let due = notices.take_due(awaited.map(begun), at(now));
        assert_eq!(due.map(|waiting| waiting.open_ms), told, "at {now}");
    }
}
