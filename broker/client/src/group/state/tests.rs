//! Tests of a member's decisions, against the model in `world`.

mod key_order;
mod keys;
mod real_shard;
mod repairs;
mod several_shards;
mod simulation;
mod world;

use felix_wire::{ErrorKind, GapReason, Lost};
use proptest::prelude::*;

use super::{credit::MAX_PREFETCHED_BYTES, *};
use world::{Phase, World};

const SETTINGS: Settings = Settings {
    is_ordered: false,
    keys_at_once: 1,
    waits_for_deliver_at: true,
    reports_shards: false,
    max_in_flight: 1000,
    group: GroupSettings::DEFAULT,
    ack_timeout: Duration::from_secs(1),
    session_timeout: Duration::from_secs(3),
    close_timeout: Duration::from_secs(30),
};

const ORDERED: Settings = Settings {
    is_ordered: true,
    ..SETTINGS
};

/// Makes the step that `kind` chooses. `number` chooses its shard, task or job.
fn step(world: &mut World, kind: u8, number: usize) {
    let shard = number % world.shards.len();
    let job = number.checked_rem(world.jobs.len());
    match (kind, job) {
        (0..=2, _) => world.publish(shard, 1 + number % 7, false),
        (3, _) => world.publish(shard, 1, true),
        (4..=11, _) => drop(world.next(number % 4)),
        (12, _) => world.cancel(number % 4),
        (13..=17, Some(job)) => world.settle(job, Verdict::Ack),
        (18, Some(job)) => world.settle(job, Verdict::Reply(Bytes::new())),
        (19, Some(job)) if number > 127 => world.settle(job, Verdict::Postpone(world.now)),
        (19, Some(job)) => world.settle(job, Verdict::Nack(None)),
        (20, Some(job)) => world.settle(job, Verdict::Release),
        (21..=24, _) => world.write(),
        (25..=29, _) => drop(world.serve(shard, number > 200)),
        (30..=34, _) => drop(world.read(shard)),
        (35, _) => world.tick(2 * number as u64),
        (36, _) => world.assign(number as u32),
        (37, _) => {
            world.cut(shard, number > 100);
            world.join(shard, 1);
        }
        _ => world.exchange(),
    }
}

proptest! {
    /// The model checks limits, order, isolation and repeats at each step. At the end, the rest needs no timer.
    #[test]
    fn every_record_is_acknowledged_once_whatever_happens(
        is_ordered: bool,
        shards in 1..5_u32,
        max_in_flight in prop_oneof![1..6_usize, Just(1000)],
        record_bytes in prop_oneof![Just(100), Just(MAX_PREFETCHED_BYTES / 5)],
        steps in prop::collection::vec((0..40_u8, 0..256_usize), 0..400),
    ) {
        let mut world = World::new(Settings { is_ordered, max_in_flight, ..SETTINGS }, shards);
        world.record_bytes = record_bytes;
        for (kind, number) in steps {
            step(&mut world, kind, number);
        }
        world.assign(u32::MAX);
        while !world.jobs.is_empty() {
            world.settle(0, Verdict::Ack);
        }
        world.work();
        prop_assert_eq!((world.count(Phase::Waiting), world.count(Phase::Held)), (0, 0));
        prop_assert!(world.state.shards.iter().all(|shard| shard.settlements.is_stored()));
    }

    #[test]
    fn a_closing_member_keeps_only_its_jobs_in_progress_and_then_leaves(
        is_ordered: bool,
        steps in prop::collection::vec((0..40_u8, 0..256_usize), 0..200),
    ) {
        let ack_timeout = Duration::from_secs(3600);
        let mut world = World::new(Settings { is_ordered, ack_timeout, ..SETTINGS }, 3);
        for (kind, number) in steps {
            step(&mut world, kind, number);
        }
        world.state.close();
        loop {
            world.exchange();
            prop_assert!(!world.next(0));
            prop_assert_eq!(world.count(Phase::Held), world.jobs.len());
            if world.jobs.is_empty() {
                break;
            }
            world.settle(0, Verdict::Ack);
        }
        for shard in 0..3 {
            prop_assert!(world.shards[shard].stream.has_left && world.state.disconnected(shard));
        }
    }
}

