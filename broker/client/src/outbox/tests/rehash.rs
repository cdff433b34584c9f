//! Batches that move to other outboxes when the stream grows.

use felix_wire::{Nanos, Partitioner, shard_of_key};
use proptest::prelude::*;

use super::super::rehash::unpack;
use super::*;

fn grow(former: &mut [Outbox], shards: u32) -> Vec<Outbox> {
    let new = |shard| Outbox::new(ShardId(shard), ProducerId(10), INCARNATION, limits());
    let mut outboxes: Vec<_> = (0..shards).map(new).collect();
    for outbox in former {
        if !write_all(outbox).is_empty() {
            assert!(matches!(
                outbox.answer(Err(ErrorCode::ShardsGrown.into())),
                Next::Grown
            ));
        }
        for unsent in outbox.take_unsent() {
            for (shard, part) in unsent.split(Partitioner::Felix, shards) {
                outboxes[shard.0 as usize].adopt(part);
            }
        }
        assert!(outbox.is_idle());
    }
    outboxes
}

/// Acknowledges all batches. Returns each record's timestamp and header, and whether it is a deletion.
fn store(outbox: &mut Outbox) -> Vec<(u64, Vec<u8>, bool)> {
    let mut log = Vec::new();
    while !outbox.is_idle() {
        let frames = write_all(outbox);
        assert!((1..=MAX_UNACKED_BATCHES).contains(&frames.len()));
        for frame in frames {
            let batch = unpack(&frame[FRAME_HEAD_LEN..]).unwrap();
            assert_eq!(batch.header().origin.sequence.0, log.len() as u64);
            outbox.answer(stored(log.len() as u64));
            for record in batch.records().map(Result::unwrap) {
                let header = record.headers.flat_map(|header| header.value).copied();
                log.push((record.timestamp.0, header.collect(), record.deletes));
            }
        }
    }
    log
}

proptest! {
    #[test]
    fn each_record_is_stored_once_where_its_ack_says_and_each_key_is_in_order(
        records in prop::collection::vec((0..6_u8, 0..1_u64 << 62, any::<bool>()), 1..60),
        batch_records in 1..40_u32,
        compression in prop::option::of(Just(Compression::Lz4)),
        counts in prop::collection::btree_set(4..20_u32, 1..3),
    ) {
        let mut first = outbox(Limits { batch_records, ..limits() });
        first.adopt_compression(compression);
        let mut acks = Vec::new();
        for &(key, time, deletes) in &records {
            let record = if deletes { Record::deletion(vec![key]) } else { Record::new(&[0; 200]).key(vec![key]) };
            let record = record.timestamp(Nanos(time)).header("key", vec![key]);
            acks.push(first.push(&record, Instant::now).unwrap());
        }
        // They are in doubt, until the refusal proves that they are not stored.
        write_all(&mut first);
        first.opened(INCARNATION);
        let mut outboxes = vec![first];
        for shards in counts {
            outboxes = grow(&mut outboxes, shards);
        }
        prop_assert!(acks.iter().all(|ack| ack.try_take().is_none()));
        let logs: Vec<_> = outboxes.iter_mut().map(store).collect();
        prop_assert_eq!(logs.concat().len(), records.len());
        let mut last = [None; 6];
        for ((key, time, deletes), ack) in records.into_iter().zip(acks) {
            let receipt = ack.try_take().unwrap().unwrap();
            prop_assert_eq!(receipt.shard, shard_of_key(&[key], logs.len() as u32).0);
            prop_assert_eq!(&logs[receipt.shard as usize][receipt.offset as usize], &(time, vec![key], deletes));
            prop_assert!(last[key as usize].replace(receipt.offset) < Some(receipt.offset));
        }
    }
}

#[test]
fn a_full_outbox_moves_without_exceeding_the_batches_in_flight() {
    let mut first = outbox(Limits {
        batch_records: 1,
        ..limits()
    });
    while push(&mut first, b"x").is_ok() {}
    assert_eq!(
        store(&mut grow(&mut [first], 8)[3]).len(),
        MAX_UNACKED_BATCHES + 1
    );
}

#[test]
fn an_atomic_batch_moves_whole_or_fails() {
    let mut first = outbox(limits());
    let unreported = first.unreported();
    let [whole, parted] = [b"aaaa", b"abcd"].map(|keys| {
        let mut batch = first.builder();
        Record::new("no key").push_to(&mut batch, record::now).unwrap();
        for key in keys.chunks(1) {
            Record::new("x")
                .key(key)
                .push_to(&mut batch, record::now)
                .unwrap();
        }
        first.push_batch(&mut Some(batch), Instant::now()).unwrap()
    });
    let logs: Vec<_> = grow(&mut [first], 16).iter_mut().map(store).collect();
    let shard = whole.try_take().unwrap().unwrap().shard;
    assert_eq!((logs[shard as usize].len(), logs.concat().len()), (5, 5));
    assert_eq!(unreported.records(), 5);
    assert!(parted.try_take().unwrap().unwrap_err().is_grown());
}

#[test]
fn a_batch_that_may_be_stored_does_not_move() {
    let mut first = outbox(limits());
    let ack = send_one(&mut first);
    assert!(first.take_unsent().is_empty());
    assert_eq!(ack.try_take().unwrap().unwrap_err().kind(), ErrorKind::Unknown);
}
