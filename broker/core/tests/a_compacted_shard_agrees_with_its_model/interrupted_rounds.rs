//! A crash or a change of leader interrupts a round. The next one finds its parts in the log, and writes only the rest.

use felix_core::PART_KEY;
use felix_wire::{GapReason, Offset};

use super::{Reader, World, records_of_snapshot, with_deletions};

fn parts_in_log(world: &World) -> usize {
    let keys = world.history.iter().map(|batch| batch.control_key());
    keys.filter(|key| *key == Some(PART_KEY)).count()
}

/// Lets a round write one batch, and crashes once that is synced.
fn crash_after_a_batch(world: &mut World) {
    world.sync();
    let batches = world.history.len();
    while world.history.len() == batches {
        world.compact();
    }
    world.sync();
    world.crash();
}

/// Completes a snapshot with a crash after each batch, and returns how many parts that has added to the log.
fn crash_through_a_round(world: &mut World) -> usize {
    let old_horizon = world.snapshot().horizon();
    let old_parts = parts_in_log(world);
    while world.snapshot().horizon() == old_horizon {
        crash_after_a_batch(world);
        assert!(parts_in_log(world) - old_parts <= 12, "parts are written again");
    }
    world.retain(usize::MAX);
    parts_in_log(world) - old_parts
}

fn with_twelve_keys() -> World {
    let mut world = World::new(1000, 140, false);
    world.publish(&Vec::from_iter((0..12).map(|key| (key, false))));
    world
}

#[test]
fn each_part_is_written_once() {
    let mut world = with_twelve_keys();
    assert_eq!(crash_through_a_round(&mut world), 12);
    assert_eq!(world.catch_up(Reader::late_joiner()).table.len(), 12);
}

#[test]
fn a_continued_snapshot_has_every_key_although_later_records_replace_them() {
    let mut world = with_twelve_keys();
    crash_after_a_batch(&mut world);
    world.publish(&[(5, false), (6, true)]);
    assert_eq!(crash_through_a_round(&mut world), 11);
    assert_eq!(world.snapshot().end(), world.snapshot().horizon());
    assert_eq!(records_of_snapshot(&world), 12);
}

#[test]
fn a_round_gives_up_the_parts_whose_rest_does_not_fit_and_covers_the_later_deletions() {
    let mut world = with_twelve_keys();
    crash_after_a_batch(&mut world);
    world.publish(&Vec::from_iter((1..12).map(|key| (key, true))));
    world.space = Some(0);
    world.run_round();
    assert_eq!(world.snapshot().horizon(), Offset(24));
    assert_eq!(world.catch_up(Reader::late_joiner()).table.len(), 1);
}

#[test]
fn the_parts_of_a_partial_snapshot_say_so_and_it_stays_partial() {
    let mut world = with_twelve_keys();
    world.publish(&Vec::from_iter((3..12).map(|key| (key, false))));
    world.space = Some(2000);
    crash_after_a_batch(&mut world);
    let mut record = world.history[2].try_records().unwrap().next().unwrap().unwrap();
    assert_eq!(record.headers.next().unwrap().name, "ahead");
    world.space = None;
    crash_through_a_round(&mut world);
    assert!(world.snapshot().horizon() < Offset(21));
    assert_eq!(world.snapshot().end(), Offset(21));
    assert_eq!(world.catch_up(Reader::late_joiner()).table.len(), 12);
}

#[test]
fn a_deletion_that_expired_before_the_crash_is_a_gap_although_none_expires_any_more() {
    let mut world = with_twelve_keys();
    world.sync();
    let early = world.catch_up(Reader::default());
    let mut world = World::new(1000, 140, true);
    world.publish(&Vec::from_iter((0..12).map(|key| (key, false))));
    world.publish(&[(0, true), (1, false)]);
    world.run_round();
    world.settings.now.0 += 100;
    world.publish(&[(5, false)]);
    // The nine values before the deletion, and the one after it.
    (0..10).for_each(|_| crash_after_a_batch(&mut world));
    world.settings.deletion_retention = None;
    assert_eq!(crash_through_a_round(&mut world), 1);
    assert_eq!(records_of_snapshot(&world), 11);
    let gaps = world.catch_up(early).gaps;
    assert_eq!(
        Vec::from_iter(gaps.iter().map(|gap| gap.reason)),
        [GapReason::NotKept]
    );
}

#[test]
fn a_gap_between_the_parts_stays() {
    let mut world = with_deletions();
    // The third part has key 5, at offset 5.
    world.damaged = Some(Offset(17));
    world.publish(&[(7, false)]);
    assert_eq!(crash_through_a_round(&mut world), 11);
    let gaps = world.catch_up(Reader::late_joiner()).gaps;
    assert_eq!(Vec::from_iter(gaps.iter().map(|gap| gap.from)), [Offset(5)]);
}

/// `tests/released/snapshot-1` has parts without this header.
#[test]
fn the_header_of_a_part_has_the_stored_format() {
    let mut world = with_twelve_keys();
    (0..2).for_each(|_| crash_after_a_batch(&mut world));
    let mut record = world.history[2].try_records().unwrap().next().unwrap().unwrap();
    let header = record.headers.next().unwrap();
    assert_eq!(header.name, "round");
    assert_eq!(header.value, [0, 12, 0, 0, 12].map(u64::to_le_bytes).concat());
}
