//! A log without a core or a model, to which a test appends batches of any kind.

use std::{
    ops::Range,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use bytes::BytesMut;
use crc_fast::CrcAlgorithm;
use felix_log::{
    BatchKind, End, Export, HardState, Import, LogListener, Machine, Read, Reader, Replayed, Retention,
    ShardKey, ShardLog, Sizes,
};
use felix_wire::{Batch, BatchBuilder, Incarnation, IncomingBatch, Nanos, Offset, Origin, ShardId, Stamp};

use crate::{
    broker::{Broker, ProcessExit, ROOT},
    machine::FakeMachine,
};

/// The broker can create further streams beside this one.
const KEY: ShardKey = ShardKey {
    incarnation: Incarnation(1000),
    shard: ShardId(0),
};

#[derive(Default)]
struct Listener {
    is_replicated: bool,
    /// Whether Raft has committed all batches of a replica. Otherwise it has committed none.
    is_committed: AtomicBool,
    deleted_below: AtomicU64,
    first_unfinished: AtomicU64,
    /// The offsets of the unfinished batches.
    unfinished: Mutex<Vec<Offset>>,
}

impl LogListener for Listener {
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

    fn is_replicated(&self) -> bool {
        self.is_replicated
    }

    fn is_committed(&self, _: End) -> bool {
        !self.is_replicated || self.is_committed.load(Relaxed)
    }

    fn first_unfinished(&self) -> Option<Offset> {
        Some(Offset(self.first_unfinished.load(Relaxed)))
    }

    fn is_unfinished(&self, batch: &Batch) -> bool {
        self.unfinished.lock().unwrap().contains(&batch.base_offset())
    }

    fn deleted_below(&self) -> Offset {
        Offset(self.deleted_below.load(Relaxed))
    }
}

pub(crate) struct PlainLog {
    pub(crate) broker: Broker,
    pub(crate) log: Arc<ShardLog>,
    /// The offset of the next batch.
    pub(crate) end: Offset,
    sizes: Sizes,
    listener: Arc<Listener>,
}

impl PlainLog {
    pub(crate) fn new(sizes: Sizes, retention: Retention) -> Self {
        Self::create(sizes, retention, false)
    }

    /// A log that may be truncated anywhere.
    pub(crate) fn replica(sizes: Sizes, retention: Retention) -> Self {
        let plain = Self::create(sizes, retention, true);
        // A start tells a replica from other logs by its id.
        plain.log.save_hard_state(HardState {
            replica: 1,
            ..HardState::default()
        });
        plain.broker.settle();
        plain
    }

    fn create(sizes: Sizes, retention: Retention, is_replicated: bool) -> Self {
        let broker = empty_broker(sizes);
        broker.volume().create(KEY.incarnation, [0]).unwrap();
        Self::open(broker, sizes, retention, is_replicated)
    }

    fn open(broker: Broker, sizes: Sizes, retention: Retention, is_replicated: bool) -> Self {
        let listener = Arc::new(Listener {
            is_replicated,
            ..Listener::default()
        });
        let log = broker
            .volume()
            .log(KEY, retention, Arc::<Listener>::downgrade(&listener));
        broker.volume().open(&log);
        broker.settle();
        Self {
            end: log.status().offsets.end,
            broker,
            log,
            sizes,
            listener,
        }
    }

    /// Lets a replica write its state file.
    pub(crate) fn commit_all(&self) {
        self.listener.is_committed.store(true, Relaxed);
    }

    /// The batch is synced once the broker has settled.
    pub(crate) fn append(&mut self, batch: IncomingBatch) -> Batch {
        let append_time = self.broker.machine.wall_time();
        let batch = batch.stamp(&Stamp {
            incarnation: KEY.incarnation,
            base_offset: self.end,
            append_time,
            ..Stamp::default()
        });
        self.end = batch.next_offset();
        let append = || {
            let permit = self.log.reserve(batch.len(), BatchKind::Records);
            permit.map(|permit| permit.append(batch.clone()))
        };
        assert!((0..5).any(|_| append().inspect_err(|_| self.broker.settle()).is_ok()));
        batch
    }

    /// All batches of a log that has no gap.
    pub(crate) fn read_all(&self) -> Vec<Batch> {
        let Range { mut start, end } = self.log.status().offsets;
        let mut reader = Reader::new(self.log.clone());
        let mut all = Vec::new();
        while start < end {
            let Read::Batches(batches) = reader.read(start, 1 << 20).unwrap() else {
                panic!("a gap at {start:?}");
            };
            start = batches.last().unwrap().next_offset();
            all.extend(batches);
        }
        all
    }

    /// The log learns of it at its next tick. A restart or a move forgets it.
    pub(crate) fn set_deleted_below(&self, offset: Offset) {
        self.listener.deleted_below.store(offset.0, Relaxed);
    }

    /// It is 0 after a restart.
    pub(crate) fn set_first_unfinished(&self, offset: Offset) {
        self.listener.first_unfinished.store(offset.0, Relaxed);
    }

    /// There are none after a restart.
    pub(crate) fn set_unfinished_batches(&self, offsets: &[u64]) {
        *self.listener.unfinished.lock().unwrap() = offsets.iter().copied().map(Offset).collect();
    }

    pub(crate) fn restart(mut self, ending: ProcessExit) -> Self {
        self.broker.settle();
        self.broker.restart(ending);
        Self::open(
            self.broker,
            self.sizes,
            self.log.retention(),
            self.listener.is_replicated,
        )
    }

    /// Restarts the broker, and changes the section of the state file that has the hints meanwhile. It must be the only one.
    pub(crate) fn with_changed_hints(mut self, change: impl FnOnce(&mut [u8])) -> Self {
        const SECTION_AT: usize = 80;
        self.broker.settle();
        self.broker.end(ProcessExit::Stop);
        {
            let files = &mut self.broker.machine.state().files;
            let inode = files.names[&format!("{ROOT}/{KEY}/state")];
            let inode = &mut files.inodes[inode];
            let mut bytes = inode.cached[..inode.cached.len() - 4].to_vec();
            assert_eq!(bytes[SECTION_AT..][..4], 21_u32.to_le_bytes());
            change(&mut bytes[SECTION_AT + 8..]);
            let checksum = crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, &bytes) as u32;
            bytes.extend(checksum.to_le_bytes());
            inode.write(0, &bytes);
        }
        assert!(self.broker.start());
        Self::open(
            self.broker,
            self.sizes,
            self.log.retention(),
            self.listener.is_replicated,
        )
    }

    /// Moves the log to another machine.
    pub(crate) fn moved(self) -> Self {
        self.broker.settle();
        let target = empty_broker(self.sizes);
        let age = self.broker.machine.state().monotonic_time;
        target.machine.state().pass(age);
        let mut export = Export::new(self.log.clone(), 1 << 20);
        let mut import = Import::begin(target.volume(), KEY, export.bytes_left()).unwrap();
        while !import.is_complete() {
            match export.next_piece().unwrap() {
                Some(piece) => import.take(&piece).unwrap(),
                None => self.log.seal(),
            }
        }
        drop(import);
        Self::open(
            target,
            self.sizes,
            self.log.retention(),
            self.listener.is_replicated,
        )
    }
}

fn empty_broker(sizes: Sizes) -> Broker {
    let machine = FakeMachine::new(0);
    machine.state().capacity = 1 << 30;
    let broker = Broker::new(machine, sizes);
    broker.settle();
    broker
}

/// A batch of `count` records with values of `length` bytes.
pub(crate) fn records(count: usize, length: usize) -> IncomingBatch {
    let mut builder = BatchBuilder::new(BytesMut::new(), 4 << 20);
    let value = vec![7; length];
    for _ in 0..count {
        builder.push(Nanos(1), None, [].into_iter(), &value).unwrap();
    }
    let sealed = builder.seal(Origin::default()).unwrap();
    IncomingBatch::trust(BytesMut::from(&sealed.batch()[..])).unwrap()
}
