//! Tests that a volume stays readable for release 0.7.0 until it is finalized.

use std::slice;

use memchr::memmem;

use crate::{
    broker::{Broker, ProcessExit},
    each_call::at_each_call,
    file_system::Loss,
    machine::FakeMachine,
    scenarios::{FOR_EVER, LARGE, POWER_LOSS, SIZES, SMALL, publish, publish_large, read_all},
    stored::{batches, files, holders},
};

/// A held broker whose next commit closes the open file, and whose next large batch begins a segment.
fn held() -> Broker {
    let mut broker = Broker::held(FakeMachine::new(0), SIZES);
    broker.create(1, FOR_EVER);
    broker.settle();
    assert!(publish(&broker, 0..1, SMALL));
    publish_large(&broker, 3);
    broker
}

/// Asserts what release 0.7.0 needs. It replays the files `journal-kept-*`, but only into segments that have a file. It takes a file with
/// anything between its commits for a damaged one.
fn assert_is_readable_for_last_release(broker: &Broker, acknowledged: usize) {
    assert_eq!(files(broker, "shared-"), []);
    assert_eq!(broker.machine.state().direct_writes, 0);
    for batch in &batches(broker, 0)[..acknowledged] {
        let path = holders(broker, slice::from_ref(batch)).remove(0);
        let file = files(broker, &path).remove(0).1;
        if path.contains("/journal-kept-") {
            // The location comes before the frame.
            let location = memmem::find(&file, batch.bytes()).unwrap() - 36;
            let base = u64::from_le_bytes(*file[location..].first_chunk().unwrap());
            assert_eq!(files(broker, &format!("{base:020}.log")).len(), 1);
        }
    }
}

#[test]
fn a_held_volume_has_only_files_of_the_last_release_after_a_crash_at_any_call() {
    let work = |broker: &mut Broker| {
        publish(broker, 0..1, LARGE);
        let mut state = broker.machine.state();
        if state.has_crashed {
            state.lose_power(Loss::Half);
        }
        drop(state);
        let acknowledged = broker.shards[0].clients().model.promised.0;
        assert_is_readable_for_last_release(broker, acknowledged as usize);
    };
    at_each_call(
        || (held(), ()),
        work,
        |broker, ()| {
            assert!(broker.flush());
            read_all(&broker);
        },
    );
}

#[test]
fn a_held_volume_that_has_stopped_has_all_records_in_segments() {
    let mut broker = held();
    publish_large(&broker, 6);
    assert_is_readable_for_last_release(&broker, 10);
    broker.end(ProcessExit::Stop);
    assert_eq!(files(&broker, "journal-"), []);
    broker.resume();
    read_all(&broker);
}

#[test]
fn finalizing_survives_a_crash_or_exhaustion_at_any_call() {
    let finalize = |broker: &mut Broker| {
        broker.finalize();
        publish(broker, 0..1, LARGE);
    };
    at_each_call(
        || (held(), ()),
        finalize,
        |mut broker, ()| {
            assert!(broker.flush());
            assert_eq!(files(&broker, "/journal-"), []);
            let paths = holders(&broker, &batches(&broker, 0)[4..]);
            assert!(paths.iter().any(|path| path.contains("/shared-")));
            broker.restart(POWER_LOSS);
            read_all(&broker);
        },
    );
}

#[test]
fn a_volume_with_a_shared_file_is_not_held_again() {
    let mut broker = held();
    broker.finalize();
    publish_large(&broker, 1);
    broker.is_held = true;
    broker.restart(ProcessExit::Stop);
    publish_large(&broker, 1);
    assert_eq!(files(&broker, "journal-"), []);
}
