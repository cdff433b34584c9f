//! Makes the batches of a restored log from those of a backup. It is pure. A replica can bootstrap its group from that log, and a
//! durable shard skips what only replicas need.
//!
//! A backup has neither control batches nor lost records, but a log has no holes. So their offsets get batches of their own.
//! The offset jump of an earlier restore is such a hole too, because a backup gets no gap for it. It becomes a jump again.

use std::ops::Range;

use bytes::BytesMut;
use felix_core::{Positions, StateUpdate};
use felix_log::{End, MIN_OFFSET_JUMP, OFFSET_JUMP, ShardKey, is_offset_jump, start_of_offset_epoch};
use felix_wire::{
    Batch, BatchError, IdWindow, IncomingBatch, MAX_BATCH_BYTES, Nanos, Offset, Stamp, Term, Unpack,
};

use crate::log_state::LogState;

/// The term of all restored batches. The terms of the backup mean nothing in the new incarnation.
const TERM: Term = Term(1);
/// Maximum number of offsets of former control batches that one batch takes.
const MAX_SKIPPED: u64 = 4096;
/// How many offset jumps of a backup are noted. The catalogue stores them for each shard, and a stream gets one with each restore.
const MAX_JUMPS: usize = 32;

/// Why a backup cannot become a log.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// A batch is damaged, or not one of a publisher.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// Something begins before the end of the log.
    #[error("offset {0} does not follow what came before")]
    OutOfOrder(Offset),
    /// Replicas skip offsets with batches, and an offset epoch would take 200,000 of them.
    #[error(
        "the shard has begun a new offset epoch, which only a durable stream can; restore it with the class durable"
    )]
    OffsetEpoch,
    /// See [`Positions::to_batch`].
    #[error("the shard has more named subscriptions or groups than a stream may have")]
    TooManyPositions,
    /// The error of the function that got a batch.
    #[error(transparent)]
    Write(#[from] std::io::Error),
}

/// Gets each batch of the log, with its log index.
pub type Sink<'a> = &'a mut dyn FnMut(Batch, u64) -> std::io::Result<()>;

/// A restored log that has all its batches.
#[derive(Debug)]
pub struct FinishedLog {
    /// The summary for its state file.
    pub summary: Vec<u8>,
    /// The offset after its last batch.
    pub end: Offset,
    /// The offset after the last one that compaction may have emptied; 0 if the backup has no snapshot.
    pub compacted_below: Offset,
    /// Where its last offset jumps begin, in rising order.
    pub jumps_from: Vec<Offset>,
}

/// Which batches a log takes.
#[derive(Clone, Copy, Debug)]
enum Kind {
    /// Dense ones, which may be compressed.
    Full(Unpack),
    /// Plain ones, which may be sparse.
    Compacted,
}

/// A log that is being restored.
#[derive(Debug)]
pub struct RestoredLog {
    key: ShardKey,
    is_replicated: bool,
    kind: Kind,
    state: LogState,
    has_batches: bool,
    /// The deduplication window of the last batch of the backup.
    id_window: IdWindow,
    /// Whether the last batch of the backup was part of a snapshot.
    is_in_snapshot: bool,
    compacted_below: Offset,
    /// The offset after the last batch that is no loss batch.
    filled_to: Option<Offset>,
    jumps_from: Vec<Offset>,
}

impl RestoredLog {
    /// A log that begins at `first`, as if retention had removed what is before.
    pub fn new(key: ShardKey, is_replicated: bool, first: Offset, unpack: Unpack) -> Self {
        let mut log = Self {
            kind: Kind::Full(unpack),
            ..Self::compacted(key, is_replicated)
        };
        log.skip_to(first);
        log
    }

    /// The log of a compacted shard. It has no snapshot: the sparse batches of the backup are ordinary batches in it, until the first
    /// round compacts them.
    pub fn compacted(key: ShardKey, is_replicated: bool) -> Self {
        Self {
            key,
            is_replicated,
            kind: Kind::Compacted,
            state: LogState::default(),
            has_batches: false,
            id_window: IdWindow(0),
            is_in_snapshot: false,
            compacted_below: Offset::ZERO,
            filled_to: None,
            jumps_from: Vec::new(),
        }
    }

    const fn is_compacted(&self) -> bool {
        matches!(self.kind, Kind::Compacted)
    }

