//! Scripted scenarios, for what the randomized runs cannot assert exactly or meet too seldom.

use std::sync::Arc;

use felix_core::{Delivery, leader_batch};
use felix_log::{Machine as _, Retention, Worker};
use felix_replication::{Cause, Driver, Role};
use felix_wire::{Nanos, Offset, Term};

use crate::{
    clients,
    cluster::Cluster,
    dice::Dice,
    file_system::Loss,
    machine::{Fault, FaultKind, VOLUME},
    producer::Producer,
    seeds::damage_batch,
};

pub(crate) const SECOND: u64 = 40;
const DAY_NANOS: u64 = 24 * 3600 * 1_000_000_000;

pub(crate) fn without_failures(seed: u64, brokers: usize, shards: usize) -> Cluster {
    let mut cluster = Cluster::new(Dice::new(seed), brokers, shards);
    cluster.limits.bytes_in_flight = 1 << 20;
    cluster.limits.unsynced_bytes = 1 << 20;
    cluster.limits.message_bytes = 4000;
    cluster.sizes.smallest_segment = 4000;
    cluster.sizes.reservation = 2000;
    cluster.sizes.shared_file = 50_000;
    cluster.sizes.entries = 1000;
    cluster.sizes.slices = 1000;
    cluster.sizes.small_commit = 900;
    cluster
}

pub(crate) fn started(mut cluster: Cluster) -> Cluster {
    cluster.check_history();
    pass(&mut cluster, SECOND);
    assert_eq!(cluster.leader(0), Some(0), "the preferred replica leads");
    cluster
}

/// Three brokers with one shard, which broker 0 leads.
pub(crate) fn three() -> Cluster {
    started(without_failures(0, 3, 1))
}

pub(crate) fn pass(cluster: &mut Cluster, steps: u64) {
    (0..steps).for_each(|_| cluster.step());
}

fn terms(cluster: &Cluster) -> Vec<u64> {
    cluster.shards[0].leaders.keys().map(|term| term.0).collect()
}

fn steps_for_ack(cluster: &mut Cluster) -> u64 {
    let began = cluster.now;
    cluster.get_ack(0);
    cluster.now - began
}

#[test]
fn a_dead_brokers_shards_need_one_election_each() {
    for seed in 0..10 {
        let mut cluster = started(without_failures(seed, 3, 12));
        // One follower is behind, in half of the runs the one of the higher rank.
        cluster.network.cut.insert((0, 1 + seed as usize % 2));
        (0..6).for_each(|shard| cluster.publish(shard));
        pass(&mut cluster, seed);
        cluster.kill(0, None, u64::MAX);
        pass(&mut cluster, 2 * SECOND);
        for shard in cluster.shards.iter().step_by(3) {
            assert!(
                matches!(shard.causes[..], [Cause::Start, Cause::Failover { .. }]),
                "seed {seed}"
            );
            assert_eq!(shard.leaders.keys().next_back(), Some(&Term(2)));
        }
    }
}

#[test]
fn an_idle_group_sends_almost_nothing_and_holds_no_memory() {
    let mut cluster = three();
    pass(&mut cluster, 5 * SECOND);
    let sent = cluster.network.sent;
    let syncs = cluster.brokers[1].machine.state().syncs;
    pass(&mut cluster, 60 * SECOND);
    assert_eq!(
        (
            cluster.network.sent - sent,
            cluster.brokers[1].machine.state().syncs
        ),
        (12, syncs)
    );
    assert!(
        cluster
            .brokers
            .iter()
            .flat_map(|broker| &broker.process)
            .all(|process| process.budget.held_bytes() == 0)
    );
}

fn is_quiescent(cluster: &Cluster, broker: usize) -> bool {
    cluster
        .replica(broker, 0)
        .unwrap()
        .state()
        .driver
        .host()
        .is_quiescent
}

#[test]
fn a_leader_is_quiescent_only_while_its_followers_have_everything() {
    let mut cluster = three();
    pass(&mut cluster, 5 * SECOND);
    assert!((0..3).all(|broker| is_quiescent(&cluster, broker)));
    cluster.brokers[1].disk_hangs_until = cluster.now + 4 * SECOND;
    cluster.get_ack(0);
    while cluster.now < cluster.brokers[1].disk_hangs_until {
        cluster.step();
        assert!(!is_quiescent(&cluster, 0));
    }
    pass(&mut cluster, 5 * SECOND);
    assert!((0..3).all(|broker| is_quiescent(&cluster, broker)));
}

