//! A replica truncates batches that lie in a closed shared file, beside those of another log.

use crate::{
    cluster::Cluster,
    file_system::Loss,
    machine::{Fault, FaultKind},
    producer::Producer,
    scenarios::{SECOND, pass, started, without_failures},
};

/// Broker 0 is cut off, and has batches of shard 0 that its successor has replaced.
fn with_uncommitted_slice(seed: u64) -> Cluster {
    let mut cluster = without_failures(seed, 3, 2);
    // A file with small extents or little data would be settled as a whole.
    cluster.sizes.smallest_extent = 0;
    cluster.sizes.shared_file = 8000;
    let mut cluster = started(cluster);
    cluster.get_ack(1);
    cluster.isolate(0);
    (0..3).for_each(|_| cluster.publish(0));
    pass(&mut cluster, SECOND / 4);
    // The start closes the shared file.
    cluster.kill(0, None, 0);
    cluster.shards[0].producers = [3, 4].map(Producer::new);
    (0..3).for_each(|_| cluster.get_ack(0));
    cluster
}

#[test]
fn a_power_loss_during_or_after_a_truncation_leaves_an_intact_log() {
    let mut punched_holes = 0;
    // The truncation and the first commits after it take fewer syncs than this.
    for syncs in 0..8 {
        for seed in 0..2 {
            let mut cluster = with_uncommitted_slice(seed);
            let machine = cluster.brokers[0].machine.clone();
            machine.state().fault = Some(Fault {
                operation: "sync file",
                path: "/shared-",
                after: syncs,
                kind: FaultKind::Crash,
                loss: Loss::Half,
            });
            cluster.network.cut.clear();
            cluster.run_until("the crash", |cluster| {
                cluster.publish(0);
                machine.state().has_crashed
            });
            cluster.kill(0, Some(Loss::Half), 0);
            cluster.check_history();
            punched_holes += machine.state().punched_holes;
        }
    }
    assert!(punched_holes > 0, "the slices were not in a file that is kept");
}
