//! Responders that get more requests than they can handle answer nearly as many as they can in time, and the rest fail early.

use std::time::Duration;

use felix_core::{PublisherId, Requester};
use felix_wire::{GroupKind, Offset, SlowPolicy};

use super::leader::{Leader, jobs_in, join_frame, name};

const TIMEOUT_MS: u64 = 2000;
const STEP_MS: u64 = 10;

/// What has become of the requests.
#[derive(Debug, Default)]
struct Counts {
    sent: usize,
    answered: usize,
    /// For each request that was shed, how many milliseconds it had waited.
    shed_after: Vec<u64>,
}

/// Runs a responder with this many tasks for 30 s. `arrivals` says how many requests come at a time, and `service_ms` how long the
/// one at an offset takes.
fn simulate(tasks: u64, service_ms: impl Fn(u64) -> u64, arrivals: impl Fn(u64) -> u32) -> Counts {
    let mut leader = Leader::with_group(Some(SlowPolicy::Block), GroupKind::Responders);
    let mut task = leader.open(&join_frame(1, GroupKind::Responders), tasks);
    let requester = Requester {
        publisher: PublisherId(1),
        group: name(0),
        timeout: Duration::from_millis(TIMEOUT_MS),
    };
    let mut counts = Counts::default();
    let mut sent_at = Vec::new();
    let mut running = Vec::new();
    let mut done = 0;
    for now in (0..30_000).step_by(STEP_MS as usize) {
        if arrivals(now) > 0 {
            leader.publish(arrivals(now), Some(&requester)).unwrap();
            sent_at.resize(sent_at.len() + arrivals(now) as usize, now);
        }
        for (_, offset) in running.extract_if(.., |(ends_at, _)| *ends_at <= now) {
            counts.answered += usize::from(leader.reply(&task, Offset(offset)).unwrap().is_some());
            done += 1;
        }
        leader.credit(&task, tasks + done).unwrap();
        let jobs = jobs_in(&leader.run(&mut task));
        running.extend(
            jobs.iter()
                .map(|(offset, _)| (now + service_ms(*offset), *offset)),
        );
        let shed = leader.take_shed().into_iter();
        counts
            .shed_after
            .extend(shed.map(|offset| now - sent_at[offset as usize]));
        leader.now += Duration::from_millis(STEP_MS);
    }
    counts.sent = sent_at.len();
    counts
}

#[test]
fn at_twice_its_capacity_a_responder_answers_most_of_it() {
    // The requests come in bursts, each with the work for twice its period.
    for (tasks, service_ms, period_ms) in [
        (1, 240, 120),
        (1, 240, 960),
        (1, 240, 1680),
        (1, 1200, 600),
        (20, 20, 10),
        (20, 400, 10),
        (20, 1200, 30),
        (20, 1600, 40),
    ] {
        let burst = (2 * tasks * period_ms / service_ms) as u32;
        let counts = simulate(
            tasks,
            |_| service_ms,
            |now| if now % period_ms == 0 { burst } else { 0 },
        );
        let capacity = (30_000 * tasks / service_ms) as usize;
        let answered = counts.answered;
        let shed = counts.shed_after.len();
        let case = format!(
            "{tasks} tasks of {service_ms} ms, {burst} requests each {period_ms} ms: {answered} answered, {shed} shed"
        );
        assert!(10 * answered >= 8 * capacity, "{case}");
        assert!(10 * (answered + shed) >= 8 * counts.sent, "{case}");
    }
}

#[test]
fn under_steady_overload_the_surplus_fails_within_half_of_its_timeout() {
    let counts = simulate(4, |_| 160, |now| u32::from(now % 20 == 0));
    let later = &counts.shed_after[counts.shed_after.len() / 4..];
    assert!(later.len() > 500 && later.iter().all(|waited| *waited <= TIMEOUT_MS / 2));
}

#[test]
fn nothing_is_shed_that_can_be_answered_in_time() {
    let bursts = simulate(1, |_| 250, |now| if now % 3000 == 0 { 7 } else { 0 });
    let service_ms = |offset| if offset % 10 == 0 { 1500 } else { 10 };
    let some_are_slow = simulate(1, service_ms, |now| if now % 3000 == 0 { 10 } else { 0 });
    for counts in [bursts, some_are_slow] {
        assert_eq!((counts.answered, counts.shed_after), (counts.sent, vec![]));
    }
}

#[test]
fn other_requests_pass_those_of_a_paused_requester() {
    let mut leader = Leader::with_group(Some(SlowPolicy::Block), GroupKind::Responders);
    let mut task = leader.open(&join_frame(1, GroupKind::Responders), 10);
    let [slow, other] = [1, 2].map(|id| Requester {
        publisher: PublisherId(id),
        group: name(0),
        timeout: Duration::from_millis(TIMEOUT_MS),
    });
    leader.groups(|groups| groups.set_requester_paused(&slow, true));
    leader.publish(2, Some(&slow)).unwrap();
    leader.publish(1, Some(&other)).unwrap();
    assert_eq!(jobs_in(&leader.run(&mut task)), [(2, 1)]);
    leader.groups(|groups| groups.set_requester_paused(&slow, false));
    assert_eq!(jobs_in(&leader.run(&mut task)), [(0, 1), (1, 1)]);
    assert_eq!(leader.reply(&task, Offset(0)), Ok(Some(slow.publisher)));
    assert_eq!(leader.report(0).unwrap().retries.redeliveries, 0);
}

#[test]
fn a_reply_that_has_to_wait_is_given_up_before_other_requesters_time_out() {
    let mut leader = Leader::with_group(Some(SlowPolicy::Block), GroupKind::Responders);
    let mut task = leader.open(&join_frame(1, GroupKind::Responders), 10);
    for id in [1, 2] {
        let requester = Requester {
            publisher: PublisherId(id),
            group: name(0),
            timeout: Duration::from_millis(TIMEOUT_MS * 2 / id),
        };
        leader.publish(1, Some(&requester)).unwrap();
    }
    leader.run(&mut task);
    for expected in [false, true] {
        leader.now += Duration::from_millis(TIMEOUT_MS / 3);
        let mut delays =
            |offset| leader.groups(|groups| groups.are_others_late(&task.consumer, Offset(offset)));
        assert_eq!((delays(1), delays(0)), (false, expected));
    }
    leader
        .groups(|groups| groups.abandon_request(&task.consumer, Offset(0)))
        .unwrap();
    assert_eq!(leader.reply(&task, Offset(0)), Ok(None));
    assert_eq!(leader.reply(&task, Offset(1)), Ok(Some(PublisherId(2))));
}
