//! Members join, leave, die and resume at random, while the shard syncs, crashes and loses records. The shard always does what the model
//! allows. In the end every record is acknowledged or was told as a gap, the group holds nothing, and it writes nothing.

use std::time::Duration;

use felix_core::leader_batch;
use felix_wire::{Batch, GroupKind, Offset, Outcome, SlowPolicy};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::leader::WALL_TIME;
use super::world::{MEMBERS, SMALL_RING, World};

const LARGE_RING: u64 = 1 << 20;

#[derive(Clone, Debug)]
enum Step {
    Member(usize, Action),
    Log(LogStep),
    Publish {
        records: u32,
        requester: u64,
    },
    /// Publishes records for so many milliseconds from now.
    Schedule(Vec<Option<u64>>),
    CloseRequester(u64),
    Redrive {
        index: usize,
        count: usize,
    },
    RunAll,
    /// Time passes, and then all members but the silent one send a heartbeat.
    Pass {
        millis: u64,
        silent: usize,
    },
    ReleaseMemory(u64),
}

#[derive(Clone, Debug)]
enum Action {
    /// Joins, and ends its claims with this credit if there is one.
    Join {
        begun: usize,
        credit: Option<u64>,
    },
    Credit {
        records: u64,
        bytes: u64,
    },
    Run,
    Settle {
        jobs: (usize, usize),
        outcome: Outcome,
        delay_ms: Option<u32>,
    },
    FetchIsolated(u16),
    ConfirmGap,
    Leave,
    Disconnect,
    LoseFrames,
    Die,
}

/// The numbers choose among the batches of the log.
#[derive(Clone, Debug)]
enum LogStep {
    WriteGroups,
    WriteOtherControlBatch,
    Sync(usize),
    Summarize,
    Retain(usize),
    Crash { survivors: usize, uses_summary: bool },
}

fn action() -> impl Strategy<Value = Action> {
    let outcome = select(vec![
        Outcome::Ack,
        Outcome::Ack,
        Outcome::Ack,
        Outcome::Nack,
        Outcome::Nack,
        Outcome::Postpone,
        Outcome::Postpone,
        Outcome::Release,
    ]);
    let settle = (
        (0..4_usize, select(vec![1, 1, 3, 50])),
        outcome,
        select(vec![None, Some(0), Some(500), Some(500), Some(70_000)]),
    );
    prop_oneof![
        5 => (0..4_usize, proptest::option::weighted(0.8, 0..12_u64)).prop_map(|(begun, credit)| Action::Join { begun, credit }),
        5 => (0..50_u64, select(vec![1, 400, 1 << 20, 1 << 20])).prop_map(|(records, bytes)| Action::Credit { records, bytes }),
        4 => Just(Action::Run),
        12 => settle.prop_map(|(jobs, outcome, delay_ms)| Action::Settle { jobs, outcome, delay_ms }),
        3 => (0..4_u16).prop_map(Action::FetchIsolated),
        2 => Just(Action::ConfirmGap),
        3 => select(vec![Action::Leave, Action::Disconnect, Action::LoseFrames, Action::Die]),
    ]
}

fn log_step() -> impl Strategy<Value = LogStep> {
    prop_oneof![
        5 => Just(LogStep::WriteGroups),
        1 => Just(LogStep::WriteOtherControlBatch),
        7 => (0..3_usize).prop_map(LogStep::Sync),
        1 => Just(LogStep::Summarize),
        2 => (0..6_usize).prop_map(LogStep::Retain),
        1 => (0..3_usize, any::<bool>()).prop_map(|(survivors, uses_summary)| LogStep::Crash { survivors, uses_summary }),
    ]
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let pass = (
        select(vec![10, 100, 500, 1000, 1000, 2000, 2990, 3000, 33_000]),
        0..2 * MEMBERS,
    );
    let step = prop_oneof![
        50 => (0..MEMBERS, action()).prop_map(|(member, action)| Step::Member(member, action)),
        24 => log_step().prop_map(Step::Log),
        12 => (select(vec![1, 2, 5, 40]), 0..4_u64).prop_map(|(records, requester)| Step::Publish { records, requester }),
        8 => Just(Step::RunAll),
        3 => (0..200_usize, select(vec![1, 1, 3, 50])).prop_map(|(index, count)| Step::Redrive { index, count }),
        6 => pass.prop_map(|(millis, silent)| Step::Pass { millis, silent }),
        1 => prop_oneof![(1..4_u64).prop_map(Step::CloseRequester), select(vec![1000, u64::MAX]).prop_map(Step::ReleaseMemory)],
    ];
    vec(step, 0..200)
}

