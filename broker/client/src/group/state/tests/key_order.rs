//! With key order, a job that fails or is slow holds up only its own key.

use std::time::Duration;

use felix_wire::GroupSettings;
use proptest::prelude::*;

use super::{
    ORDERED,
    simulation::{Simulation, key_of},
};
use crate::group::state::{Settings, Started, TICK, Verdict};

const BY_KEY: Settings = Settings {
    keys_at_once: 4,
    reports_shards: true,
    ack_timeout: Duration::from_hours(1),
    ..ORDERED
};
const SECOND: Duration = Duration::from_secs(1);
const STUCK: u8 = 0;

fn fail_stuck_key(job: &Started) -> Verdict {
    if key_of(job) == STUCK {
        Verdict::Nack(Some(SECOND))
    } else {
        Verdict::Ack
    }
}

fn step(simulation: &mut Simulation, kind: u8, number: u8) {
    let index = usize::from(number % 2);
    let job = usize::from(number / 2).checked_rem(simulation.workers[index].jobs.len());
    match (kind, job) {
        (0..=2, _) => simulation.publish(&[number % 7, number % 5, number % 3]),
        (3..=14, _) => drop(simulation.take(index)),
        (15..=22, Some(job)) => {
            simulation.settle(index, job, fail_stuck_key(&simulation.workers[index].jobs[job]))
        }
        (23, Some(job)) => simulation.settle(index, job, Verdict::Nack(Some(TICK * u32::from(number % 5)))),
        (24, Some(job)) => simulation.settle(index, job, Verdict::Release),
        (25..=30, _) => drop(simulation.send(index)),
        (31..=35, _) => drop(simulation.poll(index)),
        (36..=41, _) => drop(simulation.receive(index)),
        (42..=45, _) => simulation.exchange(),
        (46..=48, _) => (0..=number % 16).for_each(|_| simulation.tick()),
        (49..=50, _) => simulation.assign(index, number > 100),
        (51, _) => simulation.reconnect(index),
        (52, _) if number < 128 => simulation.fail_over(),
        (53, _) if number < 64 => simulation.kill(index),
        (54, _) => simulation.redrive(usize::from(number % 16)),
        _ => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn each_key_keeps_its_order_and_all_but_the_stuck_one_finish(
        has_member_in_rounds: bool,
        steps in prop::collection::vec((0..55_u8, any::<u8>()), 0..600),
    ) {
        let mut simulation = Simulation::new(BY_KEY, has_member_in_rounds);
        simulation.publish(&[1, 2, STUCK, 1, 2, 3]);
        for (kind, number) in steps {
            step(&mut simulation, kind, number);
        }
        simulation.assign(0, true);
        simulation.assign(1, false);
        simulation.work(20 * SECOND, |job| Some(fail_stuck_key(job)));
        prop_assert_eq!(simulation.unfinished_keys(), [STUCK]);
        prop_assert!(simulation.redriven.values().all(|is_done| *is_done));
        simulation.work(6 * SECOND, |_| Some(Verdict::Ack));
        prop_assert!(simulation.unfinished_keys().is_empty());
        prop_assert_eq!(simulation.shard.report().unacknowledged, 0);
    }
}

#[test]
fn runs_of_one_key_do_not_use_up_the_window() {
    let mut simulation = Simulation::new(BY_KEY, false);
    simulation.publish(&Vec::from_iter((0..8).flat_map(|key| [key; 100])));
    simulation.work(TICK, |_| None);
    assert_eq!(
        Vec::from_iter(simulation.workers[0].jobs.iter().map(key_of)),
        [0, 1, 2, 3]
    );
}

#[test]
fn at_the_limit_the_shard_waits_and_names_the_key() {
    let mut simulation = Simulation::new(BY_KEY, false);
    simulation.publish(&[STUCK; 9_999]);
    simulation.publish(&[1, STUCK, 2]);
    simulation.work(2 * SECOND, |job| Some(fail_stuck_key(job)));
    assert_eq!(simulation.unfinished_keys(), [STUCK, 2]);
    let stuck = simulation.shard.report().order.stuck_key.unwrap();
    assert_eq!(
        (&stuck.key[..], stuck.records, stuck.holds_up_shard),
        (&[STUCK][..], 10_000, true)
    );
    simulation.work(3 * SECOND, |_| Some(Verdict::Ack));
    assert_eq!(simulation.unfinished_keys(), [STUCK]);
    assert!(!simulation.shard.report().order.stuck_key.unwrap().holds_up_shard);
}

#[test]
fn a_key_whose_jobs_succeed_is_named_at_the_limit_too() {
    let mut simulation = Simulation::new(BY_KEY, false);
    simulation.publish(&[STUCK; 10_500]);
    simulation.publish(&[1]);
    for _ in 0..3 {
        simulation.work(2 * SECOND, |_| None);
        let stuck = simulation.shard.report().order.stuck_key.unwrap();
        assert_eq!((&stuck.key[..], stuck.holds_up_shard), (&[STUCK][..], true));
        simulation.settle(0, 0, Verdict::Ack);
    }
}

#[test]
fn healthy_keys_that_share_a_backlog_are_not_named() {
    for keys in [2, 3] {
        let mut simulation = Simulation::new(BY_KEY, false);
        simulation.publish(&Vec::from_iter((0..keys).cycle().take(10_500)));
        for _ in 0..3 {
            simulation.work(SECOND, |_| None);
            let report = simulation.shard.report();
            assert_eq!((report.unacknowledged, report.order.stuck_key), (10_000, None));
            simulation.settle(0, 0, Verdict::Ack);
        }
    }
}

/// Publishes two records of one key, and settles only dead letters. Returns the record's number and the attempt of each job and dead letter.
fn settle_no_job(max_attempts: Option<u32>, jobs: usize) -> [Vec<(u64, u32)>; 2] {
    let settings = Settings {
        ack_timeout: SECOND,
        group: GroupSettings {
            max_attempts,
            ..GroupSettings::DEFAULT
        },
        ..BY_KEY
    };
    let mut simulation = Simulation::new(settings, false);
    simulation.publish(&[STUCK, STUCK]);
    let first = simulation.keys[&STUCK].offsets[0];
    let (mut begun, mut dead_letters) = (Vec::new(), Vec::new());
    let end = simulation.now + 20 * SECOND;
    while begun.len() < jobs && simulation.now < end {
        for reject in std::mem::take(&mut simulation.shard.rejected) {
            dead_letters.push((reject.offset.0 - first, reject.attempts));
            assert!(simulation.finish(STUCK, reject.offset.0));
        }
        simulation.work(TICK, |_| None);
        let kept = simulation.workers[0].jobs.drain(..);
        begun.extend(kept.map(|job| (job.record.offset - first, job.attempt)));
    }
    [begun, dead_letters]
}

#[test]
fn a_job_that_is_never_settled_comes_again_after_each_ack_timeout() {
    assert_eq!(settle_no_job(None, 3), [vec![(0, 1), (0, 2), (0, 3)], vec![]]);
}

#[test]
fn a_job_that_is_never_settled_becomes_a_dead_letter_and_its_key_goes_on() {
    assert_eq!(settle_no_job(Some(1), 2), [vec![(0, 1), (1, 1)], vec![(0, 1)]]);
    assert_eq!(
        settle_no_job(Some(3), 4),
        [vec![(0, 1), (0, 2), (0, 3), (1, 1)], vec![(0, 3)]]
    );
}

#[test]
fn a_delay_and_the_attempts_outlive_the_leader_and_the_member() {
    let mut simulation = Simulation::new(BY_KEY, false);
    simulation.publish(&[STUCK]);
    simulation.work(2 * SECOND, |_| Some(Verdict::Nack(Some(10 * SECOND))));
    simulation.fail_over();
    simulation.kill(0);
    simulation.assign(1, true);
    simulation.publish(&[STUCK, 1]);
    simulation.work(8 * SECOND, |_| Some(Verdict::Ack));
    assert_eq!(simulation.unfinished_keys(), [STUCK]);
    simulation.work(SECOND, |_| None);
    assert_eq!(simulation.workers[1].jobs[0].attempt, 2);
}

#[test]
fn other_keys_go_on_beside_a_slow_job_through_a_failover_and_a_new_assignment() {
    let mut simulation = Simulation::new(BY_KEY, false);
    let work = |simulation: &mut Simulation| {
        simulation.publish(&[STUCK, 1, 2]);
        simulation.work(2 * SECOND, |job| (key_of(job) != STUCK).then_some(Verdict::Ack));
        assert_eq!(simulation.unfinished_keys(), [STUCK]);
    };
    work(&mut simulation);
    simulation.fail_over();
    work(&mut simulation);
    simulation.assign(0, false);
    simulation.assign(1, true);
    work(&mut simulation);
    simulation.settle(0, 0, Verdict::Ack);
    simulation.work(2 * SECOND, |_| None);
    assert_eq!(simulation.workers[1].jobs.len(), 1);
}

#[test]
fn only_the_record_that_kills_its_members_uses_up_attempts() {
    const DEADLY: u8 = 3;
    let mut simulation = Simulation::new(BY_KEY, false);
    simulation.publish(&[STUCK, 1, 2, DEADLY, 4, 5, STUCK, 1, 2, 4, 5]);
    let mut kills = 0;
    for _ in 0..600 {
        simulation.work(TICK, |job| {
            assert!(job.attempt == 1 || [STUCK, DEADLY].contains(&key_of(job)));
            Some(fail_stuck_key(job))
        });
        if simulation.workers[0]
            .jobs
            .iter()
            .any(|job| key_of(job) == DEADLY && job.attempt == 1)
        {
            kills += 1;
            simulation.kill(0);
            simulation.assign(0, true);
        }
    }
    assert_eq!((kills, simulation.unfinished_keys()), (4, vec![STUCK]));
}

#[test]
fn a_member_whose_session_may_have_expired_begins_no_job() {
    for is_paused in [false, true] {
        let mut simulation = Simulation::new(BY_KEY, false);
        simulation.publish(&[1, 1]);
        simulation.work(TICK, |_| None);
        simulation.settle(0, 0, Verdict::Ack);
        for _ in 0..55 {
            simulation.now += TICK;
            if !is_paused {
                simulation.workers[0].state.tick(simulation.now);
            }
        }
        assert!(!simulation.take(0));
    }
}
