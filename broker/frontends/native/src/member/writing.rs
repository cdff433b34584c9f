//! Polls a member's group and writes the resulting frames: jobs, gaps, statuses and assignments.

use std::{
    mem,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use felix_broker_service::{
    BrokerContext, Phase, RequestError,
    groups::GroupMember,
    read::Unpacker,
    sockets::{MIN_BLOCKING_THROUGHPUT, StallTimeout},
};
use felix_core::{MemberOutput, WaitNotices};
use felix_quic::{FrameClass, SendStream};
use felix_wire::{AwaitedParent, ErrorCode, Frame, GroupKind, GroupSettings, Retention};
use tokio::{time, time::Instant};

use super::poll_frames::PollFrames;
use crate::{
    connections::ConnectionState,
    member::DRAIN_INTERVAL,
    refusal::encode,
    slices::{SliceWriter, write_failed},
};

/// The delay before the log is read again if it had nothing, as while damage is being repaired.
const READ_RETRY_DELAY: Duration = Duration::from_millis(100);
/// While waiting writes hold much memory, unpacked jobs of more bytes than this are written in slices.
const SLICED_ABOVE: u64 = 16 << 10;

pub(super) struct MemberWriter<'a> {
    context: &'a BrokerContext,
    connection: &'a ConnectionState,
    member: &'a GroupMember<'a>,
    /// The [`GroupMember::job_retention`] that the member was last told.
    retention: Option<Duration>,
    /// The settings of the group when the catalogue was last read.
    settings: Option<GroupSettings>,
    /// Bytes of batches that have used up credit.
    sent_bytes: u64,
    /// A write is under way, so the QUIC stream may be in the middle of a frame.
    pub(super) is_mid_frame: bool,
}

