//! The deadline of a nack and the start of a group are wall times, which no restart moves.

use std::time::Duration;

use felix_core::GroupConfig;
use felix_wire::{Generation, GroupKind, Nanos, Offset, Outcome, Settlement, Start};

use super::leader::{Leader, jobs_in, join_frame, name, settlement};

const SECOND: Duration = Duration::from_secs(1);

/// A leader whose only record has just been nacked for 12 s.
fn after_nack() -> Leader {
    let mut leader = Leader::new(None, 1 << 20);
    leader.create(0, GroupKind::Shared).unwrap();
    let mut task = leader.open(&join_frame(1, GroupKind::Shared), 1);
    let offset = leader.store_records(1).start;
    leader.run(&mut task);
    let nack = Settlement {
        delay_ms: Some(12_000),
        ..settlement(Outcome::Nack, offset, 1)
    };
    leader.settle(&task, &[nack]).unwrap();
    leader
}

/// The monotonic clock of the new process begins again.
fn restart(leader: &mut Leader, after: Duration, uses_summary: bool) {
    leader.store_groups();
    leader.summarize();
    leader.wall_offset += std::mem::take(&mut leader.now) + after;
    leader.crash(leader.shard.end(), uses_summary);
}

fn seconds_until_redelivery(leader: &mut Leader) -> usize {
    let mut task = leader.open(&join_frame(1, GroupKind::Shared), 1);
    let has_come = |_: &usize| {
        let jobs = jobs_in(&leader.run(&mut task));
        leader.pass(SECOND);
        leader.credit(&task, 1).unwrap();
        !jobs.is_empty()
    };
    (0..100).find(has_come).unwrap()
}

#[test]
fn restarts_move_no_deadline() {
    for (is_format_1, uses_summary) in [(false, false), (false, true), (true, false), (true, true)] {
        for (restarts, left) in [(1, 7), (2, 2), (3, 0)] {
            let mut leader = if is_format_1 {
                Leader::of_sample("format-1-nacked", uses_summary)
            } else {
                after_nack()
            };
            for _ in 0..restarts {
                // The group is not used in the last second before it is written, as during a stop.
                leader.now += SECOND;
                restart(&mut leader, 4 * SECOND, uses_summary);
            }
            assert_eq!(
                seconds_until_redelivery(&mut leader),
                left,
                "{is_format_1} {uses_summary}"
            );
        }
    }
}

#[test]
fn a_clock_that_is_behind_only_makes_a_delay_begin_again() {
    let mut leader = after_nack();
    leader.store_groups();
    leader.wall_offset -= Duration::from_hours(24);
    restart(&mut leader, Duration::ZERO, false);
    assert_eq!(seconds_until_redelivery(&mut leader), 12);
}

#[test]
fn a_group_knows_when_it_begins_until_a_reset_changes_that() {
    for uses_summary in [false, true] {
        let mut leader = Leader::new(None, 1 << 20);
        leader.pass(Duration::ZERO);
        let config = GroupConfig {
            generation: Generation(1),
            kind: GroupKind::Shared,
            window: None,
            start: Some(Start::Latest),
        };
        let created = leader.groups(|groups| groups.create(&name(0), config, Offset::ZERO));
        created.unwrap();
        let mut begins_at = Some(leader.wall_time());
        for start in [
            Start::Earliest,
            Start::Time(Nanos(7)),
            Start::Latest,
            Start::Earliest,
        ] {
            restart(&mut leader, 60 * SECOND, uses_summary);
            let lookup = leader.shard.groups().lookup(&name(0), leader.now);
            assert_eq!((lookup.group.unwrap().start, lookup.begins_at), (None, begins_at));

            let reset = leader.groups(|groups| groups.reset(&name(0), start, Offset::ZERO));
            reset.unwrap();
            begins_at = match start {
                Start::Latest => Some(leader.wall_time()),
                Start::Time(time) => Some(time),
                Start::Earliest | Start::Offset(_) => None,
            };
        }
    }
}
