//! A group that bootstraps from a restored log: all replicas end up with the backup's records at their offsets, also across crashes.

use std::ops::Range;

use felix_core::{Delivery, Positions};
use felix_log::{Import, Rebuild};
use felix_replication::RestoredLog;
use felix_wire::{Batch, Nanos, Offset};

use crate::{
    broker::Process,
    cluster::Cluster,
    file_system::Loss,
    producer::{Producer, label_of},
    scenarios::{pass, started, without_failures},
};

/// The batches of publishers in a log with several terms, and so with control batches between them.
fn backup(seed: u64) -> Vec<Batch> {
    let mut source = started(without_failures(seed, 3, 1));
    for broker in 0..3 {
        (0..6).for_each(|_| source.get_ack(0));
        source.kill(broker, None, 80);
    }
    source.check_history();
    let batches = source.shards[0].read_batches.values();
    batches.filter(|batch| !batch.is_control()).cloned().collect()
}

/// Builds the log on broker 0, and places the shard as the catalogue does when a restore finishes.
fn restore(cluster: &mut Cluster, first: Offset, batches: &[Batch], gap: Option<Range<Offset>>) {
    let shard = &mut cluster.shards[0];
    let machine = &cluster.brokers[0].machine;
    let process = Process::start(1, machine, cluster.sizes, cluster.limits).unwrap();
    let import = Import::begin(&process.volume, shard.key(), 0).unwrap();
    let mut files = Rebuild::new(import, shard.retention);
    let mut log = RestoredLog::new(shard.key(), true, first, felix_compression::unpack);
    let sink = &mut |batch, index| files.append(batch, index);
    for batch in batches.iter().filter(|batch| batch.base_offset() >= first) {
        match &gap {
            Some(gap) if gap.start == batch.base_offset() => log.append_gap(gap.clone(), sink).unwrap(),
            Some(_) | None => {
                log.append(batch.bytes()[..].into(), sink).unwrap();
                let records = (label_of(batch), batch.header().offsets());
                shard.outcomes.acks.insert(batch.base_offset(), records);
            }
        }
    }
    let end = batches.last().unwrap().next_offset().plus(2);
    let finished = log.finish(end, &Positions::default(), Nanos(1), sink).unwrap();
    files.finish(finished.summary).unwrap();
    drop(process);
    machine.state().lose_power(Loss::Half);

    (shard.wanted, shard.placed) = Default::default();
    (0..3).for_each(|broker| shard.add_replica(broker));
    shard.forced = shard.replica_on(0);
    shard.producers = [3, 4].map(Producer::new);
    shard.may_have_gaps = first > Offset::ZERO || gap.is_some();
}

#[test]
fn all_replicas_get_a_restored_log() {
    for seed in 0..24 {
        let batches = backup(seed);
        let mut cluster = without_failures(seed, 3, 1);
        cluster.sizes.smallest_segment = 1000;
        let first = [Offset::ZERO, batches[3].base_offset()][seed as usize % 2];
        let gap = (seed % 3 == 0).then(|| batches[8].base_offset()..batches[8].next_offset());
        restore(&mut cluster, first, &batches, gap.clone());
        let restored = cluster.shards[0].outcomes.acks.clone();
        for broker in [0, seed as usize % 3] {
            pass(&mut cluster, 2 * seed);
            cluster.kill(broker, Some(Loss::Half), seed);
        }
        cluster.check_history();
        cluster.run_until("three voters", |cluster| {
            let mut replicas = (0..3).filter_map(|broker| cluster.replica(broker, 0));
            replicas.all(|replica| replica.state().replica().status().members.outgoing.is_empty())
        });
        // The other two must do without the replica that got the upload.
        cluster.kill(0, None, u64::MAX);
        cluster.get_ack(0);

        let read = &cluster.shards[0].read_batches;
        for (offset, (label, _)) in restored {
            assert_eq!(label_of(&read[&offset]), label, "seed {seed}");
        }
        if let Some(gap) = gap {
            let told = Delivery::from_offset(gap.start, read[&gap.start].clone());
            assert!(
                matches!(told, Delivery::Gap(told) if told.to == Some(gap.end)),
                "seed {seed}"
            );
        }
        for broker in 1..3 {
            assert_eq!(
                cluster.replica(broker, 0).unwrap().log.status().offsets.start,
                first,
                "seed {seed}"
            );
        }
    }
}
