//! Batches and shards for tests.

use bytes::BytesMut;
use felix_core::{BATCH_OVERHEAD, Limits, Shard, ShardConfig};
use felix_wire::{
    BatchBuilder, Incarnation, IncomingBatch, Nanos, Origin, ProducerEpoch, ProducerId, Reached, Sequence,
    ShardId, Term,
};

/// The incarnation of the streams that [`shard`] makes.
pub(crate) const INCARNATION: Incarnation = Incarnation(7);

/// The configuration of a memory shard with a ring of this many bytes.
pub(crate) fn config(ring_bytes: u64) -> ShardConfig {
    ShardConfig {
        incarnation: INCARNATION,
        shard: ShardId(0),
        term: Term(1),
        reached: Reached::InMemory,
        ring_bytes,
        limits: Limits {
            max_producers: 1024,
            ..Limits::default()
        },
    }
}

/// A memory shard with a ring of this many bytes.
pub(crate) fn shard(ring_bytes: u64) -> Shard {
    Shard::new(config(ring_bytes))
}

/// The same with a publisher of producer 1, and one of producer 2.
pub(crate) fn shard_with_publishers(ring_bytes: u64) -> Shard {
    let mut shard = shard(ring_bytes);
    for producer in [1, 2] {
        shard.open_publisher(ProducerId(producer), ProducerEpoch(0), false);
    }
    shard
}

/// An origin.
pub(crate) fn origin(producer: u128, epoch: u32, sequence: u64) -> Origin {
    Origin {
        producer: ProducerId(producer),
        epoch: ProducerEpoch(epoch),
        sequence: Sequence(sequence),
    }
}

/// A batch of `records` records of `value_len` bytes.
pub(crate) fn batch(origin: Origin, records: u32, value_len: usize) -> IncomingBatch {
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
    for n in 0..records {
        let value = vec![n as u8; value_len];
        builder
            .push(Nanos(u64::from(n)), None, [].into_iter(), &value)
            .unwrap();
    }
    let sealed = builder.seal(origin).unwrap();
    IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1 << 20).unwrap()
}

/// What a batch costs ring and windows.
pub(crate) fn cost(batch: &IncomingBatch) -> u64 {
    batch.len() as u64 + BATCH_OVERHEAD
}
