//! Records leave space for the next snapshot of a compacted log. Deletions and the snapshot itself may use it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_core::PART_KEY;
use felix_log::{
    BatchKind, End, LogListener, Machine, Replayed, ReserveError, Retention, ShardKey, ShardLog, Sizes,
};
use felix_wire::{Incarnation, IncomingBatch, Nanos, Offset, ShardId, Stamp};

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
    /// The space for settling is free too.
    fn with_free(bytes: u64) -> Self {
        let sizes = Sizes {
            margin: MARGIN,
            // Neither padding nor reserved space should blur the figures.
            small_commit: u64::MAX,
            reservation: 2000,
            ..SIZES
        };
        let broker = Broker::new(FakeMachine::new(1), sizes);
        let incarnation = Incarnation(1);
        broker.volume().create(incarnation, [0, 1]).unwrap();
        let shards = [0, 1].map(|number| {
            let state = Arc::new(Compacted::default());
            let shard = ShardId(number);
            let listener = Arc::clone(&state) as Arc<dyn LogListener>;
            let retention = Retention {
                age: HOUR,
                bytes: None,
                keeps_unfinished: false,
            };
            let key = ShardKey { incarnation, shard };
            let log = broker.volume().log(key, retention, Arc::downgrade(&listener));
            broker.volume().open(&log);
            (state, log)
        });
        broker.settle();
        let used = broker.machine.state().files.used();
        broker.machine.state().capacity = used + SIZES.shared_file + bytes;
        Self { broker, shards }
    }

    fn takes(&self, shard: usize, kind: BatchKind) -> bool {
        self.broker.tick_after(Duration::from_secs(1));
        self.broker.settle();
        let reserve = || self.shards[shard].1.reserve(100, kind).map(drop);
        while reserve() == Err(ReserveError::Pending) {
            self.broker.settle();
        }
        reserve().is_ok()
    }

    /// Appends parts of about `bytes` to the first log, as a follower does: without a hold.
    fn append_parts(&self, bytes: u64) {
        let log = &self.shards[0].1;
        let part = IncomingBatch::control(Nanos(1), PART_KEY, &[7; 1000]).unwrap();
        for _ in 0..bytes / part.len() as u64 {
            let part = part.clone().stamp(&Stamp {
                incarnation: Incarnation(1),
                base_offset: log.status().offsets.end,
                append_time: self.broker.machine.wall_time(),
                ..Stamp::default()
            });
            while log.reserve(part.len(), BatchKind::Snapshot).err() == Some(ReserveError::Pending) {
                self.broker.settle();
            }
            log.reserve(part.len(), BatchKind::Snapshot).unwrap().append(part);
            self.broker.settle();
        }
    }

    /// Appends records to the first log until it refuses them, and returns their bytes.
    fn flood(&self) -> u64 {
        let log = &self.shards[0].1;
        let mut bytes = 0;
        // The log does not look into a batch.
        let batch = IncomingBatch::control(Nanos(1), b"record", &[7; 1000]).unwrap();
        loop {
            let batch = batch.clone().stamp(&Stamp {
                incarnation: Incarnation(1),
                base_offset: log.status().offsets.end,
                append_time: self.broker.machine.wall_time(),
                ..Stamp::default()
            });
            match log.reserve(batch.len(), BatchKind::Records) {
                Ok(reserved) => {
                    bytes += batch.len() as u64;
                    reserved.append(batch);
                }
                Err(ReserveError::Pending) => {}
                Err(ReserveError::Full | ReserveError::Failed) => return bytes,
            }
            self.broker.settle();
        }
    }

    fn free(&self) -> u64 {
        let state = self.broker.machine.state();
        state.capacity - state.files.used() - SIZES.shared_file
    }

    /// A volume on which the first log has written its next snapshot into the space that was kept for it.
    fn with_parts() -> Self {
        let disk = Self::with_free(5 * MARGIN / 2);
        disk.shards[0].0.snapshot_bytes.store(MARGIN, Relaxed);
        assert!(disk.takes(0, BatchKind::Records));
        disk.append_parts(MARGIN);
        disk
    }

    fn kept_beside_margin(&self) -> u64 {
        self.broker.volume().kept_bytes(u64::MAX) - MARGIN - SIZES.shared_file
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
fn a_log_leaves_space_for_live_data_that_has_outgrown_its_last_snapshot() {
    let disk = Disk::with_free(3 * MARGIN);
    let bytes = disk.flood();
    assert!(
        bytes > MARGIN / 2 && disk.free() > bytes + 3 * MARGIN / 4,
        "{bytes} bytes leave {}",
        disk.free()
    );
    assert!(disk.takes(0, BatchKind::Deletions) && disk.takes(1, BatchKind::Records));

    let (state, log) = &disk.shards[0];
    state.horizon.store(log.status().offsets.end.0, Relaxed);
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

#[test]
fn the_space_of_a_new_snapshot_is_not_kept_a_second_time_until_retention_has_run() {
    let disk = Disk::with_parts();
    assert!(disk.takes(1, BatchKind::Records));
    let (state, log) = &disk.shards[0];
    state.horizon.store(7, Relaxed);
    log.request_retention();
    assert!(disk.kept_beside_margin() < MARGIN / 10);
    disk.broker.settle();
    assert_eq!(log.horizon_of_retention(), Offset(7));
    assert_eq!(disk.kept_beside_margin(), MARGIN);
}

#[test]
fn the_parts_of_a_round_that_was_given_up_stop_counting_as_the_next_snapshot() {
    let disk = Disk::with_parts();
    for _ in 0..11 {
        disk.broker.tick_after(Duration::from_secs(1));
        disk.broker.settle();
    }
    assert_eq!(disk.kept_beside_margin(), MARGIN);
}
