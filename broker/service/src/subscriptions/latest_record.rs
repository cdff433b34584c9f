//! Finds the latest record of a key in a shard, for a get or for a condition. It does the reads of a [`KeySearch`].

use std::{ops::Range, time::Duration};

use bytes::Bytes;
use felix_core::{
    Content, Delivery, FoundRecord, Isolation, KeySearch, KeySpans, KeyStep, MAX_SEARCHED_BYTES, Piece,
    Snapshot, SnapshotCursor, Source,
};
use felix_log::{Conversion, Unpacks};
use felix_wire::{Batch, ErrorCode, Gap, GapReason, Lost, Offset};
use tokio::time::timeout;

use super::{cursor::ReadCredit, log_cursor::LogCursor};
use crate::{
    base::{
        pool::{Permit, Pool},
        request_error::RequestError,
    },
    context::BrokerContext,
    shards::{
        shard::{ShardHandle, ShardOffsets},
        unpacker::may_wait,
    },
};

/// A search reads this much, and then lets other tasks run.
const CREDIT: ReadCredit = ReadCredit {
    ring: 256 << 10,
    log: 256 << 10,
};

/// The result of a search.
pub(crate) struct Latest {
    /// The shard's tail, from which the search has gone back.
    pub(crate) end: Offset,
    /// The latest committed record of the key.
    pub(crate) record: Option<FoundRecord>,
    /// Whether a snapshot stands for that record's offset.
    pub(crate) is_compacted: bool,
    /// Whether the search has passed records that damage or a lost volume has destroyed.
    pub(crate) is_after_gap: bool,
    /// If there is no record: whether retention or a deletion has removed some at the searched offsets.
    pub(crate) lacks_oldest: bool,
    /// If there is no record: whether a tombstone may have expired at the searched offsets.
    pub(crate) lacks_tombstones: bool,
}

/// Searches one shard for one key.
pub(crate) struct KeyReader<'a> {
    context: &'a BrokerContext,
    shard: &'a ShardHandle,
    key: &'a [u8],
    /// A read that needs a thread takes this pool's only permit.
    turn: &'a Pool,
    /// The offset of the key's record in a transaction, while the search waits for its outcome.
    pub(crate) awaited: Option<Offset>,
    /// The longest wait for a transaction.
    pub(crate) patience: Duration,
}

impl<'a> KeyReader<'a> {
    pub(crate) const fn new(
        context: &'a BrokerContext,
        shard: &'a ShardHandle,
        key: &'a [u8],
        turn: &'a Pool,
    ) -> Self {
        Self {
            context,
            shard,
            key,
            turn,
            awaited: None,
            patience: Duration::MAX,
        }
    }

    /// Searches the offsets from `from` on. It may take long, so the caller sets a timeout. What was read until then is not read again.
    pub(crate) async fn find(&mut self, from: Offset) -> Result<Latest, RequestError> {
        loop {
            if let Some(latest) = self.find_in_one_snapshot(from).await? {
                return Ok(latest);
            }
        }
    }