    /// Appends a batch of the backup. The offsets since the last one have had control batches, or were compacted.
    pub fn append(&mut self, bytes: BytesMut, sink: Sink<'_>) -> Result<(), RestoreError> {
        let stored = Batch::check(bytes.freeze())?;
        let base = stored.base_offset();
        let time = stored.append_time();
        self.id_window = stored.id_window();
        self.note_compacted(&stored);
        let batch = self.check(stored)?;
        self.fill_to(base, time, sink)?;
        self.push(batch, time, sink)
    }

    /// Checks the records as a leader checks those of a publisher. A compressed batch is unpacked for that, and stays compressed.
    fn check(&self, stored: Batch) -> Result<IncomingBatch, RestoreError> {
        let Kind::Full(unpack) = self.kind else {
            return Ok(IncomingBatch::check_compacted(stored.into_bytes().into())?);
        };
        let check_plain = |plain: Batch| IncomingBatch::check(plain.into_bytes().into(), MAX_BATCH_BYTES);
        if !stored.is_compressed() {
            return Ok(check_plain(stored)?);
        }
        let plain = check_plain(unpack(&stored)?.into_batch())?;
        // Its header has passed all other rules for compressed batches.
        let compressed = plain.with_payload(stored.codec(), &[stored.payload()]);
        Ok(compressed.ok_or(BatchError::Scheduled)?)
    }

    /// Appends offsets for which readers get a gap.
    pub fn append_gap(&mut self, gap: Range<Offset>, sink: Sink<'_>) -> Result<(), RestoreError> {
        let End { offset, time, .. } = self.state.applied;
        if gap.start < offset || gap.is_empty() {
            return Err(RestoreError::OutOfOrder(gap.start));
        }
        // Readers of a compacted stream need every offset, so they have to learn of a gap at the beginning too.
        if !self.has_batches && !self.is_compacted() {
            self.skip_to(gap.end);
            return Ok(());
        }
        self.fill_to(gap.start, time, sink)?;
        self.skip_to_epoch_of(gap.end)?;
        self.lose_to(gap.end, time, sink)
    }

    /// Ends the records at `end`, and appends the positions.
    pub fn finish(
        mut self,
        end: Offset,
        positions: &Positions,
        now: Nanos,
        sink: Sink<'_>,
    ) -> Result<FinishedLog, RestoreError> {
        // The positions are as old as the last record, so that they do not keep its segment from retention.
        let time = if self.has_batches {
            self.state.applied.time
        } else {
            now
        };
        self.fill_to(end, time, sink)?;
        let batch = positions.to_batch(end, time, now);
        self.push(batch.ok_or(RestoreError::TooManyPositions)?, time, sink)?;
        Ok(FinishedLog {
            summary: self.state.summary(self.state.applied.offset),
            end: self.state.applied.offset,
            compacted_below: self.compacted_below,
            jumps_from: self.jumps_from,
        })
    }

    /// Notes the offsets without a record before and in the next batch, if a snapshot may have left them out. Only the batches of a
    /// snapshot are sparse.
    fn note_compacted(&mut self, batch: &Batch) {
        let base = batch.base_offset();
        let is_part = !batch.header().dense;
        if (is_part || self.is_in_snapshot) && base > self.state.applied.offset {
            self.compacted_below = base;
        }
        self.is_in_snapshot = is_part;
        if !is_part {
            return;
        }
        let records = batch.try_records().expect("a sparse batch is plain");
        let offsets = records.flatten().map(|record| record.offset(base));
        let mut expected = base;
        for offset in offsets.chain([batch.next_offset()]) {
            if offset > expected {
                self.compacted_below = offset;
            }
            expected = offset.plus(1);
        }
    }

    /// Notes the jump before the next batch, if there is one.
    fn note_jump(&mut self, batch: &Batch) {
        if batch.is_loss() {
            return;
        }
        if let Some(from) = self.filled_to.replace(batch.next_offset())
            && is_offset_jump(from, batch.base_offset())
        {
            if self.jumps_from.len() == MAX_JUMPS {
                self.jumps_from.remove(0);
            }
            self.jumps_from.push(from);
        }
    }

    fn skip_to_epoch_of(&mut self, offset: Offset) -> Result<(), RestoreError> {
        let epoch = start_of_offset_epoch(offset);
        if self.is_replicated && epoch > self.state.applied.offset {
            return Err(RestoreError::OffsetEpoch);
        }
        self.skip_to(epoch);
        Ok(())
    }