/// The same steps, among which records are scheduled.
fn steps_with_schedules() -> impl Strategy<Value = Vec<Step>> {
    let delay = proptest::option::weighted(0.8, select(vec![0, 10, 500, 1000, 1500, 3000, 9000, 70_000]));
    let batch = prop_oneof![4 => vec(delay.clone(), 1..6), 1 => vec(delay, 30..50)];
    (steps(), vec((0..200_usize, batch), 1..12)).prop_map(|(mut steps, batches)| {
        for (index, delays) in batches {
            steps.insert(index % (steps.len() + 1), Step::Schedule(delays));
        }
        steps
    })
}

fn act(world: &mut World, member: usize, action: Action) {
    match action {
        Action::Join { begun, credit } => {
            world.join(member, begun);
            if let Some(records) = credit {
                world.credit(member, Some((records, 1 << 20)));
            }
        }
        Action::Credit { records, bytes } => world.credit(member, Some((records, bytes))),
        Action::Run => _ = world.run(member),
        Action::Settle {
            jobs,
            outcome,
            delay_ms,
        } => world.settle_jobs(member, jobs, outcome, delay_ms),
        Action::FetchIsolated(more) => world.fetch_isolated(member, more),
        Action::ConfirmGap => world.confirm_gap(member),
        Action::Leave => world.leave(member),
        Action::Disconnect => world.disconnect(member),
        Action::LoseFrames => world.lose_frames(member),
        Action::Die => world.replace(member),
    }
}

fn change_log(world: &mut World, step: LogStep) {
    let tail = world.leader.shard.tail();
    let ends = world.leader.log.iter().map(Batch::next_offset);
    let (synced, unsynced): (Vec<Offset>, Vec<Offset>) = ends.partition(|end| *end <= tail);
    let all_but = |last: usize| unsynced.iter().rev().nth(last).copied().unwrap_or(tail);
    match step {
        LogStep::WriteGroups => world.write(),
        LogStep::WriteOtherControlBatch => world.leader.append_control(leader_batch(WALL_TIME)),
        LogStep::Sync(left) => world.leader.sync_to(all_but(left / 2)),
        LogStep::Summarize => world.summarize(),
        LogStep::Retain(kept) => {
            if let Some(offset) = synced.iter().rev().nth(kept) {
                world.leader.remove_below(*offset);
            }
        }
        LogStep::Crash {
            survivors,
            uses_summary,
        } => {
            let end = unsynced.iter().take(survivors).next_back().copied();
            world.crash(end.unwrap_or(tail), uses_summary);
        }
    }
}

fn take(world: &mut World, step: Step) {
    let is_memory = !world.leader.has_log();
    match step {
        Step::Member(member, action) => act(world, member, action),
        Step::Log(_) if is_memory => {}
        Step::Log(step) => change_log(world, step),
        Step::Publish { records, requester } => world.publish(records, requester),
        Step::Schedule(delays) => world.schedule(&delays),
        Step::CloseRequester(number) => world.close_requester(number),
        Step::Redrive { index, count } => world.redrive(index, count),
        Step::RunAll => world.run_all(),
        Step::Pass { millis, silent } => {
            world.pass(Duration::from_millis(millis));
            (0..MEMBERS)
                .filter(|member| *member != silent)
                .for_each(|member| world.credit(member, None));
        }
        Step::ReleaseMemory(bytes) => {
            world.leader.shard.release_memory(bytes);
            world.gaps.may_have_dropped |= is_memory;
        }
    }
    // A group without members holds nothing, so it may lose what the ring evicts.
    let is_unheld = world.model.sessions.is_empty() && !world.model.records.is_empty();
    world.gaps.may_have_dropped |=
        is_memory && is_unheld && world.leader.shard.config().ring_bytes == SMALL_RING;
    world.take_shed();
    world.check_report();
}