    /// `None` if a round of compaction has ended meanwhile. Its snapshot may lack a record that was replaced after the search began.
    async fn find_in_one_snapshot(&mut self, from: Offset) -> Result<Option<Latest>, RequestError> {
        let searches = &self.context.key_searches;
        let spans = self.shard.key_spans(searches);
        let mut shard_offsets = self.shard.offsets()?;
        let snapshot = shard_offsets.snapshot.as_deref().and_then(Snapshot::completed_at);
        let end = shard_offsets.tail;
        let mut search = KeySearch::new(self.key, from..end, searches.max_filter_bytes());
        let mut read: Option<(KeyStep, Vec<Piece>)> = None;
        let mut turn = None;
        let mut has_read = false;
        loop {
            search.stop_at(shard_offsets.first);
            let step = searches.search(spans, |spans| {
                let is_current = spans.follow(shard_offsets.snapshot.as_deref());
                spans.remove_below(shard_offsets.first);
                is_current.then(|| next_step(&mut search, spans, read.take()))
            });
            let Some(step) = step else { return Ok(None) };
            match step {
                KeyStep::Found(record) => {
                    return Ok(Some(Latest {
                        end,
                        is_after_gap: search.has_passed_gap_after(record.offset),
                        is_compacted: shard_offsets
                            .snapshot
                            .is_some_and(|snapshot| record.offset < snapshot.end()),
                        record: Some(record),
                        lacks_oldest: false,
                        lacks_tombstones: false,
                    }));
                }
                KeyStep::Absent => return Ok(Some(self.absent(&search, &shard_offsets, from..end))),
                KeyStep::TooLong => return Err(too_long()),
                KeyStep::Pause => {
                    turn = None;
                    tokio::task::yield_now().await;
                }
                KeyStep::AwaitTransaction(offset) => {
                    turn = None;
                    self.awaited = Some(offset);
                    let decided = self.shard.until_synced(|core| core.stable_offset() > offset);
                    timeout(self.patience, decided)
                        .await
                        .map_err(|_| undecided(offset))??;
                    self.awaited = None;
                }
                // The usual get of a busy shard reads once, and need not yield for that.
                KeyStep::ReadUnknown(_) | KeyStep::ReadCandidate(_) if has_read => {
                    has_read = false;
                    tokio::task::yield_now().await;
                }
                KeyStep::ReadUnknown(ref offsets) | KeyStep::ReadCandidate(ref offsets) => {
                    let needs_all = matches!(step, KeyStep::ReadCandidate(_));
                    match self
                        .read(offsets.clone(), needs_all, &shard_offsets, turn.take())
                        .await?
                    {
                        Some(pieces) => {
                            read = Some((step, pieces));
                            has_read = true;
                        }
                        // The search decides anew afterwards, because those before it may have read what it needs.
                        None => turn = Some(self.turn.acquire(1).await),
                    }
                }
            }
            shard_offsets = self.shard.offsets()?;
            if shard_offsets.snapshot.as_deref().and_then(Snapshot::completed_at) != snapshot {
                return Ok(None);
            }
        }
    }

    fn absent(
        &self,
        search: &KeySearch<'_>,
        shard_offsets: &ShardOffsets,
        searched: Range<Offset>,
    ) -> Latest {
        let from = searched.start;
        let expired_below = shard_offsets.snapshot.as_deref().map(Snapshot::expired_below);
        Latest {
            end: searched.end,
            record: None,
            is_compacted: false,
            is_after_gap: search.has_passed_gap_after(from.max(shard_offsets.first)),
            lacks_oldest: self.shard.lacks_records(from, shard_offsets.first),
            lacks_tombstones: expired_below.is_some_and(|below| from < below),
        }
    }

    /// Reads the first of these offsets, or all. `None` if that needs a `turn`, and there is none.
    async fn read(
        &self,
        offsets: Range<Offset>,
        needs_all: bool,
        shard_offsets: &ShardOffsets,
        turn: Option<Permit>,
    ) -> Result<Option<Vec<Piece>>, RequestError> {
        let mut pieces = Vec::new();
        let mut next = offsets.start;
        while pieces.is_empty() || (needs_all && next < offsets.end) {
            // An open transaction holds up only the searches for its own keys.
            let isolation = if next < shard_offsets.stable {
                Isolation::Committed
            } else {
                Isolation::Uncommitted
            };
            let mut deliveries = Vec::new();
            let mut source = Source::Log;
            if next >= shard_offsets.horizon() {
                (source, _) = self
                    .shard
                    .read_as(isolation, next, CREDIT.ring, &mut deliveries)?;
            }
            if turn.is_none() && (source == Source::Log || deliveries.iter().any(needs_unpacker)) {
                return Ok(None);
            }
            if source == Source::Log {
                // Boxed, so that the searches which stay in memory are small.
                deliveries = Box::pin(self.read_log(next, isolation, shard_offsets)).await?;
            }
            if deliveries.is_empty() {
                let message = "the shard's log waits for its repair; try again";
                return Err(RequestError::new(ErrorCode::Overloaded, message));
            }
            for delivery in deliveries {
                if next >= offsets.end {
                    break;
                }
                let piece = self.piece_of(delivery, isolation, source).await?;
                next = piece.offsets.end;
                pieces.push(piece);
            }
        }
        Ok(Some(pieces))
    }