    /// Appends loss batches. If the offsets are a jump, each batch has so many of them that it counts as one by itself.
    fn lose_to(&mut self, offset: Offset, time: Nanos, sink: Sink<'_>) -> Result<(), RestoreError> {
        while let left @ 1.. = self.state.applied.offset.distance_to(offset) {
            let leaves_too_few = (OFFSET_JUMP + 1..OFFSET_JUMP + MIN_OFFSET_JUMP).contains(&left);
            let taken = if leaves_too_few { left / 2 } else { left };
            let last = u32::try_from(taken - 1).unwrap_or(u32::MAX);
            let loss = IncomingBatch::loss_of(last, time, &self.state.applied.index.to_le_bytes());
            self.push(loss.ok_or(BatchError::Length)?, time, sink)?;
        }
        Ok(())
    }

    /// The log index moves too, so that a follower knows that it lacks the beginning.
    fn skip_to(&mut self, offset: Offset) {
        let mut end = self.state.applied;
        if offset > end.offset {
            end.skip_to(offset);
            self.state.jump_to(End { term: TERM, ..end });
        }
    }

    fn fill_to(&mut self, offset: Offset, time: Nanos, sink: Sink<'_>) -> Result<(), RestoreError> {
        if offset < self.state.applied.offset {
            return Err(RestoreError::OutOfOrder(offset));
        }
        self.skip_to_epoch_of(offset)?;
        if !self.is_compacted() && is_offset_jump(self.state.applied.offset, offset) {
            return self.lose_to(offset, time, sink);
        }
        while let left @ 1.. = self.state.applied.offset.distance_to(offset) {
            let skipped = if self.is_compacted() {
                IncomingBatch::skip(u32::try_from(left - 1).unwrap_or(u32::MAX), time)
            } else {
                let records = (0..left.min(MAX_SKIPPED)).map(|_| (&b""[..], &b""[..]));
                IncomingBatch::control_records(time, records)
            };
            self.push(skipped.ok_or(BatchError::Length)?, time, sink)?;
        }
        Ok(())
    }

    /// Stamps a batch, and passes it to `sink`. The state leaves out producers, because one that goes on after the restore has sent
    /// more than the backup has. It keeps the ids of records, so that such a producer can send its records again without duplicates.
    fn push(&mut self, batch: IncomingBatch, time: Nanos, sink: Sink<'_>) -> Result<(), RestoreError> {
        let batch = batch.stamp(&Stamp {
            id_window: self.id_window,
            ..self.state.stamp(self.key, TERM, time)
        });
        if batch.is_control() {
            self.state.state.apply(&StateUpdate::of(&batch));
        } else {
            self.state.state.apply_id(&batch);
        }
        self.note_jump(&batch);
        let index = self.state.applied.index + 1;
        self.state.jump_to(End::after(&batch, index));
        self.has_batches = true;
        Ok(sink(batch, index)?)
    }
}

#[cfg(test)]
mod tests {
    use felix_compression::unpack;
    use felix_wire::{BatchBuilder, Codec, Compression, Incarnation, Origin, ShardId, SparseBuilder, Stamp};

    use super::*;

    #[test]
    fn a_compacted_log_skips_more_offsets_than_a_batch_can_take() {
        let key = ShardKey {
            incarnation: Incarnation(1),
            shard: ShardId(0),
        };
        let far = (1 << 33) + 9;
        let sample = IncomingBatch::control(Nanos(1), b"key", b"value")
            .unwrap()
            .stamp(&Stamp::default());
        let mut sparse = SparseBuilder::new(Offset(far));
        assert!(sparse.push(
            Offset(far),
            &sample.try_records().unwrap().next().unwrap().unwrap()
        ));
        let sparse = sparse.seal(Offset(far + 1), &Stamp::default()).unwrap();
        let mut written = Vec::new();
        let sink = &mut |batch: Batch, _| {
            written.push((batch.next_offset().0, batch.is_control(), batch.is_loss()));
            Ok(())
        };
        let plain = RestoredLog::new(key, true, Offset(far), unpack).append(sparse.bytes()[..].into(), sink);
        assert!(matches!(plain, Err(RestoreError::Batch(_))));
        let mut log = RestoredLog::compacted(key, true);
        log.append_gap(Offset(0)..Offset(2), sink).unwrap();
        log.append(sparse.bytes()[..].into(), sink).unwrap();
        let skips = [(1 << 32) + 2, (1 << 33) + 2, far].map(|end| (end, true, false));
        assert_eq!(
            written,
            [&[(2, true, true)], &skips[..], &[(far + 1, false, false)]].concat()
        );
    }

    const KEY: ShardKey = ShardKey {
        incarnation: Incarnation(1),
        shard: ShardId(0),
    };