#[test]
fn a_quiescent_leader_that_is_cut_off_steps_down_and_is_replaced() {
    // The link is cut at each moment between two ticks of the quiescent leader.
    for steps in (0..SECOND).step_by(4) {
        let mut cluster = three();
        pass(&mut cluster, 5 * SECOND + steps);
        assert!(is_quiescent(&cluster, 0));
        cluster.isolate(0);
        pass(&mut cluster, SECOND * 5 / 4);
        assert_eq!(
            cluster.replica(0, 0).unwrap().state().replica().leader_term(),
            None
        );
        pass(&mut cluster, SECOND);
        assert_eq!(terms(&cluster), [1, 2]);
    }
}

#[test]
fn slow_disks_start_no_election_and_let_one_end() {
    let mut cluster = three();
    let slowly = |cluster: &mut Cluster, syncs| {
        for _ in 0..syncs {
            cluster.publish(0);
            for broker in &mut cluster.brokers {
                broker.disk_hangs_until = u64::MAX;
                for worker in Worker::ALL {
                    broker.process.as_ref().map(|process| process.volume.step(worker));
                }
            }
            pass(cluster, 2 * SECOND);
        }
    };
    slowly(&mut cluster, 30);
    assert_eq!(terms(&cluster), [1]);
    cluster.kill(0, None, u64::MAX);
    slowly(&mut cluster, 10);
    assert_eq!((terms(&cluster), cluster.shards[0].causes.len()), (vec![1, 2], 2));
}

#[test]
fn a_follower_that_hangs_slows_nobody_and_takes_bounded_memory() {
    let mut cluster = without_failures(0, 3, 1);
    cluster.limits.unsynced_bytes = 3000;
    cluster.limits.cached_bytes = 3000;
    let mut cluster = started(cluster);
    cluster.brokers[1].disk_hangs_until = u64::MAX;
    for _ in 0..100 {
        assert!(steps_for_ack(&mut cluster) < SECOND / 2);
        assert!(
            cluster
                .brokers
                .iter()
                .flat_map(|broker| &broker.process)
                .all(|process| process.budget.held_bytes() < 8000)
        );
    }
    let status = cluster.replica(0, 0).unwrap().state().replica().status();
    assert!(
        status
            .replicas
            .iter()
            .map(|replica| status.can_spare(replica.id))
            .eq([false, true, false])
    );
    let synced = cluster.shards[0]
        .read_batches
        .values()
        .next_back()
        .unwrap()
        .stamp()
        .synced;
    assert_eq!(synced, cluster.replica(1, 0).unwrap().log.status().offsets.end);
    cluster.brokers[1].disk_hangs_until = 0;
    cluster.check_history();
}

#[test]
fn a_follower_catches_up_although_all_messages_in_flight_are_lost() {
    let mut cluster = without_failures(0, 3, 1);
    cluster.limits.message_bytes = 1;
    cluster.limits.messages_in_flight = 128;
    let mut cluster = started(cluster);
    cluster.isolate(2);
    (0..40).for_each(|_| cluster.get_ack(0));
    cluster.network.cut.clear();
    cluster.run_until("some batches", |cluster| {
        cluster.replica(2, 0).unwrap().state().read_to > Offset(10)
    });
    cluster.network.cut.insert((0, 2));
    pass(&mut cluster, SECOND / 2);
    cluster.network.cut.clear();
    cluster.check_history();
}

fn fill(cluster: &mut Cluster, broker: usize) {
    let mut state = cluster.brokers[broker].machine.state();
    state.capacity = state.files.used() + cluster.sizes.margin + cluster.sizes.shared_file;
}

#[test]
fn a_leader_that_cannot_write_transfers_its_leadership() {
    let failures: [fn(&mut Cluster); 3] = [
        |cluster| cluster.brokers[0].disk_hangs_until = u64::MAX,
        |cluster| fill(cluster, 0),
        |cluster| {
            cluster.brokers[0].machine.state().fault = Some(Fault {
                operation: "sync",
                path: "",
                after: 0,
                kind: FaultKind::Permanent,
                loss: Loss::All,
            })
        },
    ];
    for failure in failures {
        let mut cluster = three();
        failure(&mut cluster);
        assert!((0..40).all(|_| steps_for_ack(&mut cluster) < 6 * SECOND));
        assert_eq!(cluster.shards[0].causes, [Cause::Start, Cause::Transfer]);
        assert!(
            cluster.shards[0]
                .producers
                .iter()
                .all(|producer| producer.refusals == 0)
        );
        let leader = cluster.replica(cluster.leader(0).unwrap(), 0).unwrap();
        let former = cluster.shards[0].replica_on(0);
        assert!(!leader.drive(|driver| driver.transfer_leadership(former)));
    }
}