/// A world with this many records in each shard.
fn filled(settings: Settings, shards: u32, records: usize) -> World {
    let mut world = World::new(settings, shards);
    (0..shards as usize).for_each(|shard| world.publish(shard, records, false));
    world.exchange();
    world
}

/// Takes a job after at most one exchange of frames.
fn take(world: &mut World, task: usize) {
    if !world.next(task) {
        world.exchange();
        assert!(world.next(task), "no job");
    }
    world.exchange();
}

#[test]
fn slow_jobs_are_fetched_one_at_a_time_from_the_shards_in_turn() {
    for settings in [SETTINGS, ORDERED] {
        let mut world = filled(settings, 16, 3);
        let mut shards = Vec::new();
        for _ in 0..32 {
            take(&mut world, 0);
            shards.push(world.jobs[0].id.0);
            assert_eq!(world.count(Phase::Held), 1);
            (0..4).for_each(|_| world.tick(50));
            world.settle(0, Verdict::Ack);
            world.exchange();
        }
        assert!(shards.into_iter().eq((0..16).chain(0..16)));
        let mut settlements = world.shards.iter().flat_map(|shard| &shard.settlements);
        assert!(settlements.all(|settlement| settlement.outcome == Outcome::Ack));
    }
}

#[test]
fn slow_test_quick_jobs_come_in_large_frames_and_are_acknowledged_in_ranges() {
    for settings in [SETTINGS, ORDERED] {
        let mut world = filled(settings, 2, 5000);
        assert!(world.work() < 40);
        assert_eq!(world.count(Phase::Acked), 10_000);
        assert!(world.shards.iter().all(|shard| shard.settlements.len() < 40));
    }
}

#[test]
fn a_responder_gives_back_its_prefetch_when_its_replies_become_large() {
    let mut world = filled(SETTINGS, 1, 300);
    let mut held_after = |replies, bytes| {
        for _ in 0..replies {
            take(&mut world, 0);
            world.settle(0, Verdict::Reply(vec![0; bytes].into()));
        }
        world.exchange();
        world.count(Phase::Held)
    };
    assert!(held_after(100, 10) > 30);
    assert!(held_after(1, 1 << 20) > 30);
    assert!(held_after(1, 1 << 20) <= 8);
}

#[test]
fn a_responder_takes_no_requests_while_its_replies_wait_for_the_link() {
    let mut world = filled(SETTINGS, 4, 50);
    for _ in 0..40 {
        take(&mut world, 0);
        world.settle(0, Verdict::Reply(Bytes::new()));
    }
    take(&mut world, 0);
    world.settle(0, Verdict::Reply(vec![0; 3 << 20].into()));
    assert!(!world.next(0));
    take(&mut world, 0);
}

#[test]
fn a_new_record_needs_no_round_trip_and_the_excess_goes_back() {
    let mut world = filled(SETTINGS, 8, 0);
    assert!(!world.next(0));
    world.exchange();
    for shard in [5, 2, 7] {
        world.publish(shard, 1, false);
        world.serve(shard, false);
        world.read(shard);
    }
    assert!(world.state.has_event_for_waiter() && world.next(0));
    world.exchange();
    assert_eq!((world.jobs[0].id, world.count(Phase::Held)), ((5, 0), 1));
}

#[test]
fn prefetched_records_go_back_when_jobs_become_slow_or_the_process_pauses() {
    for is_paused in [false, true] {
        let mut world = filled(SETTINGS, 1, 100);
        world.work();
        world.publish(0, 100, false);
        world.exchange();
        take(&mut world, 0);
        assert!(world.count(Phase::Held) > 10);
        if is_paused {
            world.now += MAX_PREFETCHED_TIME;
            assert!(!world.next(1));
            world.cancel(1);
        } else {
            (0..4).for_each(|_| world.tick(50));
        }
        world.exchange();
        assert_eq!(world.count(Phase::Held), 1);
    }
}

#[test]
fn large_records_are_prefetched_within_the_limit_in_bytes() {
    let mut world = filled(SETTINGS, 4, 500);
    world.work();
    world.record_bytes = 1 << 20;
    (0..4).for_each(|shard| world.publish(shard, 200, false));
    take(&mut world, 0);
    let held = world.count(Phase::Held) as u64 * world.record_bytes;
    assert!((MAX_PREFETCHED_BYTES..=2 * MAX_PREFETCHED_BYTES + (4 << 20)).contains(&held));
}