/// One member stays, and acknowledges all that it can get.
fn drain(world: &mut World) {
    (1..MEMBERS).for_each(|member| take(world, Step::Member(member, Action::Die)));
    take(world, Step::Member(0, Action::Disconnect));
    world.join(0, 1);
    // The longest delay is 70 s.
    for _ in 0..45 {
        loop {
            world.credit(0, Some((1000, 1 << 20)));
            world.fetch_isolated(0, 100);
            if world.members[0].jobs.is_empty() {
                break;
            }
            while !world.members[0].jobs.is_empty() {
                world.settle_jobs(0, (0, 1000), Outcome::Ack, None);
            }
        }
        world.store();
        let is_done = world.model.unacknowledged().next().is_none();
        // The model may have counted a scheduled record into a gap that only spanned it.
        let has_scheduled = world.model.has_scheduled() && world.leader.report(0).unwrap().postponed > 0;
        if world.model.sessions.len() == 1 && is_done && !has_scheduled {
            return;
        }
        world.pass(Duration::from_secs(2));
    }
    panic!(
        "records never come again: {:?}",
        Vec::from_iter(world.model.unacknowledged())
    );
}

fn check(mut world: World, steps: Vec<Step>) {
    for step in steps {
        take(&mut world, step);
    }
    drain(&mut world);
    world.run_all();
    world.store();
    for second in 0..5 {
        take(
            &mut world,
            Step::Pass {
                millis: 1000,
                silent: 1,
            },
        );
        world.run_all();
        // The model has only records. The group may still have a delayed gap for control batches that retention took.
        if second < 2 {
            world.store();
        }
        assert!(!world.leader.write_due(), "an idle group writes");
    }
    assert!(
        world.gaps.untold.is_empty(),
        "no member has got a gap for {:?}",
        world.gaps.untold
    );
    let report = world.leader.report(0).unwrap();
    assert_eq!((report.lag, report.unacknowledged), (0, 0));
    assert_eq!(report.position, world.leader.shard.tail());
    assert_eq!(
        world.leader.kept_bytes(),
        0,
        "a group without records keeps batches"
    );
}

fn kind() -> impl Strategy<Value = GroupKind> {
    select(vec![GroupKind::Shared, GroupKind::Ordered])
}

fn policy() -> impl Strategy<Value = SlowPolicy> {
    select(vec![SlowPolicy::Block, SlowPolicy::DropNew, SlowPolicy::DropOld])
}

fn ring() -> impl Strategy<Value = u64> {
    select(vec![SMALL_RING, LARGE_RING])
}

proptest! {
    #[test]
    fn on_a_stream_with_a_log(kind in kind(), ring in ring(), steps in steps()) {
        check(World::new(kind, None, ring), steps);
    }

    #[test]
    fn with_scheduled_records(ring in ring(), steps in steps_with_schedules()) {
        check(World::new(GroupKind::Shared, None, ring), steps);
    }

    #[test]
    fn on_a_memory_stream(kind in kind(), policy in policy(), ring in ring(), steps in steps()) {
        check(World::new(kind, Some(policy), ring), steps);
    }

    #[test]
    fn with_requests(policy in policy(), ring in ring(), steps in steps()) {
        check(World::new(GroupKind::Responders, Some(policy), ring), steps);
    }
}
