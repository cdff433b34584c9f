//! Estimates what a shard would keep without compression, from a sample of its batches. Counters of what was published would not do,
//! because they begin anew with each leader, and know nothing of retention and restores.

use std::{ops::Range, sync::Arc};

use felix_log::{Read, Reader, Status};
use felix_wire::{Batch, Offset};

use crate::{
    context::BrokerContext,
    shards::{shard::ShardHandle, streams::Stream},
};

/// The number of samples for all shards of a stream together. Each is a read from the disk, and each backup lists the shards too.
const SAMPLES_PER_STREAM: u64 = 16;
const MIN_SAMPLES_PER_SHARD: u64 = 2;
/// No further sample of a shard is read once this many bytes have been.
const MAX_SAMPLED_BYTES: usize = 4 << 20;

/// The plain size of the `status.bytes` that the shard keeps. `None` if the stream has no codec, or if no batch could be read.
pub(super) async fn estimate(
    broker: &BrokerContext,
    stream: &Stream,
    shard: &ShardHandle,
    status: &Status,
) -> Option<u64> {
    stream.compression()?;
    let (mut ranges, last) = shard.jumps().split(status.offsets.clone());
    ranges.push(last);
    let samples = (SAMPLES_PER_STREAM / u64::from(stream.shard_count())).max(MIN_SAMPLES_PER_SHARD);
    let offsets = spread(&ranges, samples);
    let ratio = match shard.disk_log() {
        None => ratio_at(&offsets, |offset| shard.batch_in_ring(offset)),
        Some(log) => {
            let mut reader = Reader::new(Arc::clone(log));
            let read = move || Ok(ratio_at(&offsets, |offset| batch_in_log(&mut reader, offset)));
            broker.disk_reads.run_blocking(read).await.ok()?
        }
    };
    Some((status.bytes as f64 * ratio?).round() as u64)
}

fn batch_in_log(reader: &mut Reader, offset: Offset) -> Option<Batch> {
    match reader.read(offset, 0).ok()? {
        Read::Batches(batches) => batches.into_iter().next(),
        Read::Gap(_) => None,
    }
}

/// Divides the offsets of `ranges` into `count` equal parts, and returns the middle of each.
fn spread(ranges: &[Range<Offset>], count: u64) -> Vec<Offset> {
    let length = |range: &Range<Offset>| range.start.distance_to(range.end);
    let total: u64 = ranges.iter().map(length).sum();
    let middle = |part: u64| {
        let mut left = (u128::from(total) * u128::from(2 * part + 1) / u128::from(2 * count)) as u64;
        for range in ranges {
            if left < length(range) {
                return Some(range.start.plus(left));
            }
            left -= length(range);
        }
        None
    };
    (0..count).filter_map(middle).collect()
}

/// Plain bytes divided by stored bytes, for the records at these offsets. Each record counts with its share of its batch, because a
/// batch with more records is met more often.
fn ratio_at(offsets: &[Offset], mut read: impl FnMut(Offset) -> Option<Batch>) -> Option<f64> {
    let mut plain = 0.0;
    let mut stored = 0.0;
    let mut sampled_bytes = 0;
    // If the limit ends the sample early, the newest records are of more interest.
    for offset in offsets.iter().rev() {
        let Some(batch) = read(*offset) else { continue };
        let records = batch.base_offset().distance_to(batch.next_offset()).max(1) as f64;
        plain += batch.plain_len() as f64 / records;
        stored += batch.len() as f64 / records;
        sampled_bytes += batch.len();
        if sampled_bytes >= MAX_SAMPLED_BYTES {
            break;
        }
    }
    (sampled_bytes > 0).then(|| plain / stored)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use felix_wire::{BatchBuilder, Compression, IncomingBatch, MAX_BATCH_BYTES, Nanos, Origin, Stamp};

    use super::*;

    #[test]
    fn samples_are_spread_evenly_and_leave_out_jumps() {
        let far = 1 << 50;
        let ranges = [Offset(10)..Offset(30), Offset(far)..Offset(far + 60)];
        assert_eq!(spread(&ranges, 4), [20, far + 10, far + 30, far + 50].map(Offset));
        assert_eq!(spread(&[Offset(7)..Offset(8)], 2), [Offset(7); 2]);
        assert!(spread(&[Offset(7)..Offset(7)], 2).is_empty());
    }

    fn batch(offsets: Range<u64>) -> Batch {
        let mut builder = BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES);
        for _ in offsets.clone() {
            builder
                .push(Nanos(1), None, std::iter::empty(), &[7; 200])
                .unwrap();
        }
        let sealed = builder.seal(Origin::default()).unwrap();
        let incoming = IncomingBatch::trust(sealed.batch()[..].into()).unwrap();
        incoming.stamp(&Stamp {
            base_offset: Offset(offsets.start),
            ..Stamp::default()
        })
    }

    #[test]
    fn a_large_compressed_batch_does_not_hide_many_plain_ones() {
        let large = batch(0..100).into_plain().unwrap();
        let mut batches = vec![felix_compression::compress(&large, Compression::Zstd).unwrap()];
        batches.extend((100..200).map(|offset| batch(offset..offset + 1)));
        let sum = |size: fn(&Batch) -> usize| batches.iter().map(size).sum::<usize>() as f64;
        let exact = sum(Batch::plain_len) / sum(Batch::len);
        let read = |offset| batches.iter().find(|batch| batch.next_offset() > offset).cloned();
        let estimated = ratio_at(&spread(&[Offset(0)..Offset(200)], 16), read).unwrap();
        assert!((estimated - exact).abs() < 0.01, "{estimated} is not {exact}");
        assert_eq!(ratio_at(&[Offset(200)], read), None);
    }
}
