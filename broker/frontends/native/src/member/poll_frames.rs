//! Turns the result of a member's poll into the bytes of its frames.

use bytes::{Bytes, BytesMut};
use felix_broker_service::{RequestError, read::Unpacker};
use felix_core::MemberOutput;
use felix_wire::{BatchHeader, Frame, Gap, JobBatch};

use crate::subscribe::COPIED_BELOW;

/// Approximate bytes of the head of a frame, and of each batch in it.
const HEAD_BYTES: usize = 16;

/// The frames of one poll. The same poll always gives the same bytes.
#[derive(Default)]
pub(super) struct PollFrames {
    pub(super) chunks: Vec<Bytes>,
    pub(super) gaps: Vec<Gap>,
    pub(super) records: u64,
    /// The bytes of the batches.
    pub(super) bytes: u64,
    /// Those of them that use up credit.
    pub(super) credited_bytes: u64,
}

impl PollFrames {
    /// Cuts the records out of plain batches. Small batches are copied into one chunk, as for a subscription.
    pub(super) fn of_plain(output: MemberOutput) -> Self {
        let mut frames = Self::default();
        let mut joined = BytesMut::new();
        for frame in output.into_frames() {
            if let Frame::Gap(gap) = frame {
                frames.gaps.push(gap);
            }
            let Frame::Jobs(jobs) = frame else {
                frame.encode(&mut joined);
                continue;
            };
            joined.reserve(HEAD_BYTES + jobs.batches.iter().map(joined_bytes).sum::<usize>());
            jobs.encode_head(&mut joined);
            for entry in jobs.batches {
                let length = entry.batch.len() as u64;
                frames.records +=
                    BatchHeader::peek(&entry.batch).map_or(0, |header| u64::from(header.record_count));
                frames.bytes += length;
                frames.credited_bytes += if jobs.isolated { 0 } else { length };
                entry.encode_head(&mut joined);
                if entry.batch.len() < COPIED_BELOW {
                    joined.extend_from_slice(&entry.batch);
                } else {
                    frames.chunks.extend([joined.split().freeze(), entry.batch]);
                }
            }
        }
        frames
            .chunks
            .extend((!joined.is_empty()).then(|| joined.freeze()));
        frames
    }

    /// The same for batches with any codec.
    pub(super) async fn unpack(unpacker: &Unpacker, stored: &MemberOutput) -> Result<Self, RequestError> {
        let mut output = stored.clone();
        let batches = Vec::from_iter(output.compressed_batches().map(|batch| batch.clone()));
        let unpacked = unpacker.unpack_all(batches).await?;
        for (batch, plain) in output.compressed_batches().zip(unpacked) {
            *batch = plain.into_batch();
        }
        Ok(Self::of_plain(output))
    }

    /// The bytes of all frames.
    pub(super) fn total_bytes(&self) -> usize {
        self.chunks.iter().map(Bytes::len).sum()
    }
}

/// About how many bytes a batch adds to the chunks that are made for the write.
fn joined_bytes(entry: &JobBatch) -> usize {
    match entry.batch.len() {
        copied @ ..COPIED_BELOW => HEAD_BYTES + copied,
        _ => HEAD_BYTES,
    }
}
