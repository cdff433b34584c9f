//! Retention by size does not count the bytes that a shard keeps beside its records.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_log::{BatchKind, End, LogListener, Replayed, Retention};
use felix_wire::Offset;

use crate::{
    broker::Broker,
    machine::FakeMachine,
    scenarios::{HOUR, LARGE, SIZES, broker, publish},
};

/// A shard that has so many bytes beside its records.
struct WithState(AtomicU64);

impl LogListener for WithState {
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

    fn bytes_beside_records(&self, _: Offset, _: Retention) -> u64 {
        self.0.load(Relaxed)
    }
}

#[test]
fn bytes_beside_the_records_put_off_retention_by_size_but_not_by_age() {
    const BATCHES: u64 = 60;
    let source = broker(1, SIZES);
    assert!((0..BATCHES).all(|_| publish(&source, 0..1, LARGE)));
    let shard = &source.shards[0];
    let state = Arc::new(WithState(u64::MAX.into()));
    let listener = Arc::clone(&state) as Arc<dyn LogListener>;
    let broker = Broker::new(FakeMachine::new(1), SIZES);
    broker.volume().create(shard.key.incarnation, [0]).unwrap();
    let total = shard.log.status().bytes;
    let retention = Retention {
        age: 8 * HOUR,
        bytes: Some(total / 10),
        keeps_unfinished: false,
    };
    let log = broker
        .volume()
        .log(shard.key, retention, Arc::downgrade(&listener));
    broker.volume().open(&log);
    for entry in &shard.clients().model.entries {
        let append = || {
            let slot = log.reserve(entry.batch.len(), BatchKind::Records);
            slot.map(|slot| slot.append(entry.batch.clone()))
        };
        assert!((0..5).any(|_| append().inspect_err(|_| broker.settle()).is_ok()));
    }
    let kept_after = |time| {
        broker.settle();
        broker.tick_after(time);
        broker.settle();
        log.status()
    };
    assert_eq!(kept_after(Duration::from_secs(1)).offsets.start, Offset::ZERO);

    state.0.store(total / 2, Relaxed);
    let kept = kept_after(Duration::from_secs(1)).bytes;
    let least = total / 2 + total / 10;
    assert!((least..total).contains(&kept), "{kept} of {total} bytes");

    state.0.store(u64::MAX, Relaxed);
    kept_after(8 * HOUR);
    assert_eq!(kept_after(HOUR).offsets.start, Offset(BATCHES));
}