#[test]
fn full_disks_refuse_records_until_they_have_space() {
    for first in [0, 1] {
        let mut cluster = three();
        (first..3).for_each(|broker| fill(&mut cluster, broker));
        for _ in 0..40 {
            cluster.publish(0);
            pass(&mut cluster, SECOND / 2);
        }
        assert!(
            cluster.shards[0]
                .producers
                .iter()
                .any(|producer| producer.refusals > 0),
            "from broker {first} on"
        );
        cluster
            .brokers
            .iter()
            .for_each(|broker| broker.machine.state().capacity = VOLUME);
        cluster.check_history();
    }
}

#[test]
fn a_log_with_hard_states_opens_on_a_disk_without_a_free_byte() {
    let mut cluster = three();
    cluster.kill(1, None, 0);
    let used = cluster.brokers[1].machine.state().files.used();
    cluster.brokers[1].machine.state().capacity = used;
    pass(&mut cluster, 2 * SECOND);
    assert_eq!(
        cluster.replica(1, 0).unwrap().state().read_to,
        cluster.shards[0].end()
    );
}

#[test]
fn publishers_do_not_wait_for_a_successor_that_needs_batches_from_the_log() {
    let mut cluster = without_failures(0, 3, 1);
    cluster.limits.cached_bytes = 0;
    let mut cluster = started(cluster);
    let leader = cluster.replica(0, 0).unwrap();
    let successor = cluster.shards[0].replica_on(1);
    let transfer_leadership = || leader.drive(|driver| driver.transfer_leadership(successor));
    cluster.network.cut.insert((0, 1));
    cluster.get_ack(0);
    let replicas = leader.state().replica().status().replicas;
    assert!(replicas.iter().all(|replica| replica.has_caught_up) && !transfer_leadership());
    cluster.network.cut.clear();
    cluster.run_until("a leader transfer", |_| transfer_leadership());
    cluster.run_until("the successor", |cluster| cluster.leader(0) == Some(1));
}

#[test]
fn a_leader_transfer_finishes_acks_and_stores_committed_offsets() {
    let mut cluster = three();
    let old = cluster.replica(0, 0).unwrap();
    old.drive(clients::use_named_subscription);
    cluster.get_ack(0);
    (0..3).for_each(|_| cluster.publish(0));
    cluster.step();
    let committed_offset = old.drive(clients::commit_tail).unwrap();
    let taken = old.state().replica().core().end();
    assert!(taken > committed_offset);
    old.drive(Driver::retire);
    cluster.run_until("its end", |_| old.state().replica().serving_term().is_none());
    let (last, (_, records)) = cluster.shards[0].outcomes.acks.last_key_value().unwrap();
    assert_eq!(last.plus(*records), taken);
    cluster.kill(0, None, u64::MAX);
    assert!(steps_for_ack(&mut cluster) < SECOND);
    assert_eq!(
        cluster.shards[0].committed_offset,
        (Term(2), Some(committed_offset))
    );
}

#[test]
fn leadership_returns_to_the_preferred_replica_unless_its_broker_is_draining() {
    let mut cluster = three();
    cluster.shards[0].leader_stays = true;
    cluster.kill(0, None, 3 * SECOND);
    pass(&mut cluster, 20 * SECOND);
    assert_eq!(cluster.leader(0), Some(1));
    cluster.shards[0].leader_stays = false;
    cluster.run_until("the transfer", |cluster| cluster.shards[0].causes.len() == 3);
    assert_eq!(
        (cluster.leader(0), cluster.shards[0].causes[2]),
        (Some(0), Cause::Transfer)
    );
}

#[test]
fn a_closed_leader_gives_up_its_claim_and_ignores_all_input() {
    let mut cluster = three();
    let closed = cluster.replica(0, 0).unwrap();
    closed.drive(Driver::close);
    assert_eq!(closed.state().driver.host().claim, None);
    let end = closed.log.status().offsets.end;
    cluster.get_ack(0);
    pass(&mut cluster, 5 * SECOND);
    assert_eq!(
        (terms(&cluster), closed.log.status().offsets.end),
        (vec![1, 2], end)
    );
    assert!(is_quiescent(&cluster, 0));
}

