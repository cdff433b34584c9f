//! The broker changes a job that a member of an ordered group holds, with key order and without.

use std::time::Duration;

use felix_core::Repair;
use felix_wire::{Backoff, GroupSettings, Reject};

use super::{
    ORDERED,
    simulation::{Simulation, key_of},
};
use crate::group::state::{Settings, Started, Verdict};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_hours(1);
const KEY: u8 = 0;

/// Two records of one key, and the offset of the first.
fn simulations(group: GroupSettings) -> [(Simulation, u64); 2] {
    [1, 4].map(|keys_at_once| {
        let settings = Settings {
            keys_at_once,
            reports_shards: true,
            ack_timeout: HOUR,
            group,
            ..ORDERED
        };
        let mut simulation = Simulation::new(settings, false);
        simulation.publish(&[KEY, KEY]);
        let first = simulation.keys[&KEY].offsets[0];
        (simulation, first)
    })
}

/// Gives the first attempt of the job at `offset` this verdict, and acknowledges all others.
fn except(offset: u64, verdict: fn() -> Verdict) -> impl FnMut(&Started) -> Option<Verdict> {
    move |job| {
        let is_chosen = (job.record.offset, job.attempt) == (offset, 1);
        Some(if is_chosen { verdict() } else { Verdict::Ack })
    }
}

#[test]
fn a_key_waits_for_its_dead_letter_and_then_goes_on() {
    for (mut simulation, first) in simulations(GroupSettings::DEFAULT) {
        simulation.work(10 * SECOND, except(first, || Verdict::reject(1, "bad")));
        assert_eq!(simulation.shard.rejected.len(), 1);
        assert_eq!(simulation.keys[&KEY].done, 0);
        assert!(simulation.finish(KEY, first));
        simulation.work(SECOND, |_| Some(Verdict::Ack));
        assert_eq!(simulation.unfinished_keys(), [0; 0]);
    }
}

#[test]
fn a_rejected_job_comes_again_if_its_letter_fails_or_its_leader_does() {
    for has_failed_over in [false, true] {
        for (mut simulation, first) in simulations(GroupSettings::DEFAULT) {
            simulation.work(3 * SECOND, except(first, || Verdict::reject(1, "bad")));
            let time = if has_failed_over {
                simulation.fail_over();
                Reject::DELAY
            } else {
                assert!(simulation.shard.repair(first, Repair::RetryAfterBackoff));
                2 * SECOND
            };
            simulation.work(time, |_| Some(Verdict::Ack));
            assert_eq!(simulation.unfinished_keys(), [0; 0]);
        }
    }
}

#[test]
fn a_rejection_that_a_failover_has_lost_is_sent_again() {
    for (mut simulation, first) in simulations(GroupSettings::DEFAULT) {
        simulation.work(SECOND, |_| None);
        simulation.settle(0, 0, Verdict::reject(1, "bad"));
        simulation.exchange();
        simulation.shard.rejected.clear();
        simulation.fail_over();
        simulation.work(SECOND, |_| None);
        let offsets = simulation.shard.rejected.iter().map(|reject| reject.offset.0);
        assert_eq!(Vec::from_iter(offsets), [first]);
    }
}

#[test]
fn a_retry_ends_a_long_delay() {
    for (mut simulation, first) in simulations(GroupSettings::DEFAULT) {
        simulation.work(SECOND, |_| None);
        assert!(
            !simulation.shard.repair(first, Repair::RetryNow),
            "it is in progress"
        );
        simulation.work(3 * SECOND, except(first, || Verdict::Nack(Some(HOUR))));
        assert_eq!(simulation.unfinished_keys(), [KEY]);
        assert!(simulation.shard.repair(first, Repair::RetryNow));
        simulation.work(SECOND, |_| Some(Verdict::Ack));
        assert_eq!(simulation.unfinished_keys(), [0; 0]);
    }
}

#[test]
fn a_key_goes_on_when_its_hanging_job_is_skipped() {
    for (mut simulation, first) in simulations(GroupSettings::DEFAULT) {
        simulation.work(SECOND, |_| None);
        let hanging = simulation.workers[0].jobs.pop().unwrap();
        assert_eq!((key_of(&hanging), hanging.record.offset), (KEY, first));
        assert!(simulation.finish(KEY, first));
        simulation.work(SECOND, |_| Some(Verdict::Ack));
        assert_eq!(simulation.unfinished_keys(), [0; 0]);
    }
}

#[test]
fn a_failed_job_waits_for_the_backoff_of_its_group() {
    let group = GroupSettings {
        backoff: Backoff {
            first_ms: 8000,
            max_ms: 8000,
        },
        ..GroupSettings::DEFAULT
    };
    for (mut simulation, first) in simulations(group) {
        simulation.work(7 * SECOND, except(first, || Verdict::Nack(None)));
        assert_eq!(simulation.unfinished_keys(), [KEY]);
        simulation.work(3 * SECOND, |_| Some(Verdict::Ack));
        assert_eq!(simulation.unfinished_keys(), [0; 0]);
    }
}
