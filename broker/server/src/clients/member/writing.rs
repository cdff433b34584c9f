//! Polls a member's group and writes the resulting frames: jobs, gaps, statuses and assignments.

use std::{
    sync::{
        Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use felix_core::MemberOutput;
use felix_log::Read;
use felix_quic::SendStream;
use felix_wire::{BatchHeader, ErrorCode, Frame, Gap, GapReason, GroupKind, Retention, Subscribe};
use tokio::time::{self, Instant};

use super::postponing::Announcement;
use crate::{
    base::{
        metrics::LaneCounters,
        request_error::RequestError,
        shutdown::{DRAIN_INTERVAL, Phase},
        stall_timeout::{MIN_BLOCKING_THROUGHPUT, StallTimeout},
    },
    clients::{
        connections::ConnectionState, refusal::encode, subscribe::COPIED_BELOW, write_slots::WriteQueue,
    },
    context::BrokerContext,
    shards::{disk_reads::Unsent, shard::Membership, streams::Stream, unpacker::may_wait},
    subscriptions::groups,
};

/// The delay before the log is read again if it had nothing, as while damage is being repaired.
const READ_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) struct MemberWriter<'a> {
    context: &'a BrokerContext,
    connection: &'a ConnectionState,
    membership: &'a Membership<'a>,
    request: &'a Subscribe,
    counters: &'a LaneCounters,
    stream: Weak<Stream>,
    /// The [`Stream::job_retention`] that the member was last told.
    retention: Option<Duration>,
    /// Bytes of batches that have used up credit.
    sent_bytes: u64,
    /// A write is under way, so the QUIC stream may be in the middle of a frame.
    pub(super) is_mid_frame: bool,
}

impl<'a> MemberWriter<'a> {
    pub(super) const fn new(
        context: &'a BrokerContext,
        connection: &'a ConnectionState,
        membership: &'a Membership<'a>,
        request: &'a Subscribe,
        counters: &'a LaneCounters,
        stream: Weak<Stream>,
    ) -> Self {
        Self {
            context,
            connection,
            membership,
            request,
            counters,
            stream,
            retention: None,
            sent_bytes: 0,
            is_mid_frame: false,
        }
    }

    /// Sends the response to the join, and then serves the member until it has left or the broker stops.
    pub(super) async fn run(
        &mut self,
        response: &Frame,
        kind: GroupKind,
        send: &mut SendStream,
    ) -> Result<(), RequestError> {
        self.write(send, &mut [encode(response)]).await?;
        let context = self.context;
        let membership = self.membership;
        let draining = context.stopping.reached(Phase::Draining);
        let timer = time::sleep(Duration::ZERO);
        tokio::pin!(draining, timer);
        let mut drains = false;
        let mut timer_at = None;
        let mut postponing = Announcement::new(kind);
        loop {
            if kind == GroupKind::Shared
                && let Some(frame) = self.take_changed_retention()
            {
                self.write(send, &mut [encode(&frame)]).await?;
            }
            if postponing.take_if_due(context, membership) {
                self.write(send, &mut [encode(&Frame::MayPostpone)]).await?;
            }
            // A log keeps its records for the next process.
            if drains && membership.shard.disk_log().is_some() {
                return Err(RequestError::stopping());
            }
            let output = membership.poll(self.sent_bytes)?;
            if let Some(frame) = postponing.take_change(output.is_at_postponed_limit) {
                self.write(send, &mut [encode(&frame)]).await?;
            }
            if !output.is_empty() {
                let has_left = output.has_left;
                self.write_output(send, output).await?;
                if has_left {
                    return Ok(());
                }
                drains = context.stopping.has_reached(Phase::Draining);
                tokio::task::consume_budget().await;
                continue;
            }
            if let Some(from) = output.read_from {
                // Boxed, so that the tasks of members which never read the disk stay small.
                let read = groups::read_log(context, membership, self.request, from);
                if !Box::pin(read).await? {
                    time::sleep(READ_RETRY_DELAY).await;
                }
                continue;
            }
            // Until then, a record that another member holds may still come to this one.
            if drains && output.is_drained {
                return Err(RequestError::stopping());
            }
            if timer_at.replace(output.poll_at) != Some(output.poll_at) || drains {
                let wait = output.poll_at.saturating_sub(membership.clock.now());
                let wait = if drains { wait.min(DRAIN_INTERVAL) } else { wait };
                timer.as_mut().reset(Instant::now() + wait);
            }
            tokio::select! {
                biased;
                () = membership.woken.notified() => {}
                () = &mut timer => timer_at = None,
                () = &mut draining, if !drains => drains = true,
            }
        }
    }

    /// The frame that tells the member the stream's retention, if it knows another one. The caller has to write it.
    fn take_changed_retention(&mut self) -> Option<Frame> {
        let age = self.stream.upgrade()?.job_retention()?;
        let has_changed = self.retention.replace(age) != Some(age);
        has_changed.then_some(Frame::Retention(Retention {
            seconds: age.as_secs(),
        }))
    }

