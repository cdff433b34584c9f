//! Uploads one shard of a backup to the cluster.

use std::{cell::Cell, mem, ops::Range, pin::pin};

use bytes::Bytes;
use felix_admin::{GroupKind, JobsPiece, Piece, Restore, ShardEnd, Upload};
use felix_wire::Batch;
use futures::TryStreamExt as _;
use jiff::Timestamp;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

use super::{jobs, share_groups, source::ShardSource};
use crate::{
    Cluster, Error, RestoreOptions, Store,
    cluster::RETRY_PAUSE,
    format::{
        cut::dense_from,
        manifest::{Entry, Shard},
    },
    plan::{coverage, gaps::Gaps, offsets, origins::Section},
    read::Content,
};

/// Pieces are sent in chunks of about this size.
const CHUNK_BYTES: usize = 256 << 10;
/// Sockets buffer this many bytes even if no broker reads them, so sending them is no sign of progress.
const BUFFERED_BYTES: usize = 16 << 20;

pub(super) struct ShardUpload<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) store: &'a Store,
    pub(super) entry: &'a Entry,
    pub(super) sections: &'a [Section],
    pub(super) number: usize,
    pub(super) options: &'a RestoreOptions,
    /// For a quorum shard, the highest offset in any backup. Brokers move a durable shard past that by themselves.
    pub(super) highest_end: Option<u64>,
}

#[derive(Default)]
pub(super) struct Uploaded {
    /// The offset after what was uploaded.
    pub(super) end: u64,
    pub(super) records: u64,
    pub(super) gaps: Gaps,
}

/// Whether a restore up to `until` ends before this batch. It never ends within the full copy of a compacted shard.
pub(super) fn is_after(until: Option<Timestamp>, shard: &Shard, batch: &Batch) -> bool {
    let is_later = until.is_some_and(|until| i128::from(batch.append_time().0) > until.as_nanosecond());
    is_later && batch.base_offset().0 >= shard.horizon()
}