#[test]
fn a_silent_shard_does_not_keep_the_capacity() {
    let mut world = filled(SETTINGS, 2, 5);
    assert!(!world.next(0));
    for _ in 0..2 {
        world.tick(50);
        world.write();
        while world.serve(1, false) | world.read(1) {}
    }
    assert!(world.next(0));
    assert_eq!(world.jobs[0].id, (1, 0));
}

#[test]
fn isolated_records_wait_for_the_jobs_in_progress_and_others_wait_for_them() {
    let mut world = filled(SETTINGS, 2, 5);
    take(&mut world, 0);
    world.publish(1, 2, true);
    world.exchange();
    for jobs in [1, 2] {
        assert!(!world.next(2));
        world.exchange();
        assert!(!world.next(2));
        assert_eq!(world.count(Phase::Held), jobs);
        world.cancel(2);
        (0..jobs).for_each(|_| world.settle(0, Verdict::Ack));
        (0..2).for_each(|task| take(&mut world, task));
        assert!(world.jobs.iter().all(|job| (job.id.1 >= 5) == (jobs == 1)));
    }
}

#[test]
fn a_shard_that_does_not_answer_a_fetch_does_not_stop_the_others() {
    let mut world = filled(SETTINGS, 2, 1);
    world.publish(0, 1, true);
    world.exchange();
    let has_job = (0..50).any(|_| {
        world.tick(50);
        world.write();
        while world.serve(1, false) | world.read(1) {}
        world.next(0)
    });
    assert!(has_job);
    world.exchange();
    assert_eq!((world.jobs[0].id, world.count(Phase::Held)), ((1, 0), 1));
}

#[test]
fn a_call_expects_a_record_exactly_while_one_waits_for_the_member() {
    for settings in [SETTINGS, ORDERED] {
        let mut world = filled(settings, 4, 0);
        for (shard, is_isolated) in [(2, false), (1, true), (3, false)] {
            assert!(!world.next(0) && !world.state.expects_record());
            world.cancel(0);
            world.publish(shard, 1, is_isolated);
            for _ in 0..10 {
                world.exchange();
                world.tick(50);
            }
            assert!(!world.next(0) && world.state.expects_record());
            take(&mut world, 0);
            world.settle(0, Verdict::Ack);
            world.exchange();
        }
    }
}

#[test]
fn the_calls_of_an_ordered_member_get_jobs_of_different_shards() {
    let mut world = filled(ORDERED, 4, 10);
    assert!((0..4).all(|task| !world.next(task)));
    world.exchange();
    assert!((0..4).all(|task| world.next(task)));
}

#[test]
fn a_job_times_out_unless_it_is_extended_and_its_late_ack_counts() {
    let mut world = filled(SETTINGS, 1, 1);
    take(&mut world, 0);
    for seconds in [2, 0] {
        world
            .state
            .extend(&world.jobs[0].key, Duration::from_secs(seconds), world.now);
    }
    for (millis, phase) in [(1999, Phase::Held), (1, Phase::Waiting)] {
        world.tick(millis);
        world.exchange();
        assert_eq!(world.count(phase), 1);
    }
    world.settle(0, Verdict::Ack);
    world.exchange();
    assert_eq!(
        (world.count(Phase::Acked), world.shards[0].log[0].failures),
        (1, 1)
    );
}

#[test]
fn a_member_keeps_the_settings_with_the_highest_version() {
    let mut state = State::new(SETTINGS, 2);
    for (version, has_dead_letters) in [(7, true), (6, false)] {
        state.follow_settings(GroupSettings {
            version,
            has_dead_letters,
            ..GroupSettings::DEFAULT
        });
    }
    assert!(state.has_dead_letters());
    state.replace_settings(GroupSettings::DEFAULT);
    assert!(!state.has_dead_letters());
}

