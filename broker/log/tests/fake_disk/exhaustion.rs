//! Tests in which disk space, file descriptors or memory run out for a while. The logs must resume afterwards without a restart.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use felix_log::{BatchKind, ShardState, Sizes, Worker};

use crate::{
    broker::{Broker, ProcessExit},
    file_system::Loss,
    machine::{Fault, FaultKind, Resource},
    scenarios::{HOUR, LARGE, POWER_LOSS, SIZES, SMALL, broker, publish, read_all},
};

fn exhaust(broker: &Broker, (operation, path): (&'static str, &'static str), after: u64, kind: FaultKind) {
    broker.machine.state().fault = Some(Fault {
        operation,
        path,
        after,
        kind,
        loss: Loss::All,
    });
}

/// Takes the logs through commits of both kinds, new segments, state files, retention and a start.
fn work(broker: &mut Broker) {
    for round in 0..3 {
        for length in [SMALL, LARGE, SMALL, 700, 700] {
            let served = broker.shards.iter().filter(|shard| shard.is_served());
            for shard in served {
                shard.produce(0, vec![length]);
                shard.send(0, BatchKind::Records, false);
                broker.settle();
                shard.send(0, BatchKind::Records, false);
            }
            broker.settle();
            broker.machine.state().files.evict();
            // A read may fail here, but the model would reject a gap.
            let served = broker.shards.iter().filter(|shard| shard.is_served());
            served.for_each(|shard| drop(shard.read_whole_log()));
        }
        if round == 1 {
            broker.end(ProcessExit::Kill);
            while !broker.start() {}
            broker.settle();
        }
        broker.tick_after(5 * HOUR);
        broker.settle();
    }
}

#[test]
fn the_logs_resume_after_exhaustion_at_any_call() {
    let sizes = Sizes {
        shared_file: 10_000,
        ..SIZES
    };
    for call in 0.. {
        for (what, calls) in [(Resource::Space, 1), (Resource::Files, 5)] {
            println!("{what:?} at call {call}");
            let mut broker = broker(2, sizes);
            exhaust(&broker, ("", ""), call, FaultKind::Exhausted(what, calls));
            work(&mut broker);
            if broker.machine.state().fault.is_some_and(|fault| fault.after > 0) {
                return assert!(call > 200, "only {call} calls");
            }
            broker.end_exhaustion();
            assert!(broker.flush() && publish(&broker, 0..2, SMALL));
            for shard in &broker.shards {
                let status = shard.log.status();
                assert_eq!((status.state, status.stall_reason), (ShardState::Open, None));
            }
            broker.machine.state().files.evict();
            read_all(&broker);
            broker.tick_after(4 * HOUR);
            broker.settle();
            broker.restart(POWER_LOSS);
            read_all(&broker);
        }
    }
}

#[test]
fn a_stalled_log_refuses_records_and_names_the_file() {
    let broker = broker(1, SIZES);
    assert!(publish(&broker, 0..1, SMALL));
    exhaust(
        &broker,
        ("sync", "shared"),
        0,
        FaultKind::Exhausted(Resource::Memory, u32::MAX),
    );
    assert!(!publish(&broker, 0..1, LARGE));
    broker.tick_after(Duration::from_secs(1));
    assert!(!broker.flush());
    let status = broker.shards[0].log.status();
    assert_eq!((status.state, status.failure), (ShardState::Full, None));
    let reason = status.stall_reason.unwrap();
    assert!(reason.starts_with("cannot sync logs/shared"), "{reason}");
}

#[test]
fn an_operation_is_timed_but_not_the_wait_for_it() {
    let broker = broker(1, SIZES);
    let log = broker.shards[0].log.clone();
    let machine = broker.machine.clone();
    assert!(publish(&broker, 0..1, SMALL));
    broker.shards[0].produce(0, vec![SMALL]);
    broker.shards[0].send(0, BatchKind::Records, false);
    machine.state().pass(HOUR);
    assert_eq!(
        (log.commit_time(), log.longest_operation()),
        (HOUR, Duration::ZERO)
    );
    let seen = Arc::new(Mutex::new(Vec::new()));
    let times = seen.clone();
    let timed = log.clone();
    broker.machine.state().meanwhile = Some(Arc::new(move || {
        machine.state().pass(2 * HOUR);
        times.lock().unwrap().push(timed.longest_operation());
    }));
    assert!(broker.volume().step(Worker::Journal));
    broker.machine.state().meanwhile = None;
    assert_eq!(seen.lock().unwrap()[..2], [2 * HOUR; 2]);
    assert_eq!((log.commit_time(), log.longest_operation()), Default::default());
}
