//! Tests of retention by age: a record is removed at the right age, whatever has happened to its segment. The streams here keep
//! records for eight hours.

use std::{sync::Arc, time::Duration};

use felix_log::{BatchKind, End, LogListener, Machine, Replayed, Retention};
use felix_wire::{Nanos, Offset};

use crate::{
    broker::{Broker, ProcessExit},
    machine::{FakeMachine, VOLUME},
    scenarios::{HOUR, LARGE, POWER_LOSS, SIZES, SMALL, broker, is_kept_after, publish},
};

/// Lets a minute pass. An undamaged log whose newest record is then too old must be empty.
pub(crate) fn check_expiry(broker: &Broker) {
    broker.machine.state().capacity = VOLUME;
    broker.tick_after(Duration::from_secs(60));
    broker.settle();
    let now = broker.machine.wall_time();
    for shard in &broker.shards {
        let model = &shard.clients().model;
        let status = shard.log.status();
        let is_sound =
            !model.ages_are_unknown && !model.may_jump && model.entries.iter().all(|entry| !entry.is_flipped);
        let is_old = model.entries.last().is_some_and(|newest| {
            let age = Duration::from_nanos(now.0.saturating_sub(newest.batch.append_time().0));
            age >= model.retention.age && newest.offsets.end == status.offsets.end
        });
        assert!(
            !is_sound || !is_old || status.offsets.is_empty(),
            "expired records are kept: {status:?}"
        );
    }
}

fn with_record(length: usize) -> Broker {
    let broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, length));
    broker
}

#[test]
fn closing_a_segment_does_not_make_it_new() {
    let broker = with_record(SMALL);
    assert!(is_kept_after(&broker, 7) && !is_kept_after(&broker, 1));
}

#[test]
fn a_segment_is_as_old_as_its_last_record() {
    for restarts in [false, true] {
        let mut broker = with_record(SMALL);
        broker.machine.state().pass(HOUR / 2);
        assert!(publish(&broker, 0..1, SMALL));
        if restarts {
            broker.restart(ProcessExit::Stop);
        }
        // The first record is then older than the limit.
        broker.machine.state().pass(3 * HOUR / 4);
        assert!(is_kept_after(&broker, 7) && !is_kept_after(&broker, 1));
    }
}

#[test]
fn records_grow_old_while_the_broker_is_stopped() {
    for (length, ending) in [
        (SMALL, ProcessExit::Stop),
        (SMALL, POWER_LOSS),
        (LARGE, ProcessExit::Kill),
    ] {
        let mut broker = with_record(length);
        broker.machine.state().pass(8 * HOUR);
        broker.restart(ending);
        assert!(!is_kept_after(&broker, 0), "{ending:?}");
    }
}

#[test]
fn a_lowered_age_counts_at_once() {
    let broker = with_record(SMALL);
    broker.machine.state().pass(HOUR / 2);
    broker.shards[0].set_retention(Retention {
        age: HOUR / 2,
        bytes: None,
        keeps_unfinished: false,
    });
    assert!(!is_kept_after(&broker, 0));
}

#[test]
fn the_times_of_restored_files_do_not_count() {
    for is_new in [true, false] {
        let mut broker = with_record(SMALL);
        assert!(is_kept_after(&broker, 5));
        broker.end(ProcessExit::Stop);
        let time = if is_new {
            broker.machine.wall_time()
        } else {
            Nanos(0)
        };
        for inode in &mut broker.machine.state().files.inodes {
            inode.modified = time;
        }
        assert!(broker.start());
        broker.settle();
        assert!(is_kept_after(&broker, 2) && !is_kept_after(&broker, 1));
    }
}

#[test]
fn a_long_log_is_not_read_whole_to_find_its_age() {
    let mut broker = broker(1, SIZES);
    assert!((0..60).all(|_| publish(&broker, 0..1, LARGE)));
    broker.restart(ProcessExit::Stop);
    broker.machine.state().read_bytes = 0;
    broker.tick_after(Duration::from_secs(1));
    assert!(is_kept_after(&broker, 7));
    assert!(broker.machine.state().read_bytes < 2 * LARGE);
}

/// The listener of a log that gets its batches from another broker.
struct Follower;

impl LogListener for Follower {
    fn replay(&self, _: Replayed<'_>) {}
    fn opened(&self, _: End) {}
    fn synced_to(&self, _: Offset) {}
    fn failed(&self) {}
    fn capacity_changed(&self) {}
    fn removed_below(&self, _: Offset) {}

    fn summary(&self) -> Vec<u8> {
        Vec::new()
    }

    fn may_remove_below(&self, _: Offset) -> bool {
        true
    }

    fn is_replicated(&self) -> bool {
        true
    }
}

#[test]
fn records_that_a_follower_gets_late_and_together_keep_their_ages() {
    let leader = with_record(SMALL);
    leader.machine.state().pass(3 * HOUR);
    assert!(publish(&leader, 0..1, SMALL));
    let shard = &leader.shards[0];
    let listener = Arc::new(Follower) as Arc<dyn LogListener>;
    let follower = Broker::new(FakeMachine::new(1), SIZES);
    follower.machine.state().pass(7 * HOUR);
    follower.volume().create(shard.key.incarnation, [0]).unwrap();
    let retention = shard.clients().model.retention;
    let log = follower
        .volume()
        .log(shard.key, retention, Arc::downgrade(&listener));
    follower.volume().open(&log);
    for entry in &shard.clients().model.entries {
        let append = || {
            let slot = log.reserve(entry.batch.len(), BatchKind::Records);
            slot.map(|slot| slot.append(entry.batch.clone()))
        };
        assert!((0..5).any(|_| append().inspect_err(|_| follower.settle()).is_ok()));
    }
    follower.settle();
    let first_offsets = [0, 1, 2, 1].map(|hours| {
        follower.tick_after(hours * HOUR);
        follower.settle();
        log.status().offsets.start.0
    });
    assert_eq!(first_offsets, [0, 1, 1, 2]);
}