impl<'a> MemberWriter<'a> {
    pub(super) const fn new(
        context: &'a BrokerContext,
        connection: &'a ConnectionState,
        member: &'a GroupMember<'a>,
    ) -> Self {
        Self {
            context,
            connection,
            member,
            retention: None,
            settings: None,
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
        let member = self.member;
        let draining = context.stopping().reached(Phase::Draining);
        let timer = time::sleep(Duration::ZERO);
        tokio::pin!(draining, timer);
        let mut drains = false;
        let mut timer_at = None;
        // Whether the member was last told of the limit of postponed records.
        let mut told_limit = None;
        let mut notices = WaitNotices::default();
        let mut awaited = AwaitedParent { shard: None };
        let mut is_held_up = false;
        loop {
            if mem::replace(&mut awaited.shard, member.awaited_ancestor()) != awaited.shard {
                let frame = encode(&Frame::AwaitedParent(awaited));
                self.write(send, &mut [frame]).await?;
            }
            if let Some(frame) = self.take_changed_settings()? {
                self.write(send, &mut [encode(&frame)]).await?;
            }
            if kind == GroupKind::Shared
                && let Some(frame) = self.take_changed_retention()
            {
                self.write(send, &mut [encode(&frame)]).await?;
            }
            // A log keeps its records for the next process.
            if drains && member.has_log() {
                return Err(RequestError::stopping());
            }
            let mut output = member.poll(self.sent_bytes)?;
            if mem::replace(&mut is_held_up, output.awaited.is_some()) || is_held_up {
                Box::pin(self.report_wait(&mut notices, &mut output, send)).await?;
            }
            // A member does not wait for the broker when it postpones a job, so it is told beforehand whether it may.
            let is_at_limit = output.is_at_postponed_limit;
            if kind == GroupKind::Shared && told_limit.replace(is_at_limit) != Some(is_at_limit) {
                let frame = if is_at_limit {
                    Frame::PostponedLimit
                } else {
                    Frame::MayPostpone
                };
                self.write(send, &mut [encode(&frame)]).await?;
            }
            if !output.is_empty() {
                let has_left = output.has_left;
                if has_left {
                    Box::pin(member.until_letters_are_written()).await;
                }
                self.write_output(send, output).await?;
                if has_left {
                    return Ok(());
                }
                drains = context.stopping().has_reached(Phase::Draining);
                tokio::task::consume_budget().await;
                continue;
            }
            if let Some(from) = output.read_from {
                if !member.read_log(from).await? {
                    time::sleep(READ_RETRY_DELAY).await;
                }
                continue;
            }
            // Until then, a record that another member holds may still come to this one.
            if drains && output.is_drained {
                return Err(RequestError::stopping());
            }
            if timer_at.replace(output.poll_at) != Some(output.poll_at) || drains {
                let wait = output.poll_at.saturating_sub(context.session_time());
                let wait = if drains { wait.min(DRAIN_INTERVAL) } else { wait };
                timer.as_mut().reset(Instant::now() + wait);
            }
            tokio::select! {
                biased;
                () = member.woken() => {}
                () = &mut timer => timer_at = None,
                () = &mut draining, if !drains => drains = true,
            }
        }
    }

    /// Tells the member whether its group waits for a transaction, and plans the poll for the next notice.
    async fn report_wait(
        &mut self,
        notices: &mut WaitNotices,
        output: &mut MemberOutput,
        send: &mut SendStream,
    ) -> Result<(), RequestError> {
        let now = self.context.clock().now();
        if let Some(waiting) = notices.take_due(output.awaited, now) {
            self.write(send, &mut [encode(&Frame::Waiting(waiting))]).await?;
        }
        if let Some(awaited) = output.awaited {
            let due_at = self.context.session_time() + notices.due_in(awaited, now);
            output.poll_at = output.poll_at.min(due_at);
        }
        Ok(())
    }

    /// The frame that tells the member the stream's retention, if it knows another one. The caller has to write it.
    fn take_changed_retention(&mut self) -> Option<Frame> {
        let age = self.member.job_retention()?;
        let has_changed = self.retention.replace(age) != Some(age);
        has_changed.then_some(Frame::Retention(Retention {
            seconds: age.as_secs(),
        }))
    }

    /// The frame that tells the member the settings of its group, if it knows others. The caller has to write it.
    fn take_changed_settings(&mut self) -> Result<Option<Frame>, RequestError> {
        let Some(settings) = self.member.changed_settings(self.settings.as_ref())? else {
            return Ok(None);
        };
        let version = settings.version;
        let former = self.settings.replace(settings);
        let is_known = former.is_some_and(|former| GroupSettings { version, ..former } == settings);
        Ok((!is_known).then_some(Frame::GroupSettings(settings)))
    }

    /// Cuts the records and writes all frames.
    async fn write_output(
        &mut self,
        send: &mut SendStream,
        mut output: MemberOutput,
    ) -> Result<(), RequestError> {
        let is_compressed = output.compressed_batches().next().is_some();
        let frames = if is_compressed {
            // Boxed, so that the tasks of other members stay small.
            Box::pin(self.write_unpacking(send, output)).await?
        } else {
            let mut frames = PollFrames::of_plain(output);
            self.member.count_gaps(&frames.gaps);
            self.write(send, &mut frames.chunks).await?;
            frames
        };
        self.sent_bytes += frames.credited_bytes;
        let (records, bytes) = (frames.records, frames.bytes);
        if records > 0 {
            self.member.count_delivered(records, bytes);
        }
        Ok(())
    }

    /// Writes the frames of a poll with compressed batches, in slices while waiting writes hold much memory. Returns their counts.
    async fn write_unpacking(
        &mut self,
        send: &mut SendStream,
        stored: MemberOutput,
    ) -> Result<PollFrames, RequestError> {
        let context = self.context;
        let mut frames = PollFrames::unpack(context.unpacker(), &stored).await?;
        self.member.count_gaps(&frames.gaps);
        if frames.bytes <= SLICED_ABOVE || !context.memory().writes_hold_much() {
            drop(stored);
            self.write(send, &mut frames.chunks).await?;
            return Ok(frames);
        }
        let len = frames.total_bytes();
        let chunks = mem::take(&mut frames.chunks);
        let stored_bytes = stored.batch_bytes();
        let stored = &stored;
        let taken = AtomicU64::new(0);
        let slices = SliceWriter::new(context, self.connection, &taken);
        let unpack = move || plain_chunks(context.unpacker(), stored);
        // This stays set if the future is dropped, or fails between two slices.
        self.is_mid_frame = true;
        tokio::select! {
            biased;
            written = slices.write(send, len, Some(chunks), unpack) => written?,
            error = self.hold(stored_bytes, &taken) => return Err(error),
        }
        self.is_mid_frame = false;
        Ok(frames)
    }

    async fn write(&mut self, send: &mut SendStream, chunks: &mut [Bytes]) -> Result<(), RequestError> {
        let bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        let taken = AtomicU64::new(0);
        let count = |bytes| {
            taken.fetch_add(bytes as u64, Relaxed);
        };
        // This stays set if the future is dropped.
        self.is_mid_frame = true;
        let written = tokio::select! {
            biased;
            written = self.connection.write(send, chunks, FrameClass::Interleaved, count) => written,
            // This is polled only if QUIC cannot take the write at once.
            error = self.hold(bytes, &taken) => return Err(error),
        };
        self.is_mid_frame = false;
        written.map_err(write_failed)
    }

    /// Counts the memory that a write holds while QUIC blocks it. Completes when publishers have waited for that memory for too long.
    async fn hold(&self, bytes: u64, taken: &AtomicU64) -> RequestError {
        let memory = self.context.memory();
        let held = memory.hold(bytes);
        let stall_timeout = StallTimeout::new(self.context.block_timeout(), MIN_BLOCKING_THROUGHPUT);
        let poll = || (held.is_needed(), taken.load(Relaxed));
        stall_timeout.expired(poll).await;
        RequestError::new(
            ErrorCode::Overloaded,
            "the member reads too slowly while memory is used up",
        )
    }
}

async fn plain_chunks(unpacker: &Unpacker, stored: &MemberOutput) -> Result<Vec<Bytes>, RequestError> {
    Ok(PollFrames::unpack(unpacker, stored).await?.chunks)
}
