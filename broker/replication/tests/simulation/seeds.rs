//! Randomized runs in which a seed chooses everything: brokers, sizes, the order of the threads, faults and crashes.
//!
//! `FELIX_SEEDS=0..20000` runs a range of seeds. `FELIX_SEEDS=7` runs one, and prints every message and operation on a disk.

use std::{
    env, panic,
    time::{Duration, Instant},
};

use felix_replication::Driver;
use felix_wire::{Batch, HEADER_LEN, Nanos};
use memchr::memmem;

use crate::{
    clients,
    cluster::Cluster,
    dice::Dice,
    file_system::Loss,
    files::{corrupt_file, corrupt_shared_file, files_with_footer},
    groups::Group,
    growth::{FINAL_SHARDS, GrowingStream},
    machine::{DirectIo, Fault, FaultKind, Resource, VOLUME},
    model::Counts,
};

/// Number of seeds that are run unless a range is given.
const DEFAULT_SEEDS: u64 = 50;
const DEFAULT_SEEDS_WITH_IDS: u64 = 16;
const DEFAULT_SEEDS_WITH_CONDITIONS: u64 = 16;
const DEFAULT_SEEDS_WITH_GROWTH: u64 = 12;
const STEPS: usize = 1000;

#[test]
fn replicas_and_logs_agree_with_the_model() {
    if let Some(counts) = run_seeds(DEFAULT_SEEDS, Streams::Plain) {
        let cases = [
            counts.direct_writes,
            counts.punched_holes,
            counts.settled_bytes,
            counts.files_with_footer,
            counts.held_runs,
            counts.damaged_shared_files,
            counts.compressed_batches,
        ];
        assert!(!cases.contains(&0), "the seeds miss a case: {counts:?}");
    }
}

#[test]
fn readers_of_compacted_shards_get_the_table_of_the_full_history() {
    if let Some(counts) = run_seeds(DEFAULT_SEEDS / 2, Streams::Compacted) {
        let cases = [
            counts.rounds,
            counts.checked_tables,
            counts.expiry_gaps,
            counts.snapshots,
            counts.moves,
        ];
        assert!(!cases.contains(&0), "the seeds miss a case: {counts:?}");
    }
}

#[test]
fn racing_producers_store_each_id_once() {
    if let Some(counts) = run_seeds(DEFAULT_SEEDS_WITH_IDS, Streams::WithIds) {
        let cases = [
            counts.duplicates,
            counts.snapshots,
            counts.truncations,
            counts.moves,
        ];
        assert!(!cases.contains(&0), "the seeds miss a case: {counts:?}");
    }
}

#[test]
fn conditions_are_met_only_by_unchanged_keys_and_each_conflict_is_real() {
    if let Some(counts) = run_seeds(DEFAULT_SEEDS_WITH_CONDITIONS, Streams::WithConditions) {
        let cases = [
            counts.met_conditions,
            counts.conflicts,
            counts.unknown,
            counts.truncations,
        ];
        assert!(!cases.contains(&0), "the seeds miss a case: {counts:?}");
    }
}

#[test]
fn two_growths_store_each_record_once_and_keep_each_key_in_order() {
    if let Some(counts) = run_seeds(DEFAULT_SEEDS_WITH_GROWTH, Streams::Growing) {
        let cases = [
            counts.rehashed_records,
            counts.inherited_duplicates,
            counts.stored_group_acks,
            counts.truncations,
            usize::from(counts.keys.has_each_case()),
        ];
        assert!(!cases.contains(&0), "the seeds miss a case: {counts:?}");
    }
}

#[test]
fn a_restart_that_finds_the_same_damage_again_costs_the_next_id_too() {
    for (seed, streams) in [
        (950_600_187, Streams::WithConditions),
        (950_600_052, Streams::Compacted),
    ] {
        let counts = run(seed, false, streams, Counts::default());
        assert!(counts.lost_replicas >= 2, "{seed}: {counts:?}");
    }
}

#[test]
fn a_replica_that_was_not_open_notices_that_a_damaged_file_had_its_last_batches() {
    let counts = run(582_100_160, false, Streams::Growing, Counts::default());
    assert!(counts.lost_replicas > 0, "{counts:?}");
}

#[derive(Clone, Copy, PartialEq)]
enum Streams {
    Plain,
    WithIds,
    WithConditions,
    Compacted,
    Growing,
}