#[test]
fn a_longer_log_of_an_older_term_does_not_hold_up_an_election() {
    let mut cluster = three();
    cluster.isolate(0);
    (0..20).for_each(|_| cluster.publish(0));
    pass(&mut cluster, SECOND / 2);
    cluster.shards[0].producers = [3, 4].map(Producer::new);
    cluster.get_ack(0);
    cluster.kill(cluster.leader(0).unwrap(), None, u64::MAX);
    cluster.network.cut.clear();
    cluster.get_ack(0);
    assert_eq!(cluster.counts.truncations, 1);
}

#[test]
fn a_leader_that_wakes_up_late_does_not_deny_what_its_successor_has_stored() {
    let mut cluster = three();
    cluster.brokers[0].sleeps_until = u64::MAX;
    cluster.brokers[0].deaf_until = u64::MAX;
    (0..6).for_each(|_| cluster.get_ack(0));
    // The successor writes a batch that nobody else gets, and dies.
    let successor = cluster.leader(0).unwrap();
    cluster.brokers[3 - successor].sleeps_until = u64::MAX;
    cluster.publish(0);
    pass(&mut cluster, SECOND / 2);
    cluster.kill(successor, None, 3 * SECOND);
    // The streams that the publishers had left have been reset meanwhile.
    cluster.shards[0]
        .producers
        .iter_mut()
        .for_each(Producer::reset_former_streams);
    cluster.brokers[0].sleeps_until = 0;
    pass(&mut cluster, 2 * SECOND);
    cluster.brokers[0].deaf_until = 0;
    cluster.get_ack(0);
    cluster.brokers[3 - successor].sleeps_until = 0;
    cluster.check_history();
    let outcomes = &cluster.shards[0].outcomes;
    assert_eq!((outcomes.not_stored.len(), outcomes.unknown), (0, 0));
}

#[test]
fn new_replicas_know_the_named_subscriptions_and_producers_of_removed_segments() {
    let mut cluster = without_failures(0, 6, 1);
    cluster.shards[0].use_short_retention();
    let mut cluster = started(cluster);
    cluster
        .replica(0, 0)
        .unwrap()
        .drive(clients::use_named_subscription);
    let early = std::mem::replace(&mut cluster.shards[0].producers, [3, 4].map(Producer::new));
    (0..60).for_each(|_| cluster.get_ack(0));
    cluster.shards[0].wanted.clear();
    (3..6).for_each(|broker| cluster.shards[0].add_replica(broker));
    cluster.check_history();
    cluster.shards[0].producers = early;
    (0..9).for_each(|_| cluster.get_ack(0));
    assert!(cluster.counts.snapshots >= 3 && cluster.shards[0].committed_offset.1.is_some());
}

#[test]
fn new_replicas_know_the_control_batches_before_their_first_offset() {
    let mut cluster = without_failures(0, 6, 1);
    cluster.shards[0].use_short_retention();
    let mut cluster = started(cluster);
    let removed_control = |cluster: &Cluster, broker| {
        let log = Arc::clone(&cluster.replica(broker, 0).unwrap().log);
        log.start_of_control_before(log.first_offset())..log.first_offset()
    };
    let append_control = |cluster: &mut Cluster| {
        let leader = cluster.replica(0, 0).unwrap();
        leader.drive(|driver| driver.append_control(leader_batch(Nanos(1)), Nanos(1)).ok());
        cluster.step();
    };
    let records_end = cluster.shards[0].end();
    cluster.run_until("retention to pass the records", |cluster| {
        append_control(cluster);
        removed_control(cluster, 0).end > records_end
    });
    // The run that retention has reached is then not the latest one.
    cluster.get_ack(0);
    append_control(&mut cluster);
    pass(&mut cluster, 3 * SECOND);
    let removed = removed_control(&cluster, 0);
    assert_eq!(removed.start, records_end);

    cluster.shards[0].retention.bytes = None;
    cluster.shards[0].wanted.clear();
    (3..6).for_each(|broker| cluster.shards[0].add_replica(broker));
    cluster.check_history();
    cluster.kill(4, Some(Loss::All), 1);
    cluster.check_history();
    for broker in 3..6 {
        assert_eq!(removed_control(&cluster, broker).start, records_end);
    }
}

