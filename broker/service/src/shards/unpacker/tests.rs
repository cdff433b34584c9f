//! The unpacker shares its work, and its memory stays within its limits.

use std::{
    pin::pin,
    task::{Context, Waker},
};

use bytes::BytesMut;
use felix_wire::{BatchBuilder, Codec, Compression, Nanos, Offset, Origin, Stamp};
use futures::future::join_all;

use super::*;
use crate::shards::memory_account::StateBytes;

const BUDGET: Budget = Budget::new(64 << 20);

fn unpacker() -> Unpacker {
    let memory = MemoryAccount::new(BUDGET.rings);
    Unpacker::new(Handle::current(), &BUDGET, memory, Counter::default())
}

/// A record of zeros at `offset`, as it is stored and as it is plain.
fn zeros(offset: u64, bytes: usize) -> (Batch, PlainBatch) {
    let mut builder = BatchBuilder::new(BytesMut::new(), felix_wire::MAX_BATCH_BYTES);
    builder
        .push(Nanos(1), None, [].into_iter(), &vec![0; bytes])
        .unwrap();
    let sealed = builder.seal(Origin::default()).unwrap();
    let batch = IncomingBatch::trust(BytesMut::from(&sealed.batch()[..])).unwrap();
    let stamp = Stamp {
        base_offset: Offset(offset),
        ..Stamp::default()
    };
    let plain = batch.stamp(&stamp).into_plain().unwrap();
    (
        felix_compression::compress(&plain, Compression::Zstd).unwrap(),
        plain,
    )
}

#[tokio::test]
async fn readers_of_one_batch_share_the_work_and_idle_batches_are_freed() {
    for (bytes, most_unpackings) in [(LARGE_BYTES / 2, 1), (2 * LARGE_BYTES, MAX_CONCURRENT)] {
        let unpacker = unpacker();
        let (stored, plain) = zeros(0, bytes);
        let all = join_all((0..50).map(|_| unpacker.unpack(&stored))).await;
        assert!(all.into_iter().all(|unpacked| unpacked.unwrap() == plain));
        for _ in 0..3 {
            unpacker.tick();
            unpacker.unpack(&stored).await.unwrap();
        }
        let unpackings = unpacker.unpacked_bytes.get() as usize / plain.len();
        assert!((1..=most_unpackings).contains(&unpackings), "{unpackings}");
        assert!(unpacker.memory.used() > bytes as u64);
        unpacker.tick();
        unpacker.tick();
        assert_eq!(unpacker.memory.used(), 0);
    }
}

#[tokio::test]
async fn the_cache_stays_within_its_part_and_keeps_a_batch_that_is_read_again_and_again() {
    let unpacker = unpacker();
    let of_others = BUDGET.rings - shares::FREE_BESIDE_CACHE.of(BUDGET.rings);
    unpacker.memory.change(0, of_others);
    let (busy, plain) = zeros(0, 100_000);
    for offset in 1..=100 {
        unpacker.unpack(&busy).await.unwrap();
        let (stored, expected) = zeros(offset, 100_000);
        assert!(unpacker.unpack(&stored).await.unwrap() == expected);
        assert!(unpacker.memory.used() - of_others <= shares::PLAIN_CACHE.of(BUDGET.rings));
    }
    assert_eq!(unpacker.unpacked_bytes.get(), 101 * plain.len() as u64);
}

#[tokio::test]
async fn batches_that_are_read_in_turn_are_unpacked_once() {
    // The cache needs nearly all of its own part in the first case, and free memory in the second.
    for (shards, of_others) in [(16, BUDGET.rings / 4 * 3), (48, 0)] {
        let unpacker = unpacker();
        unpacker.memory.change(0, of_others);
        let batches = Vec::from_iter((0..shards).map(|offset| zeros(offset, 250_000).0));
        for stored in batches.iter().cycle().take(3 * batches.len()) {
            unpacker.unpack(stored).await.unwrap();
        }
        let once: usize = batches.iter().map(Batch::plain_len).sum();
        assert_eq!(unpacker.unpacked_bytes.get(), once as u64);
    }
}

#[tokio::test]
async fn the_cache_borrows_only_free_memory_and_gives_it_back_to_a_publisher() {
    let unpacker = unpacker();
    let memory = &unpacker.memory;
    for offset in 0..80 {
        unpacker.unpack(&zeros(offset, 250_000).0).await.unwrap();
        assert!(memory.used() <= BUDGET.rings - shares::FREE_BESIDE_CACHE.of(BUDGET.rings));
    }
    memory.change(0, BUDGET.rings - shares::PLAIN_CACHE.of(BUDGET.rings));
    assert!(memory.is_full());
    assert!(memory.request_memory().poll());
}

#[tokio::test]
async fn the_cache_leaves_room_for_records_while_the_state_is_at_its_limit() {
    let unpacker = unpacker();
    let state = StateBytes::of_control(BUDGET.rings / 4 * 3);
    let shard = unpacker.memory.for_shard_of("jobs");
    shard.change_state(StateBytes::default(), state);
    let without_cache = unpacker.memory.used();
    for offset in 0..100 {
        unpacker.unpack(&zeros(offset, 100_000).0).await.unwrap();
        assert!(unpacker.memory.used() - without_cache < BUDGET.rings / 16);
    }
}

#[tokio::test]
async fn small_batches_pass_the_queue_of_large_ones_and_a_cancelled_reader_leaves_it() {
    let unpacker = unpacker();
    // It is larger than all permits together.
    let (large, plain) = zeros(0, BUDGET.in_flight as usize + 1);
    let others = unpacker.permits.try_acquire().unwrap();
    let context = &mut Context::from_waker(Waker::noop());
    {
        let mut waiting = pin!(unpacker.unpack(&large));
        assert!(waiting.as_mut().poll(context).is_pending());
        let (small, _) = zeros(1, 10_000);
        assert!(pin!(unpacker.unpack(&small)).poll(context).is_ready());
    }
    drop(others);
    assert!(unpacker.unpack(&large).await.unwrap() == plain);
    assert_eq!(unpacker.permits.count(), 0);
}

#[tokio::test]
async fn a_stored_batch_that_cannot_be_unpacked_is_an_error_with_its_offset() {
    let (_, plain) = zeros(7, 10_000);
    for codec in [Codec::Zstd, Codec::Lz4, Codec::Kafka] {
        let damaged = plain.with_payload(codec, &[b"\x04 no payload"]).unwrap();
        let error = unpacker().unpack(&damaged).await.unwrap_err();
        assert_eq!(error.refusal.code, ErrorCode::LogFailed);
        assert!(error.message.contains("offset 7"), "{}", error.message);
    }
}