/// Returns the counts if at least the default number of seeds has run.
fn run_seeds(default_seeds: u64, streams: Streams) -> Option<Counts> {
    let number = |text: &str| -> u64 {
        text.parse()
            .expect("FELIX_SEEDS is a seed such as 7 or a range such as 0..20000")
    };
    let seeds = env::var("FELIX_SEEDS").map_or(0..default_seeds, |text| match text.split_once("..") {
        Some((from, to)) => number(from)..number(to),
        None => number(&text)..number(&text) + 1,
    });
    let began = Instant::now();
    let runs = seeds.end - seeds.start;
    let mut counts = Counts::default();
    let fails = |seed: &u64| {
        let before = counts;
        panic::catch_unwind(|| run(*seed, runs == 1, streams, before))
            .map(|after| counts = after)
            .is_err()
    };
    let failed: Vec<u64> = seeds.filter(fails).take(5).collect();
    assert!(
        failed.is_empty(),
        "the seeds {failed:?} fail; FELIX_SEEDS={} runs one alone",
        failed[0]
    );
    println!("{runs} seeds in {:.1?}: {counts:?}", began.elapsed());
    (runs >= default_seeds).then_some(counts)
}

#[test]
fn a_seed_can_be_repeated() {
    for (seed, streams) in [(0, Streams::Compacted), (1, Streams::WithIds)] {
        assert_eq!(
            run(seed, false, streams, Counts::default()),
            run(seed, false, streams, Counts::default())
        );
    }
}

/// Something that happens to a broker, or to its replica of a shard.
type Failure = fn(&mut Cluster, usize, usize);

fn run(seed: u64, traces: bool, streams: Streams, counts: Counts) -> Counts {
    let mut dice = Dice::new(seed);
    let brokers = dice.pick(&[3, 5]);
    let shards = if streams == Streams::Growing {
        FINAL_SHARDS
    } else {
        1 + dice.index(3)
    };
    let all: [Failure; 22] = [
        finalize,
        use_named_subscription,
        race_clocks,
        lag_behind_catalogue,
        retire,
        restart,
        restart_many,
        plan_fault,
        plan_fault,
        hang,
        fill,
        pause,
        wake_leader_late,
        cut_links,
        cut_links,
        transfer_leadership,
        move_replicas,
        turn_move_back,
        wipe,
        damage,
        corrupt_file,
        corrupt_shared_file,
    ];
    // Each run omits some of these, so that one kind of failure does not always hide another.
    let failures: Vec<Failure> = all
        .into_iter()
        .flat_map(|failure| vec![failure; dice.index(3)])
        .chain([heal as Failure; 3])
        .collect();
    let failure_odds = dice.pick(&[10, 25, 60]);
    let idleness = dice.pick(&[2, 4, 12]);
    let kills_voters = dice.one_in(4);
    let mut cluster = Cluster::new(dice, brokers, shards);
    if cluster.dice.one_in(2) && streams != Streams::Growing {
        cluster.shards[0].use_short_retention();
    }
    for shard in &mut cluster.shards {
        shard.leader_stays = seed.is_multiple_of(3);
        if streams == Streams::WithIds {
            shard.race_with_ids(seed.is_multiple_of(2));
        } else if streams == Streams::WithConditions {
            shard.race_with_conditions();
        }
        for producer in &mut shard.producers {
            producer.compresses = streams != Streams::Compacted && seed % 5 < 2;
        }
    }
    vary_producers(&mut cluster);
    add_consumers(&mut cluster, seed, streams);
    vary_volumes(&mut cluster);
    cluster.traces = traces;
    cluster.counts = counts;
    cluster.network.failure = cluster.dice.pick(&[None, Some(50), Some(15), Some(4)]);
    for _ in 0..STEPS {
        let shard = cluster.dice.index(shards);
        let any = cluster.dice.index(brokers);
        if cluster.dice.one_in(idleness) {
            (0..cluster.dice.pick(&[1, 1, 4])).for_each(|_| publish(&mut cluster, shard));
        }
        if cluster.dice.one_in(failure_odds) {
            let broker = cluster
                .leader(shard)
                .filter(|_| cluster.dice.one_in(2))
                .unwrap_or(any);
            cluster.dice.pick(&failures)(&mut cluster, broker, shard);
        }
        cluster.step();
        end_processes(&mut cluster, kills_voters);
    }
    finish(cluster)
}