#[test]
fn a_quiet_producer_is_known_to_the_next_leader_although_memory_was_short() {
    let mut cluster = three();
    (0..9).for_each(|_| cluster.get_ack(0));
    pass(&mut cluster, 3 * SECOND);
    let hours_later = Nanos(cluster.brokers[0].machine.wall_time().0 + DAY_NANOS / 2);
    for broker in 1..3 {
        let replica = cluster.replica(broker, 0).unwrap();
        replica.drive(|driver| driver.forget_producers(hours_later, u64::MAX, 0));
    }
    cluster.replica(0, 0).unwrap().drive(Driver::retire);
    cluster.check_history();
    assert_eq!(terms(&cluster), [1, 2]);
}

#[test]
fn a_replica_that_lacks_memory_forgets_the_producers_that_have_been_silent_for_a_day() {
    let mut cluster = three();
    cluster.get_ack(0);
    pass(&mut cluster, 3 * SECOND);
    let now = cluster.brokers[0].machine.wall_time();
    let bytes_after = |nanos: u64, keep| {
        cluster.replica(1, 0).unwrap().drive(|driver| {
            driver.forget_producers(Nanos(now.0 + nanos), u64::MAX, keep);
            driver.replica().replicated_size().producers
        })
    };
    let bytes = bytes_after(DAY_NANOS / 2, 0);
    assert!(bytes > 0);
    assert_eq!(bytes_after(2 * DAY_NANOS, bytes), bytes);
    assert_eq!(bytes_after(2 * DAY_NANOS, 0), 0);
}

#[test]
fn retention_goes_on_while_a_leader_stays_segments_ahead_of_its_commits() {
    let mut cluster = without_failures(0, 3, 1);
    cluster.limits.message_bytes = 1;
    cluster.limits.messages_in_flight = 1;
    cluster.sizes.smallest_segment = 300;
    cluster.shards[0].use_short_retention();
    let mut cluster = started(cluster);
    let [earlier, later] = [5, 30].map(|seconds| {
        for _ in 0..seconds * SECOND {
            cluster.publish(0);
            cluster.step();
        }
        cluster.replica(0, 0).unwrap().log.status().offsets
    });
    assert!(later.start > earlier.end, "{earlier:?}, then {later:?}");
    cluster.check_history();
}

#[test]
fn a_replica_whose_log_has_failed_is_removed_and_none_of_it_comes_back() {
    let mut cluster = started(without_failures(0, 4, 1));
    cluster.brokers[2].machine.state().fault = Some(Fault {
        operation: "sync",
        path: "",
        after: 0,
        kind: FaultKind::Once,
        loss: Loss::Half,
    });
    cluster.run_until("a failed log", |cluster| {
        cluster.publish(0);
        cluster.replica(2, 0).unwrap().log.status().failure.is_some()
    });
    cluster.shards[0].wanted.pop_last();
    cluster.shards[0].add_replica(3);
    cluster.run_until("its removal", |cluster| {
        cluster.brokers[2].folders.lock().unwrap().is_empty()
    });
    // The journal may still have batches and hard states of the former replica.
    cluster.kill(2, None, 0);
    cluster.shards[0].wanted.pop_last();
    cluster.shards[0].add_replica(2);
    cluster.check_history();
}

/// Only the leader and broker 1 have the last batch. It is damaged on broker 1 `steps` after its acknowledgement.
fn with_damaged_follower(steps: u64) -> Cluster {
    let mut cluster = three();
    cluster.isolate(2);
    cluster.get_ack(0);
    pass(&mut cluster, steps);
    let last = cluster.shards[0]
        .read_batches
        .values()
        .next_back()
        .unwrap()
        .clone();
    damage_batch(&mut cluster, 1, &last);
    cluster.network.cut.clear();
    cluster
}

#[test]
fn a_replica_that_has_lost_a_batch_below_its_hard_state_does_not_vote_it_away() {
    let mut cluster = with_damaged_follower(25);
    cluster.kill(0, None, 400);
    cluster.check_history();
    assert_eq!(cluster.counts.lost_replicas, 1);
}

#[test]
fn a_replica_learns_from_its_leader_that_it_has_lost_its_last_group_commit() {
    let mut cluster = with_damaged_follower(0);
    cluster.check_history();
    assert_eq!(cluster.counts.lost_replicas, 1);
}