    #[test]
    fn a_compressed_batch_is_stored_as_it_is_if_it_is_intact() {
        let mut builder = BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES);
        builder
            .push(Nanos(1), None, std::iter::empty(), &[7; 4096])
            .unwrap();
        let sealed = builder.seal(Origin::default()).unwrap();
        let plain = IncomingBatch::trust(sealed.batch()[..].into()).unwrap();
        let plain = plain.stamp(&Stamp::default()).into_plain().unwrap();
        let intact = felix_compression::compress(&plain, Compression::Lz4).unwrap();
        let damaged = plain.with_payload(Codec::Lz4, &[&intact.payload()[1..]]).unwrap();
        let mut written = Vec::new();
        let sink = &mut |batch: Batch, _| {
            written.push(batch.payload().to_vec());
            Ok(())
        };
        let mut log = RestoredLog::new(KEY, false, Offset::ZERO, unpack);
        let refused = log.append(damaged.bytes()[..].into(), sink);
        assert!(matches!(refused, Err(RestoreError::Batch(_))));
        log.append(intact.bytes()[..].into(), sink).unwrap();
        assert_eq!(written, [intact.payload()]);
    }

    /// The offsets of the batches that take a hole from 0 to `end`, and whether each is a loss.
    fn batches_of_hole(mut log: RestoredLog, end: u64) -> Result<Vec<(Range<u64>, bool)>, RestoreError> {
        let mut written = Vec::new();
        let sink = &mut |batch: Batch, _| {
            written.push((batch.base_offset().0..batch.next_offset().0, batch.is_loss()));
            Ok(())
        };
        log.fill_to(Offset(end), Nanos(1), sink)?;
        Ok(written)
    }

    #[test]
    fn the_jump_of_an_earlier_restore_becomes_a_jump_again() {
        let plain = |is_replicated| RestoredLog::new(KEY, is_replicated, Offset::ZERO, unpack);
        let epoch = 10_u64.pow(15);
        for log in [plain(false), RestoredLog::compacted(KEY, false)] {
            assert_eq!(
                batches_of_hole(log, epoch + 2).unwrap(),
                [(epoch..epoch + 2, false)]
            );
        }
        let refused = batches_of_hole(plain(true), epoch);
        assert!(matches!(refused, Err(RestoreError::OffsetEpoch)));
        for end in [MIN_OFFSET_JUMP, OFFSET_JUMP + 1, (1 << 36) + 2, 6_000_000_000] {
            let written = batches_of_hole(plain(true), end).unwrap();
            assert_eq!(written.last().unwrap().0.end, end);
            for (offsets, is_loss) in written {
                assert!(is_loss && offsets.end - offsets.start >= MIN_OFFSET_JUMP);
            }
        }
    }

    #[test]
    fn the_beginnings_of_the_last_jumps_are_noted() {
        let epoch = 10_u64.pow(15);
        let (mut log, sink) = (
            RestoredLog::new(KEY, false, Offset::ZERO, unpack),
            &mut |_: Batch, _: u64| Ok(()),
        );
        let starts = Vec::from_iter((0..=MAX_JUMPS as u64).map(|number| Offset(number * epoch + 3)));
        for start in &starts {
            log.fill_to(*start, Nanos(1), sink).unwrap();
            // Damage right before a jump is one gap with it in a snapshot.
            log.append_gap(*start..start.plus(2), sink).unwrap();
            log.append_gap(start.plus(2)..start.plus(epoch - 3), sink)
                .unwrap();
        }
        let end = log.state.applied.offset;
        let finished = log.finish(end, &Positions::default(), Nanos(1), sink);
        assert_eq!(finished.unwrap().jumps_from, starts[1..]);
    }

    #[test]
    fn the_last_offset_that_a_snapshot_has_left_out_is_noted() {
        let sample = IncomingBatch::control(Nanos(1), b"key", b"value")
            .unwrap()
            .stamp(&Stamp::default());
        for (offsets, compacted_below) in [(&[0, 1][..], 0), (&[2, 3], 2), (&[0, 4, 5], 4)] {
            let mut part = SparseBuilder::new(Offset(offsets[0]));
            for offset in offsets {
                assert!(part.push(
                    Offset(*offset),
                    &sample.try_records().unwrap().next().unwrap().unwrap()
                ));
            }
            let end = part.end();
            let part = part.seal(end, &Stamp::default()).unwrap();
            let (mut log, sink) = (RestoredLog::compacted(KEY, false), &mut |_: Batch, _: u64| Ok(()));
            log.append(part.bytes()[..].into(), sink).unwrap();
            let finished = log.finish(end.plus(3), &Positions::default(), Nanos(1), sink);
            assert_eq!(finished.unwrap().compacted_below, Offset(compacted_below));
        }
    }
}