fn publish(cluster: &mut Cluster, shard: usize) {
    match &mut cluster.stream {
        Some(stream) => stream.publish(cluster.now, &mut cluster.dice),
        None => cluster.publish(shard),
    }
}

fn vary_producers(cluster: &mut Cluster) {
    for producer in cluster.shards.iter_mut().flat_map(|shard| &mut shard.producers) {
        producer.timeout = Duration::from_secs(cluster.dice.pick(&[2, 10, 60]));
        producer.overload = cluster.dice.pick(&[None, None, Some(40)]);
    }
}

fn vary_volumes(cluster: &mut Cluster) {
    cluster.is_finalized = !cluster.dice.one_in(4);
    // Only a commit that has spare room for its padding is written with `O_DIRECT`.
    if cluster.dice.one_in(2) {
        cluster.sizes.largest_segment = 30_000;
        cluster.sizes.reservation = 20_000;
        cluster.sizes.shared_file = cluster.dice.pick(&[6000, 40_000]);
    }
    for broker in &cluster.brokers {
        let mut state = broker.machine.state();
        state.direct_io = DirectIo::pick(&mut cluster.dice);
        state.can_punch = !cluster.dice.one_in(6);
    }
}

/// Groups write control batches all the time. So most runs have none, and their shards can become idle.
fn add_consumers(cluster: &mut Cluster, seed: u64, streams: Streams) {
    if streams == Streams::Compacted {
        cluster.compact_first_shard();
    } else if streams == Streams::Growing {
        cluster.plan_growths(seed);
    } else if seed % 4 == 1 {
        let mut dice = Dice::new(!seed);
        let groups = cluster.shards.iter().map(|_| Group::new(Dice::new(dice.any())));
        cluster.groups = groups.collect();
        for shard in &mut cluster.shards {
            shard.producers[0].schedules = true;
        }
    }
}

fn end_processes(cluster: &mut Cluster, kills_voters: bool) {
    for number in 0..cluster.brokers.len() {
        let broker = &cluster.brokers[number];
        let state = broker.machine.state();
        let ends = state.has_crashed
            || (state.failures > 0 && cluster.dice.one_in(40))
            || (kills_voters && broker.has_voted && cluster.dice.one_in(4));
        drop(state);
        if ends && broker.process.is_some() {
            restart(cluster, number, 0);
        }
    }
}

/// After a last power loss, disks and links work again. At first one broker stays down. In some runs the power loss spares the brokers
/// that need no restart, and running out of space or files is no reason for one.
fn finish(mut cluster: Cluster) -> Counts {
    heal(&mut cluster, 0, 0);
    cluster.network.failure = None;
    cluster
        .groups
        .iter_mut()
        .for_each(|group| group.has_faults = false);
    let away = cluster.dice.index(cluster.brokers.len());
    let spares = cluster.dice.one_in(3);
    for number in 0..cluster.brokers.len() {
        let loss = cluster.dice.pick(&Loss::EACH);
        if !spares || number == away || cluster.brokers[number].needs_restart() {
            cluster.kill(number, Some(loss), if number == away { u64::MAX } else { 0 });
        }
        cluster.brokers[number].machine.state().fault = None;
    }
    for shard in 0..cluster.shards.len() {
        if cluster.shards[shard].damaged_replica.is_none() {
            cluster.get_ack(shard);
        }
    }
    cluster.brokers[away].sleeps_until = 0;
    cluster.run_until("the growths", |cluster| {
        cluster.stream.as_ref().is_none_or(GrowingStream::is_done)
    });
    cluster.check_history();
    if let Some(stream) = &cluster.stream {
        cluster.counts.rehashed_records += stream.check_records(&cluster.shards);
        cluster.counts.inherited_duplicates += stream.check_receipts(&cluster.shards);
    }
    cluster.check_tables();
    for broker in &cluster.brokers {
        let state = broker.machine.state();
        cluster.counts.direct_writes += state.direct_writes;
        cluster.counts.punched_holes += state.punched_holes;
        cluster.counts.files_with_footer += files_with_footer(&state.files).len();
    }
    cluster.counts.held_runs += usize::from(!cluster.is_finalized);
    for shard in &cluster.shards {
        cluster.counts.acks += shard.outcomes.acks.len();
        cluster.counts.compressed_batches += shard
            .read_batches
            .values()
            .filter(|batch| batch.is_compressed())
            .count();
        cluster.counts.duplicates += shard.outcomes.duplicates.len();
        cluster.counts.met_conditions += shard.met_conditions();
        cluster.counts.conflicts += shard.outcomes.conditions.conflicts.len();
        cluster.counts.not_stored += shard.outcomes.not_stored.len();
        cluster.counts.unknown += shard.outcomes.unknown;
        cluster.counts.leaders += shard.leaders.len();
    }
    cluster.counts
}

