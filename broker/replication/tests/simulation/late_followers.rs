//! A follower is late for a moment, while the leader and the other follower go on.

use felix_replication::Limits;

use crate::{
    cluster::Cluster,
    scenarios::{SECOND, started, without_failures},
};

const MEMORY_BYTES: u64 = 16_000;

/// Three brokers that divide their memory as real ones do. Broker 0 leads.
fn with_little_memory() -> Cluster {
    let mut cluster = without_failures(0, 3, 1);
    cluster.limits = Limits {
        message_bytes: 1000,
        ..Limits::new(MEMORY_BYTES)
    };
    let cluster = started(cluster);
    for process in cluster.brokers.iter().flat_map(|broker| &broker.process) {
        process.budget.set_lendable_bytes(MEMORY_BYTES);
    }
    cluster
}

fn held_bytes(cluster: &Cluster, broker: usize) -> u64 {
    let process = cluster.brokers[broker].process.as_ref().unwrap();
    process.budget.held_bytes()
}

/// Publishes until the leader caches more than its own part of the memory. It hurries, because each heartbeat to a stalled follower
/// opens its window for one more message.
fn fill_cache(cluster: &mut Cluster) {
    let is_filled = (0..100).any(|_| {
        (0..2).for_each(|_| cluster.publish(0));
        cluster.step();
        held_bytes(cluster, 0) > MEMORY_BYTES * 3 / 4
    });
    assert!(is_filled, "the cache borrows nothing");
}

#[test]
fn a_late_follower_is_sent_no_more_than_it_takes_and_gets_the_rest_from_memory() {
    let mut cluster = with_little_memory();
    let reads = cluster.counts.reads;
    cluster.brokers[1].disk_hangs_until = u64::MAX;
    fill_cache(&mut cluster);
    let taken = held_bytes(&cluster, 1);
    assert!(
        2 * taken <= cluster.limits.unsynced_bytes,
        "it drops batches: {taken}"
    );
    cluster.brokers[1].disk_hangs_until = 0;
    cluster.check_history();
    assert_eq!(cluster.counts.reads, reads);
}

#[test]
fn the_cache_gives_back_what_it_has_borrowed_once_the_follower_needs_the_log() {
    let mut cluster = with_little_memory();
    cluster.brokers[1].disk_hangs_until = u64::MAX;
    fill_cache(&mut cluster);
    for _ in 0..40 {
        let began = cluster.now;
        cluster.get_ack(0);
        assert!(cluster.now - began < SECOND / 2);
        assert!(held_bytes(&cluster, 0) <= MEMORY_BYTES);
    }
    assert!(held_bytes(&cluster, 0) <= cluster.limits.cached_bytes);
    cluster.brokers[1].disk_hangs_until = 0;
    cluster.check_history();
}