impl ShardUpload<'_> {
    /// Uploads the shard, and begins again after a broker's failure. An upload may take hours, so the timeout starts again whenever
    /// an attempt has got further than all earlier ones.
    pub(super) async fn run(&self, restore: &Restore) -> Result<Uploaded, Error> {
        let source = ShardSource::list(self.store, self.sections, self.number).await?;
        let mut furthest = 0;
        let mut failing_since = None;
        let jobs = jobs::pieces(self.entry, self.number);
        loop {
            let sent_bytes = Cell::new(0);
            let error = match self.attempt(restore, &source, &jobs, &sent_bytes).await {
                Err(Error::Admin(error)) if error.is_retryable() => error,
                outcome => return outcome,
            };
            if sent_bytes.get() > furthest + BUFFERED_BYTES {
                furthest = sent_bytes.get();
                failing_since = None;
            }
            if failing_since.get_or_insert_with(Instant::now).elapsed() >= self.cluster.timeout {
                return Err(error.into());
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(
        &self,
        restore: &Restore,
        source: &ShardSource<'_>,
        jobs: &[JobsPiece],
        sent_bytes: &Cell<usize>,
    ) -> Result<Uploaded, Error> {
        let sections = source.sections.iter();
        let sizes = sections.map(|(section, objects)| coverage::bytes(objects, section.offsets.clone()));
        let upload = Upload {
            first: self.entry.shards[self.number].first,
            bytes: sizes.sum(),
        };
        let (sender, receiver) = mpsc::channel(2);
        let mut response = pin!(self.cluster.admin.upload_shard(
            restore,
            self.number as u32,
            upload,
            receiver
        ));
        let mut sending = pin!(self.send(source, jobs, sender, sent_bytes));
        tokio::select! {
            biased;
            sent = &mut sending => {
                let uploaded = sent?;
                timeout(self.cluster.timeout, response).await.map_err(|_| self.stalled())??;
                Ok(uploaded)
            }
            early = &mut response => {
                early?;
                sending.await
            }
        }
    }

    /// Sends the shard's pieces. It stops early if the request has ended, whose response then has the error.
    async fn send(
        &self,
        source: &ShardSource<'_>,
        jobs: &[JobsPiece],
        sender: mpsc::Sender<Bytes>,
        sent_bytes: &Cell<usize>,
    ) -> Result<Uploaded, Error> {
        let shard = self.entry.shards[self.number];
        let mut chunk = Vec::new();
        let mut uploaded = Uploaded {
            end: shard.first,
            ..Uploaded::default()
        };
        let flush = async |chunk: &mut Vec<u8>| {
            sent_bytes.set(sent_bytes.get() + chunk.len());
            let sent = timeout(self.cluster.timeout, sender.send(mem::take(chunk).into())).await;
            sent.map(|sent| sent.is_ok()).map_err(|_| self.stalled())
        };
        for piece in jobs {
            piece.encode(&mut chunk);
            if !flush(&mut chunk).await? {
                return Ok(uploaded);
            }
        }
        let mut contents = pin!(source.contents(shard.first));
        let mut pieces_end = shard.first;
        'parts: while let Some((offsets, content)) = contents.try_next().await? {
            match content {
                Content::Damaged(what) if !self.options.skip_damaged => return Err(Error::Damaged(what)),
                Content::Gap | Content::Damaged(_) => {
                    self.encode_jump(pieces_end..offsets.start, &mut chunk);
                    for gap in offsets::uploaded_gaps(self.entry, offsets.clone()) {
                        Piece::Gap(gap).encode(&mut chunk);
                    }
                    pieces_end = offsets.end;
                    if matches!(content, Content::Gap) {
                        uploaded.gaps.add_gap(self.entry, offsets.clone());
                    } else {
                        uploaded.gaps.add_damaged(offsets.clone());
                    }
                }
                Content::Batches(batches) => {
                    for batch in self.as_in_log(batches)? {
                        uploaded.gaps.add_batch(batch.append_time());
                        if is_after(self.options.until, &shard, &batch) {
                            uploaded.end = uploaded.end.max(shard.horizon());
                            break 'parts;
                        }
                        self.encode_jump(pieces_end..batch.base_offset().0, &mut chunk);
                        Piece::Batch(&batch.bytes()[..]).encode(&mut chunk);
                        pieces_end = batch.next_offset().0;
                        uploaded.end = pieces_end;
                        uploaded.records += u64::from(batch.record_count());
                        if chunk.len() >= CHUNK_BYTES && !flush(&mut chunk).await? {
                            return Ok(uploaded);
                        }
                    }
                }
            }
            uploaded.end = offsets.end;
        }
        self.encode_jump(pieces_end..uploaded.end, &mut chunk);
        let mut last = self.last_piece(uploaded.end);
        if let Some(skipped) = self
            .highest_end
            .and_then(|end| offsets::skipped(uploaded.end, end))
        {
            last.offset = skipped.end;
            Piece::Gap(skipped).encode(&mut chunk);
        }
        Piece::End(last).encode(&mut chunk);
        flush(&mut chunk).await?;
        Ok(uploaded)
    }

    /// A run that begins within a batch stores the rest as a sparse one, which only the log of a compacted stream may have.
    fn as_in_log(&self, batches: Vec<Batch>) -> Result<Vec<Batch>, Error> {
        let mut accepted = Vec::new();
        for batch in batches {
            if batch.header().dense || self.entry.is_compacted() {
                accepted.push(batch);
                continue;
            }
            let base = batch.base_offset();
            let damaged = || {
                Error::Damaged(format!(
                    "the batch at offset {base} of shard {} is malformed",
                    self.number
                ))
            };
            accepted.extend(dense_from(&batch, base).ok_or_else(damaged)?);
        }
        Ok(accepted)
    }

    /// In a backup by 0.4.0, the jump of a restore may lie within an object.
    fn encode_jump(&self, hole: Range<u64>, chunk: &mut Vec<u8>) {
        if let Some(jump) = offsets::jump_in(hole, self.entry.is_compacted()) {
            Piece::Gap(jump).encode(chunk);
        }
    }

    fn last_piece(&self, offset: u64) -> ShardEnd {
        let own = |positions: &[u64]| positions.get(self.number).map_or(0, |own| offset.min(*own));
        let subscriptions = self.entry.subscriptions.iter();
        let groups = self
            .entry
            .groups
            .iter()
            .filter(|(_, group)| group.kind != GroupKind::Kafka);
        ShardEnd {
            offset,
            subscriptions: subscriptions
                .map(|(name, positions)| (name.clone(), own(positions)))
                .collect(),
            groups: groups
                .map(|(name, group)| (name.clone(), (group.kind, own(&group.positions))))
                .collect(),
            users: share_groups::of(self.entry)
                .map(|(name, share)| (name.clone(), share.users))
                .collect(),
        }
    }

    fn stalled(&self) -> Error {
        let number = self.number;
        let timeout = self.cluster.timeout;
        Error::Transient(format!(
            "the broker has accepted no data of shard {number} for {timeout:?}; check it and its disk"
        ))
    }
}