fn heal(cluster: &mut Cluster, _: usize, _: usize) {
    cluster.network.cut.clear();
    for broker in &cluster.brokers {
        broker.machine.state().capacity = VOLUME;
        broker.machine.state().end_exhaustion();
    }
}

const fn finalize(cluster: &mut Cluster, _: usize, _: usize) {
    cluster.is_finalized = true;
}

fn restart(cluster: &mut Cluster, broker: usize, _: usize) {
    let loss = cluster.dice.one_in(2).then(|| cluster.dice.pick(&Loss::EACH));
    let steps = cluster.dice.pick(&[0, 0, 10, 80]);
    cluster.kill(broker, loss, steps);
    let mut state = cluster.brokers[broker].machine.state();
    state.fault.take_if(|_| !cluster.dice.one_in(3));
    state.jump_clock(cluster.dice.pick(&[-20, 0, 20]));
    if cluster.dice.one_in(3) {
        state.files.evict();
    }
}

fn restart_many(cluster: &mut Cluster, first: usize, shard: usize) {
    let all = cluster.brokers.len();
    (first..first + cluster.dice.pick(&[2, all])).for_each(|broker| restart(cluster, broker % all, shard));
}

fn plan_fault(cluster: &mut Cluster, broker: usize, _: usize) {
    use FaultKind::{Crash, Once, Permanent};
    let dice = &mut cluster.dice;
    let exhausted = Resource::random_fault(dice);
    let (operation, most) = dice.pick(&[
        ("", 60),
        ("sync", 6),
        ("sync file", 3),
        ("write", 6),
        ("cut", 2),
        ("remove", 2),
        ("punch", 2),
    ]);
    cluster.brokers[broker].machine.state().fault = Some(Fault {
        operation,
        path: dice.pick(&["", "", ".log", "shared", "shared", "journal", "notes"]),
        after: dice.below(most),
        kind: dice.pick(&[
            Crash, Crash, Crash, Once, Once, exhausted, exhausted, exhausted, Permanent,
        ]),
        loss: dice.pick(&Loss::EACH),
    });
}

fn hang(cluster: &mut Cluster, broker: usize, _: usize) {
    cluster.brokers[broker].disk_hangs_until = cluster.now + cluster.dice.pick(&[10, 40, 100, 300]);
}

fn fill(cluster: &mut Cluster, broker: usize, _: usize) {
    let mut state = cluster.brokers[broker].machine.state();
    let for_settling = cluster.dice.pick(&[0, cluster.sizes.shared_file]);
    state.capacity = state.files.used() + for_settling + cluster.dice.pick(&[0, 4000, 8000]);
}

fn pause(cluster: &mut Cluster, broker: usize, _: usize) {
    cluster.brokers[broker].sleeps_until = cluster.now + cluster.dice.below(120);
}

/// The leader is paused until it has a successor. When it wakes up, clients reach it before its peers do.
fn wake_leader_late(cluster: &mut Cluster, _: usize, shard: usize) {
    if let Some(leader) = cluster.leader(shard) {
        let broker = &mut cluster.brokers[leader];
        broker.sleeps_until = cluster.now + 60 + cluster.dice.below(100);
        broker.deaf_until = broker.sleeps_until + cluster.dice.below(60);
    }
}

fn cut_links(cluster: &mut Cluster, broker: usize, _: usize) {
    if cluster.dice.one_in(2) {
        cluster.network.cut.clear();
    }
    cluster.isolate(broker);
    if cluster.dice.one_in(2) {
        cluster.network.cut.retain(|_| cluster.dice.one_in(2));
    }
}

