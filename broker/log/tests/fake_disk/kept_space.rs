//! Records leave space for the next snapshot of a compacted log. Deletions and the snapshot itself may use it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_log::{BatchKind, End, LogListener, Replayed, ReserveError, Retention, ShardKey, ShardLog, Sizes};
use felix_wire::{Incarnation, Offset, ShardId};

use crate::{
    broker::Broker,
    machine::FakeMachine,
    scenarios::{HOUR, SIZES},
};

const MARGIN: u64 = 50_000;

#[derive(Default)]
struct Compacted {
    snapshot_bytes: AtomicU64,
    horizon: AtomicU64,
}

impl LogListener for Compacted {
    fn replay(&self, _: Replayed<'_>) {}
    fn opened(&self, _: End) {}
    fn synced_to(&self, _: Offset) {}
    fn failed(&self) {}
    fn capacity_changed(&self) {}
    fn removed_below(&self, _: Offset) {}

    fn summary(&self) -> Vec<u8> {
        Vec::new()
    }

    fn may_remove_below(&self, _: Offset) -> bool {
        true
    }

    fn is_compacted(&self) -> bool {
        true
    }

    fn snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes.load(Relaxed)
    }

    fn removal_limit(&self) -> Offset {
        Offset(self.horizon.load(Relaxed))
    }
}

/// A volume with two compacted logs that have no snapshot yet.
struct Disk {
    broker: Broker,
    shards: [(Arc<Compacted>, Arc<ShardLog>); 2],
}

impl Disk {
    fn with_free(bytes: u64) -> Self {
        let sizes = Sizes {
            margin: MARGIN,
            ..SIZES
        };
        let broker = Broker::new(FakeMachine::new(1), sizes);
        let incarnation = Incarnation(1);
        broker.volume().create(incarnation, [0, 1]).unwrap();
        let shards = [0, 1].map(|number| {
            let (state, shard) = (Arc::new(Compacted::default()), ShardId(number));
            let listener = Arc::clone(&state) as Arc<dyn LogListener>;
            let retention = Retention {
                age: HOUR,
                bytes: None,
            };
            let key = ShardKey { incarnation, shard };
            let log = broker.volume().log(key, retention, Arc::downgrade(&listener));
            broker.volume().open(&log);
            (state, log)
        });
        broker.settle();
        let used = broker.machine.state().files.used();
        broker.machine.state().capacity = used + bytes;
        Self { broker, shards }
    }

    fn takes(&self, shard: usize, kind: BatchKind) -> bool {
        self.broker.tick_after(Duration::from_secs(1));
        self.broker.settle();
        let reserve = || self.shards[shard].1.reserve(100, kind).map(drop);
        if reserve() == Err(ReserveError::Pending) {
            self.broker.settle();
        }
        reserve().is_ok()
    }
}

#[test]
fn the_records_of_all_logs_leave_space_for_a_snapshot() {
    let disk = Disk::with_free(3 * MARGIN);
    disk.shards[0].0.snapshot_bytes.store(2 * MARGIN, Relaxed);
    assert!(!disk.takes(0, BatchKind::Records) && !disk.takes(1, BatchKind::Records));
    assert!(disk.takes(0, BatchKind::Deletions) && disk.takes(0, BatchKind::Snapshot));
    assert!(
        !disk.takes(0, BatchKind::Records),
        "they take what others have reserved"
    );
    assert!(disk.broker.volume().refusals() > 0);

    disk.shards[0].0.snapshot_bytes.store(MARGIN, Relaxed);
    assert!(disk.takes(0, BatchKind::Records) && disk.takes(1, BatchKind::Records));
}

#[test]
fn a_snapshot_that_does_not_fit_stops_only_its_own_log_until_it_is_written() {
    let disk = Disk::with_free(3 * MARGIN);
    disk.shards[0].1.postpone_snapshot(Offset(7), 10 * MARGIN);
    assert!(!disk.takes(0, BatchKind::Records) && disk.takes(1, BatchKind::Records));
    disk.shards[0].0.horizon.store(7, Relaxed);
    assert!(disk.takes(0, BatchKind::Records));
}

#[test]
fn records_leave_the_space_that_a_round_holds() {
    let disk = Disk::with_free(3 * MARGIN);
    let hold = disk.shards[0].1.hold_space(2 * MARGIN, true);
    assert!(!disk.takes(1, BatchKind::Records) && disk.shards[0].1.writes_urgent_snapshot());
    drop(hold);
    assert!(disk.takes(1, BatchKind::Records) && !disk.shards[0].1.writes_urgent_snapshot());
}