#[test]
fn an_expired_request_is_acknowledged_unseen() {
    let mut world = filled(SETTINGS, 1, 1);
    world.expires_in_ms = 10;
    assert!(!world.next(0));
    world.exchange();
    world.now += Duration::from_millis(10);
    assert!(!world.next(0));
    world.tick(50);
    world.exchange();
    assert_eq!(world.count(Phase::Acked), 1);
}

#[test]
fn nothing_of_a_former_incarnation_is_settled_or_claimed() {
    let mut world = filled(SETTINGS, 1, 2);
    (0..2).for_each(|task| take(&mut world, task));
    world.settle(0, Verdict::Ack);
    world.cut(0, true);
    world.join(0, 2);
    world.exchange();
    world.settle(0, Verdict::Ack);
    world.exchange();
    assert_eq!(world.shards[0].settlements, []);
}

#[test]
fn a_nack_that_arrives_late_has_what_is_left_of_its_delay() {
    for was_sent in [true, false] {
        let mut world = filled(SETTINGS, 1, 1);
        take(&mut world, 0);
        world.settle(0, Verdict::Nack(Some(Duration::from_secs(12))));
        if was_sent {
            world.write();
        }
        world.cut(0, true);
        let tick = SETTINGS.tick_interval().as_millis() as u32;
        (0..10).for_each(|_| world.tick(tick.into()));
        world.join(0, 1);
        world.exchange();
        assert_eq!(world.shards[0].settlements[0].delay_ms, Some(12_000 - 10 * tick));
    }
}

#[test]
fn a_nack_is_sent_again_only_while_its_record_is_still_delayed() {
    for (millis, is_repeated) in [(99, true), (100, false)] {
        let mut world = filled(SETTINGS, 1, 1);
        take(&mut world, 0);
        world.settle(0, Verdict::Nack(Some(Duration::from_millis(100))));
        world.write();
        world.cut(0, true);
        world.tick(millis);
        world.join(0, 1);
        world.exchange();
        assert_eq!(world.shards[0].settlements.len(), usize::from(is_repeated));
    }
}

#[test]
fn a_member_that_leaves_releases_its_jobs_in_progress() {
    let mut world = filled(SETTINGS, 1, 1);
    take(&mut world, 0);
    world.state.leave();
    world.exchange();
    assert_eq!(world.count(Phase::Held), 0);
    assert!(world.shards[0].stream.has_left && world.state.disconnected(0));
}

#[test]
fn closing_gives_up_on_a_shard_that_does_not_answer() {
    let mut world = filled(SETTINGS, 1, 1);
    take(&mut world, 0);
    world.cut(0, false);
    world.settle(0, Verdict::Ack);
    world.state.close();
    assert!(world.state.tick(world.now).is_none());
    assert!(world.state.tick(world.now + LEAVE_TIMEOUT).is_none());
    let outcome = world.state.tick(world.now + SETTINGS.close_timeout);
    assert_eq!(outcome.unwrap().unwrap_err().kind(), ErrorKind::Unknown);
}

#[test]
fn unread_gaps_take_bounded_memory_and_keep_their_count() {
    let mut state = State::new(SETTINGS, 2);
    for from in 0..10_000 {
        state.gap(Gap {
            shard: from as u32 % 2,
            from,
            to: Some(from + 1),
            reason: GapReason::NotKept,
            lost: Lost::Exactly(1),
        });
    }
    state.close();
    assert!(matches!(state.take(Instant::now()), Some(Next::Gap(_))));
    let gaps = state.take_gaps();
    assert!(gaps.len() < 2000);
    assert_eq!(gaps.iter().filter_map(Gap::records).sum::<u64>(), 9999);
}

#[test]
fn a_gap_is_confirmed_when_the_program_takes_it_and_only_on_its_stream() {
    for reconnects in [false, true] {
        let mut world = filled(SETTINGS, 1, 0);
        world.state.gap(Gap {
            shard: 0,
            from: 3,
            to: Some(5),
            reason: GapReason::NotKept,
            lost: Lost::Exactly(2),
        });
        assert!(!world.state.shards[0].settlements.has_unsent());
        if reconnects {
            world.cut(0, false);
            world.join(0, 1);
        }
        assert!(matches!(world.state.take(world.now), Some(Next::Gap(_))));
        assert_eq!(world.state.shards[0].settlements.has_unsent(), !reconnects);
    }
}