fn transfer_leadership(cluster: &mut Cluster, broker: usize, shard: usize) {
    let to = cluster.shards[shard].replica_on(cluster.dice.index(cluster.brokers.len()));
    if let Some(replica) = cluster.replica(broker, shard) {
        replica.drive(|driver| driver.transfer_leadership(to));
    }
}

fn retire(cluster: &mut Cluster, broker: usize, shard: usize) {
    if let Some(replica) = cluster.replica(broker, shard) {
        replica.drive(Driver::retire);
        replica.state().is_retired = true;
    }
}

fn use_named_subscription(cluster: &mut Cluster, broker: usize, shard: usize) {
    if let Some(replica) = cluster
        .replica(broker, shard)
        .filter(|replica| replica.state().replica().serving_term().is_some())
    {
        replica.drive(clients::use_named_subscription);
    }
}

/// The clocks of all brokers race while no heartbeat arrives, so all replicas campaign at once.
fn race_clocks(cluster: &mut Cluster, _: usize, _: usize) {
    for process in cluster
        .brokers
        .iter_mut()
        .filter_map(|broker| broker.process.as_mut())
    {
        (0..cluster.dice.pick(&[12, 45])).for_each(|_| process.tick(Nanos(1)));
    }
}

fn lag_behind_catalogue(cluster: &mut Cluster, broker: usize, _: usize) {
    cluster.brokers[broker].stale_until = cluster.now + cluster.dice.below(300);
}

/// One or two replicas move, whether or not another move is under way.
fn move_replicas(cluster: &mut Cluster, first: usize, shard: usize) {
    let shard = &mut cluster.shards[shard];
    let all = cluster.brokers.len();
    for broker in first..=first + cluster.dice.index(2) {
        if let Some(free) = (0..all).find(|broker| {
            shard.replica_on(*broker).is_none()
                && !cluster.brokers[*broker]
                    .folders
                    .lock()
                    .unwrap()
                    .contains(&shard.number)
        }) && shard
            .replica_on(broker % all)
            .is_some_and(|id| shard.wanted.remove(&id))
        {
            shard.add_replica(free);
        }
    }
}

fn turn_move_back(cluster: &mut Cluster, _: usize, shard: usize) {
    cluster.shards[shard].turn_move_back();
}

fn wipe(cluster: &mut Cluster, broker: usize, _: usize) {
    if cluster.shards.iter().any(|shard| shard.damaged_replica.is_some()) {
        return;
    }
    cluster.kill(broker, None, 10);
    cluster.brokers[broker].replace_disk(cluster.dice.any());
    cluster.counts.wiped_disks += 1;
    for shard in &mut cluster.shards {
        if let Some(id) = shard.replica_on(broker) {
            shard.damaged_replica = Some(id);
            shard.replace(id);
        }
    }
}

/// Only batches that a hard state covers are damaged. Damage to later ones cannot be told from a torn write.
fn damage(cluster: &mut Cluster, broker: usize, number: usize) {
    let shard = &cluster.shards[number];
    let replica = cluster.replica(broker, number).filter(|replica| {
        shard
            .replica_on(broker)
            .is_some_and(|id| id.0 == replica.log.hard_state().replica)
    });
    let Some(replica) =
        replica.filter(|_| cluster.shards.iter().all(|shard| shard.damaged_replica.is_none()))
    else {
        return;
    };
    let covered = shard.read_batches.range(..replica.log.hard_state().synced_to);
    if let Some((_, batch)) = covered.rev().nth(cluster.dice.pick(&[0, 0, 1, 9])) {
        let batch = batch.clone();
        damage_batch(cluster, broker, &batch);
    }
}

/// The broker loses power, and a bit flips wherever its disk has the batch.
pub(crate) fn damage_batch(cluster: &mut Cluster, broker: usize, batch: &Batch) {
    cluster.mark_replicas_damaged(broker);
    cluster.kill(broker, Some(Loss::Nothing), 0);
    let files = &mut cluster.brokers[broker].machine.state().files;
    for inode in &mut files.inodes {
        for at in memmem::find_iter(&inode.cached.clone(), &batch.bytes()[..HEADER_LEN]) {
            inode.flip_stored_bit(at + cluster.dice.index(batch.len()), 0);
        }
    }
    files.evict();
}
