//! A broker runs out of space or open files for a while, or one of its file operations hangs.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_log::{BatchKind, Worker};
use felix_replication::TickSchedule;
use felix_wire::Nanos;

use crate::{
    cluster::Cluster,
    file_system::Loss,
    machine::{Fault, FaultKind, Resource, VOLUME},
    producer::Producer,
    scenarios::{pass, started, three, without_failures},
};

/// Broker 0 leads, takes batches that are never committed, restarts, cuts them off and follows.
fn lead_and_follow(cluster: &mut Cluster) {
    cluster.get_ack(0);
    cluster.isolate(0);
    cluster.publish(0);
    pass(cluster, 10);
    cluster.kill(0, None, 0);
    cluster.shards[0].producers = [3, 4].map(Producer::new);
    cluster.get_ack(0);
    cluster.network.cut.clear();
    cluster.check_history();
}

#[test]
fn a_replica_recovers_from_exhaustion_at_any_call() {
    for call in 0.. {
        let kind = [
            FaultKind::Exhausted(Resource::Space, 1),
            FaultKind::Exhausted(Resource::Files, 2),
        ];
        for kind in kind {
            println!("{kind:?} at call {call}");
            let mut cluster = three();
            cluster.brokers[0].machine.state().fault = Some(Fault {
                operation: "",
                path: "",
                after: call,
                kind,
                loss: Loss::All,
            });
            lead_and_follow(&mut cluster);
            if cluster.brokers[0].machine.state().exhausted_calls == 0 {
                return assert!(call > 50 && cluster.counts.truncations > 0, "only {call} calls");
            }
            // From here on, each acknowledgement needs the disk of broker 0.
            cluster.kill(1, None, u64::MAX);
            cluster.get_ack(0);
            cluster.kill(0, Some(Loss::All), 0);
            cluster.brokers[1].sleeps_until = 0;
            cluster.check_history();
        }
    }
}

#[test]
fn a_leader_notices_within_seconds_that_its_reservation_hangs() {
    let cluster = three();
    let leader = cluster.replica(0, 0).unwrap();
    let broker = &cluster.brokers[0];
    let can_write_after = {
        let leader = leader.clone();
        let machine = broker.machine.clone();
        move |seconds| {
            machine.state().pass(Duration::from_secs(seconds));
            let mut tick = TickSchedule::default().next(Nanos(1), 0);
            leader.drive(|driver| driver.tick(&mut tick, |_| None));
            leader.state().replica().status().can_write
        }
    };
    assert!(leader.log.reserve(100_000, BatchKind::Records).is_err());
    assert!(can_write_after(60), "a long queue is taken for a hang");
    let was_noticed = Arc::new(AtomicBool::new(false));
    let noticed = was_noticed.clone();
    broker.machine.state().meanwhile = Some(Arc::new(move || {
        noticed.fetch_or(can_write_after(4) && !can_write_after(1), Relaxed);
    }));
    assert!(broker.process.as_ref().unwrap().volume.step(Worker::Journal));
    broker.machine.state().meanwhile = None;
    assert!(was_noticed.load(Relaxed));
}

#[test]
fn a_learner_leaves_a_second_margin_and_reports_that_it_is_full() {
    let mut cluster = without_failures(0, 4, 1);
    // The space that is reserved ahead is not free, although all logs may use it.
    cluster.sizes.reservation = 500;
    let mut cluster = started(cluster);
    (0..100).for_each(|_| cluster.get_ack(0));
    let machine = cluster.brokers[3].machine.clone();
    let margin = cluster.sizes.margin;
    let for_settling = cluster.sizes.shared_file;
    let capacity = machine.state().files.used() + for_settling + 4 * margin;
    machine.state().capacity = capacity;
    cluster.shards[0].wanted.pop_last();
    cluster.shards[0].add_replica(3);
    cluster.run_until("a full learner", |cluster| {
        let learner = cluster.replica(3, 0);
        learner.is_some_and(|replica| replica.state().replica().status().is_full_learner)
    });
    pass(&mut cluster, 100);
    // Its state file and its hard state may take a little of the second margin.
    let free = capacity - for_settling - machine.state().files.used();
    assert!(free > margin + margin / 2, "{free} bytes are free");
    machine.state().capacity = VOLUME;
    cluster.check_history();
}