    async fn read_log(
        &self,
        from: Offset,
        isolation: Isolation,
        shard_offsets: &ShardOffsets,
    ) -> Result<Vec<Delivery>, RequestError> {
        let Some(log) = self.shard.disk_log() else {
            // The ring has evicted these records during the search.
            return Ok(vec![Delivery::Gap(Gap {
                from,
                to: Some(self.shard.offsets()?.first.max(from.plus(1))),
                reason: GapReason::NotKept,
                lost: Lost::Unknown,
            })]);
        };
        // It prefers the snapshot to the full history, as a reader from the earliest record does.
        let snapshots = SnapshotCursor::resume(shard_offsets.horizon());
        let mut cursor = LogCursor::internal(self.context, self.shard, log, snapshots, from);
        cursor.set_isolation(isolation);
        cursor.set_conversion(Conversion {
            unpacks: Unpacks::All,
            ..Conversion::default()
        });
        let mut deliveries = Vec::new();
        let _source = cursor.poll(CREDIT, &mut deliveries).await?;
        Ok(deliveries)
    }

    async fn piece_of(
        &self,
        delivery: Delivery,
        isolation: Isolation,
        source: Source,
    ) -> Result<Piece, RequestError> {
        let (from, to, mut stored) = match delivery {
            Delivery::Batch { from, to, batch } => (from, to, batch),
            Delivery::Gap(gap) => {
                let offsets = gap.from..gap.to.unwrap_or_else(|| gap.from.plus(1));
                let content = Content::Gap;
                return Ok(Piece { offsets, content });
            }
        };
        if stored.is_control() {
            let offsets = from..to;
            let content = Content::Nothing(stored.len() as u64);
            return Ok(Piece { offsets, content });
        }
        let is_undecided = isolation == Isolation::Uncommitted && stored.is_transactional();
        if source == Source::Log && !stored.is_compressed() {
            // The batches of a read share one buffer, which may be far larger than what the cache counts.
            stored = Batch::check(Bytes::copy_from_slice(stored.bytes())).unwrap_or(stored);
        }
        let batch = self.context.unpacker.unpack(&stored).await?;
        self.context
            .metrics
            .key_search_read_bytes
            .inc_by(batch.len() as u64);
        Ok(Piece {
            // The whole batch is taken, so that it is not read once more for its earlier records.
            offsets: batch.base_offset().min(from)..to,
            content: Content::Records { batch, is_undecided },
        })
    }
}

/// `read` has the search's last step, and what was read for it.
fn next_step(
    search: &mut KeySearch<'_>,
    spans: &mut KeySpans,
    read: Option<(KeyStep, Vec<Piece>)>,
) -> KeyStep {
    match read {
        Some((KeyStep::ReadCandidate(offsets), pieces)) => search.add_candidate(spans, offsets, &pieces),
        Some((_, pieces)) => {
            search.add_unknown(spans, &pieces);
            search.step(spans)
        }
        None => search.step(spans),
    }
}

fn needs_unpacker(delivery: &Delivery) -> bool {
    matches!(delivery, Delivery::Batch { batch, .. } if may_wait(batch))
}

/// The error for a key whose record at this offset is in a transaction.
pub(crate) fn undecided(offset: Offset) -> RequestError {
    let message = format!(
        "a transaction has written the key at offset {offset}, and it or an earlier one is still open; try again, or see `felix transactions`"
    );
    RequestError::new(ErrorCode::ConditionUndecided, message)
}

fn too_long() -> RequestError {
    let message = format!(
        "the key is not among the shard's newest records, and a search ends after {} GiB or when its filters fill their part of memory_budget; use a table, or a compacted stream with more shards",
        MAX_SEARCHED_BYTES >> 30
    );
    RequestError::new(ErrorCode::SearchTooLong, message)
}