/// This is the limit of what a single sync before an ack can promise.
#[test]
#[should_panic(expected = "what was acknowledged or read is gone")]
fn damage_before_the_hard_state_loses_the_batch_if_the_leader_is_down_too() {
    let mut cluster = with_damaged_follower(0);
    cluster.kill(0, None, 400);
    cluster.check_history();
}

#[test]
fn damage_that_no_replica_can_repair_does_not_block_a_new_one() {
    let mut cluster = started(without_failures(0, 4, 1));
    (0..5).for_each(|_| cluster.get_ack(0));
    pass(&mut cluster, 5 * SECOND);
    let batch = cluster.shards[0].read_batches.values().nth(3).unwrap().clone();
    (0..3).for_each(|broker| damage_batch(&mut cluster, broker, &batch));
    let shard = &mut cluster.shards[0];
    shard.may_have_gaps = true;
    shard.wanted.pop_last();
    shard.add_replica(3);
    cluster.check_history();
    let status = cluster.replica(3, 0).unwrap().log.status();
    assert_eq!(status.offsets.start, Offset::ZERO);
    assert!(
        status
            .damaged
            .into_iter()
            .eq(Some(batch.base_offset()..batch.next_offset()))
    );
}

#[test]
fn damage_that_retention_has_made_final_holds_up_no_replica() {
    let mut cluster = without_failures(0, 3, 1);
    cluster.sizes.smallest_segment = 1000;
    let mut cluster = started(cluster);
    (0..20).for_each(|_| cluster.get_ack(0));
    pass(&mut cluster, 5 * SECOND);
    let batch = cluster.shards[0].read_batches.values().nth(3).unwrap().clone();
    damage_batch(&mut cluster, 2, &batch);
    cluster.brokers[2].sleeps_until = u64::MAX;
    // Only the other two replicas remove their old segments.
    cluster.shards[0].may_have_gaps = true;
    for broker in 0..2 {
        let log = Arc::clone(&cluster.replica(broker, 0).unwrap().log);
        log.set_retention(Retention {
            bytes: Some(2000),
            ..log.retention()
        });
        cluster.run_until("retention", |_| log.first_offset() >= batch.next_offset());
    }
    cluster.brokers[2].sleeps_until = 0;
    cluster.check_history();
    let damaged = cluster.replica(2, 0).unwrap().log.status().damaged;
    assert!(
        damaged
            .into_iter()
            .eq(Some(batch.base_offset()..batch.next_offset()))
    );
    assert_eq!(cluster.counts.lost_replicas, 0);
}

#[test]
fn a_forced_group_keeps_what_is_left_and_uses_no_offset_again() {
    for seed in 0..24 {
        let mut cluster = started(without_failures(seed, 3, 1));
        (0..4).for_each(|_| cluster.get_ack(0));
        pass(&mut cluster, 35);
        let kept = cluster.shards[0].end();
        if seed % 3 == 0 {
            let batch = cluster.shards[0]
                .read_batches
                .values()
                .nth_back(seed as usize % 2)
                .unwrap()
                .clone();
            damage_batch(&mut cluster, 2, &batch);
            cluster.shards[0].may_have_gaps = true;
        }
        cluster.isolate(2);
        (0..4).for_each(|_| cluster.get_ack(0));
        for broker in 0..2 {
            cluster.kill(broker, None, u64::MAX);
            cluster.brokers[broker].replace_disk(seed);
        }
        pass(&mut cluster, 5 * SECOND);
        let shard = &mut cluster.shards[0];
        let used = Offset(1000);
        shard.give_up_from(kept);
        (shard.wanted, shard.placed) = Default::default();
        (0..3).for_each(|broker| shard.add_replica(broker));
        shard.forced = shard.replica_on(2);
        pass(&mut cluster, seed);
        cluster.kill(2, Some(Loss::Half), 0);
        pass(&mut cluster, 5 * SECOND);
        assert_eq!(
            cluster
                .replica(2, 0)
                .unwrap()
                .drive(|driver| (driver.replica().status().role, driver.replica().serving_term())),
            (Role::Leader, None),
            "seed {seed}"
        );
        cluster.network.cut.clear();
        cluster
            .brokers
            .iter_mut()
            .for_each(|broker| broker.sleeps_until = 0);
        cluster.check_history();
        let told = Delivery::from_offset(kept, cluster.shards[0].read_batches[&kept].clone());
        assert!(matches!(told, Delivery::Gap(gap) if gap.from == kept && gap.to > Some(used)));
    }
}
