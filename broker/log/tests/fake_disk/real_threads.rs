//! The one test here with real threads and real files, and so with real `O_DIRECT` where the file system has it.

use std::{
    fs,
    path::Path,
    sync::{Arc, Condvar, Mutex, Weak},
    time::Duration,
};

use bytes::BytesMut;
use felix_log::{
    BatchKind, End, LogListener, Read, Reader, RealMachine, Replayed, ReserveError, Retention, ShardKey,
    ShardLog, Sizes, Volume, VolumeConfig,
};
use felix_wire::{Batch, BatchBuilder, Incarnation, IncomingBatch, Nanos, Offset, Origin, ShardId, Stamp};

const KEY: ShardKey = ShardKey {
    incarnation: Incarnation(1),
    shard: ShardId(0),
};

#[derive(Clone, Copy, Default)]
struct Heard {
    events: u64,
    synced: Option<Offset>,
}

#[derive(Default)]
struct Listener(Mutex<Heard>, Condvar);

impl Listener {
    fn hear(&self, synced: Option<Offset>) {
        let mut heard = self.0.lock().unwrap();
        assert!(
            synced.is_none() || synced > heard.synced,
            "commits are confirmed out of order"
        );
        heard.events += 1;
        heard.synced = heard.synced.max(synced);
        self.1.notify_all();
    }

    fn wait_until(&self, is_done: impl Fn(&Heard) -> bool) -> Heard {
        let waited = self
            .1
            .wait_timeout_while(self.0.lock().unwrap(), Duration::from_secs(120), |heard| {
                !is_done(heard)
            });
        let heard = *waited.unwrap().0;
        assert!(is_done(&heard), "the log does not go on");
        heard
    }
}

impl LogListener for Listener {
    fn opened(&self, end: End) {
        self.hear(Some(end.offset));
    }

    fn synced_to(&self, offset: Offset) {
        self.hear(Some(offset));
    }

    fn capacity_changed(&self) {
        self.hear(None);
    }

    fn summary(&self) -> Vec<u8> {
        Vec::new()
    }

    fn may_remove_below(&self, _: Offset) -> bool {
        true
    }

    fn replay(&self, _: Replayed<'_>) {}
    fn failed(&self) {}
    fn removed_below(&self, _: Offset) {}
}

fn open(root: &Path) -> (Volume, Arc<ShardLog>, Arc<Listener>) {
    let config = VolumeConfig {
        machine: Arc::new(RealMachine),
        root: root.to_owned(),
        sizes: Sizes::new(256 << 20, 1 << 20),
        observer: Box::new(drop),
    };
    let volume = Volume::new(config).unwrap();
    let listener = Arc::new(Listener::default());
    volume.finalize();
    volume.create(KEY.incarnation, [0]).unwrap();
    let retention = Retention {
        age: Duration::MAX,
        bytes: Some(4 << 20),
        keeps_unfinished: false,
    };
    let weak: Weak<Listener> = Arc::downgrade(&listener);
    let log = volume.log(KEY, retention, weak);
    volume.open(&log);
    volume.start_threads().unwrap();
    // The second event says that the log has capacity.
    listener.wait_until(|heard| heard.events >= 2);
    (volume, log, listener)
}

/// Some batches go through the page cache, and some exceed the buffer for `O_DIRECT`.
fn batch(offset: u64) -> Batch {
    let length = match offset % 25 {
        24 => 1_045_000,
        number => [70_001, 10, 130_000][number as usize % 3],
    };
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
    builder
        .push(Nanos(1), None, [].into_iter(), &vec![offset as u8; length])
        .unwrap();
    let bytes = BytesMut::from(&builder.seal(Origin::default()).unwrap().batch()[..]);
    IncomingBatch::trust(bytes).unwrap().stamp(&Stamp {
        incarnation: KEY.incarnation,
        base_offset: Offset(offset),
        ..Stamp::default()
    })
}

#[test]
fn a_busy_log_keeps_what_it_has_confirmed() {
    const END: Offset = Offset(105);
    let folder = tempfile::tempdir().unwrap();
    let (volume, log, listener) = open(folder.path());
    for batch in (0..END.0).map(batch) {
        loop {
            let before = listener.wait_until(|_| true).events;
            match log.reserve(batch.len(), BatchKind::Records) {
                Ok(permit) => break assert_eq!(permit.append(batch), None),
                Err(error) => assert_eq!(error, ReserveError::Pending, "{:?}", log.status()),
            }
            listener.wait_until(|heard| heard.events > before);
        }
    }
    listener.wait_until(|heard| heard.synced == Some(END));
    drop(volume);

    let (volume, log, _listener) = open(folder.path());
    let offsets = log.status().offsets;
    let mut reader = Reader::new(log);
    assert!(offsets.end == END && offsets.start.0 < END.0 - 25, "{offsets:?}");
    for offset in offsets.start.0..END.0 {
        assert!(
            reader.read(Offset(offset), 0).unwrap() == Read::Batches(vec![batch(offset)]),
            "at {offset}"
        );
    }
    drop(volume);
    let mut files = fs::read_dir(folder.path()).unwrap();
    assert!(files.any(|file| file.unwrap().file_name().to_str().unwrap().starts_with("shared-")));
}