    /// A read of the log counts the gaps that it meets. The group makes those for deleted records without a read.
    fn count_if_deleted(&self, gap: Gap) {
        let deleted_below = self.membership.shard.deleted().below;
        if gap.reason == GapReason::NotKept && gap.to.is_some_and(|to| to <= deleted_below) {
            self.context.metrics.log.observe_read(&Read::Gap(gap));
        }
    }

    /// Replaces the compressed batches by plain ones. The shard limits a frame to about a MiB of those, unless one batch is larger. So
    /// large batches first wait for their memory, which they share with the reads of logs.
    async fn unpack(&self, output: &mut MemberOutput) -> Result<Option<Unsent<'a>>, RequestError> {
        let context = self.context;
        let mut reserved = None;
        if output.compressed_batches().any(|batch| may_wait(batch)) {
            let bytes = output
                .compressed_batches()
                .map(|batch| batch.plain_len() as u64)
                .sum();
            reserved = Some(context.disk_reads.reserve(bytes).await);
        }
        for batch in Vec::from_iter(output.compressed_batches()) {
            *batch = context.unpacker.unpack(batch).await?.into_batch();
        }
        Ok(reserved)
    }

    /// Cuts the records and writes all frames. Small batches are copied into one chunk, as for a subscription.
    async fn write_output(
        &mut self,
        send: &mut SendStream,
        mut output: MemberOutput,
    ) -> Result<(), RequestError> {
        let mut reserved = None;
        if output.compressed_batches().next().is_some() {
            // Boxed, so that the tasks of other members stay small.
            reserved = Box::pin(self.unpack(&mut output)).await?;
        }
        let mut chunks = Vec::new();
        let mut joined = BytesMut::new();
        let mut records = 0;
        let mut bytes = 0;
        for frame in output.into_frames() {
            if let Frame::Gap(gap) = frame {
                self.count_if_deleted(gap);
            }
            let Frame::Jobs(jobs) = frame else {
                frame.encode(&mut joined);
                continue;
            };
            jobs.encode_head(&mut joined);
            for entry in jobs.batches {
                let length = entry.batch.len() as u64;
                records += BatchHeader::peek(&entry.batch).map_or(0, |header| u64::from(header.record_count));
                bytes += length;
                self.sent_bytes += if jobs.isolated { 0 } else { length };
                entry.encode_head(&mut joined);
                if entry.batch.len() < COPIED_BELOW {
                    joined.extend_from_slice(&entry.batch);
                } else {
                    chunks.extend([joined.split().freeze(), entry.batch]);
                }
            }
        }
        chunks.extend((!joined.is_empty()).then(|| joined.freeze()));
        // Only the cuts are left of the plain batches.
        let unsent = reserved.take().map(|_| self.context.disk_reads.hold(bytes));
        self.write_holding(send, &mut chunks, unsent).await?;
        if records > 0 {
            // A job's age says nothing about the broker's latency, because it may have waited for credit.
            self.context.metrics.observe_delivered(records, bytes, None);
            self.counters.observe_delivered(records, bytes);
        }
        Ok(())
    }

    async fn write(&mut self, send: &mut SendStream, chunks: &mut [Bytes]) -> Result<(), RequestError> {
        self.write_holding(send, chunks, None).await
    }

    /// A write with `unsent` bytes also ends the member if it holds up the reads of logs for too long.
    async fn write_holding(
        &mut self,
        send: &mut SendStream,
        chunks: &mut [Bytes],
        unsent: Option<Unsent<'_>>,
    ) -> Result<(), RequestError> {
        let bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        let taken = AtomicU64::new(0);
        let count = |bytes| {
            taken.fetch_add(bytes as u64, Relaxed);
        };
        // This stays set if the future is dropped.
        self.is_mid_frame = true;
        let written = tokio::select! {
            biased;
            written = self.connection.write(send, chunks, WriteQueue::Normal, count) => written,
            // This is polled only if QUIC cannot take the write at once.
            () = self.hold(bytes, &taken, unsent.is_some()) => {
                return Err(RequestError::new(ErrorCode::Overloaded, "the member reads too slowly while memory is used up"));
            }
        };
        self.is_mid_frame = false;
        written.map_err(|error| RequestError::new(ErrorCode::Overloaded, error.to_string()))
    }

    /// Counts the memory that a write holds while QUIC blocks it. Completes when others have waited for that memory for too long.
    async fn hold(&self, bytes: u64, taken: &AtomicU64, is_unsent: bool) {
        let memory = &self.context.memory;
        let _held = memory.hold(bytes);
        let stall_timeout = StallTimeout::new(self.context.block_timeout, MIN_BLOCKING_THROUGHPUT);
        let others_wait =
            || memory.keeps_publishers_out() || (is_unsent && self.context.disk_reads.are_held_up());
        let poll = || (others_wait(), taken.load(Relaxed));
        stall_timeout.expired(poll).await;
    }
}
