//! The cursor of a durable or quorum stream. It reads the ring while that has its next batch, and the log otherwise. In a compacted
//! stream, the parts of a snapshot stand for the older part of the log.

mod cutoff;

use std::{io, mem, sync::Arc, time::Instant};

use felix_core::{
    Delivery, Isolation, LogStart, Plan, Snapshot, SnapshotCursor, Source, cut_history, empty_delivery,
};
use felix_log::{Conversion, Read, Reader, ShardLog, is_resource_exhausted};
use felix_wire::{Batch, ErrorCode, Gap, GapReason, Incarnation, Lost, Offset, Start, Subscribe};

use crate::{
    base::{request_error::RequestError, shutdown::Phase},
    context::BrokerContext,
    shards::{
        disk_reads::{ReadAhead, ReadState, bytes_of},
        readers_share::{LogRead, hold_back},
        shard::ShardHandle,
    },
    subscriptions::{cursor::ReadCredit, disasters, divergence, restore_gaps::RestoreGaps},
};

/// A plan, and the snapshot that it refers to.
type Planned = (Plan, Arc<Snapshot>);

/// A position in a shard with a log. It reads the ring while that has its next batch.
pub(crate) struct LogCursor<'a> {
    context: &'a BrokerContext,
    shard: &'a ShardHandle,
    state: ReadState,
    next: Offset,
    read_ahead: Option<ReadAhead<'a>>,
    /// A gap for a former incarnation of the stream that has not been delivered yet.
    opening_gap: Option<Gap>,
    /// The frame for the last snapshot that it has read, and whether the subscriber has yet to be sent it.
    snapshot_frame: felix_wire::Snapshot,
    is_frame_due: bool,
    is_counted: bool,
    /// The broker reads for itself, so this cursor has no part in the readers' share.
    is_internal: bool,
    isolation: Isolation,
    /// Whether a transaction was open at the last poll.
    pub(super) has_met_transaction: bool,
    /// See [`Self::leave_out_below`].
    left_out_below: Offset,
    /// `None` unless the shard was restored. A cursor without it delivers every gap of the log.
    restore: Option<RestoreGaps>,
}

impl<'a> LogCursor<'a> {
    pub(super) async fn begin(
        context: &'a BrokerContext,
        shard: &'a ShardHandle,
        log: &Arc<ShardLog>,
        request: &Subscribe,
    ) -> Result<Self, RequestError> {
        if request.policy.is_some() {
            let message = "a slow subscriber of a durable stream reads from the disk and loses nothing; subscribe without a policy";
            return Err(RequestError::new(ErrorCode::PolicyNotAllowed, message));
        }
        // Boxed, so that the tasks of subscriptions stay small.
        Box::pin(divergence::check(context, shard, log, request)).await?;
        let mut state = ReadState::new(log, SnapshotCursor::resume(request.first_horizon));
        let (next, opening_gap) = match shard.start_in_log(request.start, request.incarnation)?? {
            LogStart::At(offset) => (offset, None),
            LogStart::AfterFormerIncarnation(gap) => (Offset::ZERO, Some(gap)),
            LogStart::Time(time) => {
                let mut reader = state.reader.clone();
                let found = context
                    .disk_reads
                    .run_blocking(move || reader.find_time(time))
                    .await;
                let mut found = found.map_err(unreadable)?;
                // The snapshot is looked up last, so that it covers all that retention has removed during the search.
                if let Some(snapshot) = shard.snapshot()? {
                    found = found.max(snapshot.find_time(time));
                }
                let deleted = shard.deleted();
                if time > deleted.last_time {
                    found = found.max(deleted.below);
                }
                // A replica's log may have more than Raft has committed.
                (found.min(shard.tail()?), None)
            }
        };
        // The start is valid only if this broker still serves the shard.
        shard.check_served()?;
        if request.start == Start::Earliest || opening_gap.is_some() {
            state.snapshots = SnapshotCursor::LATE_JOINER;
        }
        let mut cursor = Self::at(context, shard, state, next);
        cursor.opening_gap = opening_gap;
        cursor.adopt_cutoff(request)?;
        cursor.look_up_restore(request);
        // A restore begins a new incarnation. A reader that names an older incarnation gets a gap for that. So only a reader with a bare
        // offset needs the gap of the restore.
        let has_bare_offset = matches!(request.start, Start::Offset(offset) if offset > Offset::ZERO)
            && request.incarnation == Incarnation(0);
        cursor.set_older_than_restore(|| has_bare_offset);
        // A plan at offset 0 decides on the first horizon.
        if cursor.next == Offset::ZERO {
            cursor.plan()?;
        }
        Ok(cursor)
    }

    /// A cursor at an offset that is not beyond the tail.
    pub(crate) const fn at(
        context: &'a BrokerContext,
        shard: &'a ShardHandle,
        state: ReadState,
        next: Offset,
    ) -> Self {
        Self {
            context,
            shard,
            state,
            next,
            read_ahead: None,
            opening_gap: None,
            snapshot_frame: felix_wire::Snapshot {
                horizon: Offset::ZERO,
                first_horizon: Offset::ZERO,
            },
            is_frame_due: false,
            is_counted: true,
            is_internal: false,
            isolation: Isolation::Committed,
            has_met_transaction: false,
            left_out_below: Offset::ZERO,
            restore: None,
        }
    }

    /// See [`SnapshotCursor::begun_at`].
    pub(super) const fn begun_at(mut self, first_horizon: Offset) -> Self {
        self.state.snapshots = self.state.snapshots.begun_at(first_horizon);
        self
    }

    /// If the shard of `request` was restored, the cursor passes that restore's jump without a gap from now on.
    pub(super) fn look_up_restore(&mut self, request: &Subscribe) {
        self.restore = disasters::restore_gaps(self.context, request);
    }

    /// A reader that is older than the restore of its shard gets a gap for it. `is_older` is called only if that gap lies ahead.
    pub(crate) fn set_older_than_restore(&mut self, is_older: impl FnOnce() -> bool) {
        if let Some(restore) = &mut self.restore {
            restore.is_reader_older = self.next < restore.end && is_older();
        }
    }

    /// Gives the reader a gap at each jump, also if it is younger than the restore of its shard.
    pub(crate) fn report_jumps(&mut self) {
        self.restore.take_if(|restore| !restore.is_reader_older);
    }

    /// A cursor with which the broker reads for itself. It counts in no metric of subscriptions.
    pub(crate) fn internal(
        context: &'a BrokerContext,
        shard: &'a ShardHandle,
        log: &Arc<ShardLog>,
        snapshots: SnapshotCursor,
        next: Offset,
    ) -> Self {
        let mut cursor = Self::at(context, shard, ReadState::new(log, snapshots), next);
        cursor.is_counted = false;
        cursor.is_internal = true;
        cursor
    }

    /// From now on it counts in no metric of subscriptions.
    pub(crate) const fn stop_counting(&mut self) {
        self.is_counted = false;
    }

    /// Without this call, a cursor reads only committed records.
    pub(crate) const fn set_isolation(&mut self, isolation: Isolation) {
        self.isolation = isolation;
    }

    /// See [`Conversion`].
    pub(crate) const fn set_conversion(&mut self, conversion: Conversion) {
        self.state.reader.set_conversion(conversion);
    }

    pub(super) fn into_state(self) -> ReadState {
        self.state
    }

    /// The first offset that has not been returned by a poll.
    pub(crate) const fn next(&self) -> Offset {
        self.next
    }

    pub(crate) const fn snapshots(&self) -> &SnapshotCursor {
        &self.state.snapshots
    }

    /// The subscription's first horizon, as long as the cursor is below it; otherwise 0.
    pub(super) fn first_horizon(&self) -> Offset {
        let first_horizon = self.state.snapshots.first_horizon();
        if self.shard.is_compacted() && self.next < first_horizon {
            first_horizon
        } else {
            Offset::ZERO
        }
    }

    /// See [`Cursor::skip_to`](super::cursor::Cursor::skip_to).
    pub(super) fn skip_to(&mut self, offset: Offset) {
        self.next = self.next.max(offset);
    }

    /// The next delivery covers the offsets below this one, and has no records.
    pub(super) const fn leave_out_below(&mut self, offset: Offset) {
        self.left_out_below = offset;
    }

    /// See [`Cursor::take_snapshot_frame`](super::cursor::Cursor::take_snapshot_frame).
    pub(super) fn take_snapshot_frame(&mut self) -> Option<felix_wire::Snapshot> {
        mem::take(&mut self.is_frame_due).then_some(self.snapshot_frame)
    }

    /// See [`Cursor::poll`](super::cursor::Cursor::poll).
    pub(crate) async fn poll(
        &mut self,
        credit: ReadCredit,
        out: &mut Vec<Delivery>,
    ) -> Result<Source, RequestError> {
        // This gap is delivered alone, because the frame for a snapshot of the present incarnation has to follow it.
        if let Some(gap) = self.opening_gap.take() {
            out.push(Delivery::Gap(gap));
            return Ok(Source::Ring);
        }
        if self.next < self.left_out_below {
            out.push(empty_delivery(self.next..self.left_out_below));
            self.next = self.left_out_below;
            return Ok(Source::Ring);
        }
        if self.next < self.cutoff() {
            // Boxed, so that the tasks of other subscriptions stay small.
            return Box::pin(self.poll_below_cutoff(credit, out)).await;
        }
        self.read(credit, out).await
    }

    async fn read(&mut self, credit: ReadCredit, out: &mut Vec<Delivery>) -> Result<Source, RequestError> {
        let planned = self.plan()?;
        let source = if planned.is_none() {
            let (source, is_open) = self.shard.read_as(self.isolation, self.next, credit.ring, out)?;
            self.has_met_transaction = is_open;
            self.hide_below_cutoff(out);
            source
        } else {
            Source::Log
        };
        let read_ahead = self.read_ahead.take();
        if source == Source::Log {
            // Boxed, so that the tasks of subscriptions which never read the disk stay small.
            Box::pin(self.read_planned(planned, read_ahead, credit.log, out)).await?;
        } else if let Some(&Delivery::Gap(gap)) = out.first()
            && gap.reason == GapReason::NotKept
            && self.is_counted
        {
            // The records were deleted.
            self.context.metrics.log.observe_read(&Read::Gap(gap));
        }
        if let Some(restore) = &self.restore {
            restore.apply(self.next, out, || self.shard.jumps());
        }
        self.next = out.last().and_then(Delivery::end).unwrap_or(self.next);
        Ok(source)
    }

    /// `None` if the next delivery comes from the ring or the log, as in any stream.
    fn plan(&mut self) -> Result<Option<Planned>, RequestError> {
        if !self.shard.is_compacted() {
            return Ok(None);
        }
        let Some(log) = self.shard.disk_log() else {
            return Ok(None);
        };
        // The start is looked up first, so that the snapshot covers all that lies below it.
        let log_start = log.first_offset();
        let Some(snapshot) = self.shard.snapshot()? else {
            return Ok(None);
        };
        self.shard.check_served()?;
        let plan = self.state.snapshots.plan(&snapshot, self.next, log_start);
        Ok((plan != Plan::Log).then_some((plan, snapshot)))
    }

    async fn read_planned(
        &mut self,
        mut planned: Option<Planned>,
        mut read_ahead: Option<ReadAhead<'a>>,
        credit: u64,
        out: &mut Vec<Delivery>,
    ) -> Result<(), RequestError> {
        loop {
            let read = match &planned {
                Some((Plan::Deliver(_), _)) => Some(Read::Batches(Vec::new())),
                Some((Plan::Part(at), _)) => self.read_log(*at, read_ahead.take(), credit).await?,
                None | Some((Plan::Log | Plan::History(_), _)) => {
                    self.read_log(self.next, read_ahead.take(), credit).await?
                }
            };
            let Some(mut read) = read else { return Ok(()) };
            if matches!(read, Read::Gap(_)) {
                // Retention may have removed what a newer snapshot replaces.
                let former = mem::replace(&mut planned, self.plan()?);
                if former != planned {
                    continue;
                }
            }
            if let (None, Read::Gap(gap)) = (&planned, &read)
                && self.shard.had_no_records(gap)
            {
                out.extend(gap.to.map(|first| empty_delivery(gap.from..first)));
                return Ok(());
            }
            if self.is_counted && (planned.is_none() || matches!(read, Read::Batches(_))) {
                self.context.metrics.log.observe_read(&read);
            }
            let mut history = Vec::new();
            if let (None | Some((Plan::History(_), _)), Read::Batches(batches)) = (&planned, &mut read) {
                let Some(deliveries) = self.deliveries_of(mem::take(batches)).await? else {
                    continue;
                };
                history = deliveries;
                self.hide_below_cutoff(&mut history);
            }
            let Some((plan, snapshot)) = planned else {
                match read {
                    Read::Batches(_) => out.append(&mut history),
                    Read::Gap(gap) => out.push(Delivery::Gap(gap)),
                }
                return Ok(());
            };
            let is_part = matches!(plan, Plan::Part(_));
            self.deliver_planned(plan, &snapshot, read, history, out);
            if !is_part || !out.is_empty() {
                return Ok(());
            }
            // The part is damaged, and the cursor has fallen back to the full history.
            if self.is_counted {
                self.shard
                    .update_core(|core| core.lower_first_horizons(self.next))?;
            }
            planned = self.plan()?;
        }
    }

    /// What the reader gets of the log's next batches. `None` if retention has removed them meanwhile.
    async fn deliveries_of(&self, batches: Vec<Batch>) -> Result<Option<Vec<Delivery>>, RequestError> {
        let (Isolation::Committed, Some(log)) = (self.isolation, self.shard.disk_log()) else {
            return Ok(Some(self.shard.deliveries_of(self.next, batches).collect()));
        };
        let bytes = bytes_of(&batches);
        let mut committed = self
            .shard
            .try_read_core(|core| core.committed_read(self.next, batches))?;
        while let Some(at) = committed.wanted_page() {
            if let Some(page) = self.shard.cached_page(at) {
                committed.take_page(Some(&page));
                continue;
            }
            // This read must not wait for memory, because the batches hold some.
            let _held = (
                self.context.memory.hold(bytes),
                self.context.disk_reads.hold(bytes),
            );
            let mut reader = Reader::new(Arc::clone(log));
            let read = self
                .context
                .disk_reads
                .run_blocking(move || reader.read(at, 0))
                .await;
            self.shard.check_served()?;
            match self.unless_repairable(read.map_err(unreadable)?) {
                None => return Ok(Some(Vec::new())),
                // A page follows the records that it covers.
                Some(Read::Gap(_)) if at < log.first_offset() => return Ok(None),
                Some(Read::Gap(_)) => committed.take_page(None),
                Some(Read::Batches(pages)) => {
                    committed.take_page(pages.first().inspect(|page| self.shard.cache_page(page)))
                }
            }
        }
        Ok(Some(committed.into_deliveries()))
    }

    /// With [`Plan::History`], `history` stands for the batches of `read`.
    fn deliver_planned(
        &mut self,
        plan: Plan,
        snapshot: &Snapshot,
        read: Read,
        history: Vec<Delivery>,
        out: &mut Vec<Delivery>,
    ) {
        let snapshots = &mut self.state.snapshots;
        match (plan, read) {
            (Plan::Deliver(delivery), _) => out.push(delivery),
            (Plan::History(end), Read::Batches(_)) => cut_history(self.next..end, history, out),
            (Plan::History(end), Read::Gap(gap)) => out.push(Delivery::Gap(Gap {
                to: gap.to.min(Some(end)),
                lost: Lost::Unknown,
                ..gap
            })),
            (Plan::Part(_) | Plan::Log, Read::Batches(batches)) => {
                snapshots.unpack(snapshot, self.next, &batches, out);
            }
            (Plan::Part(_) | Plan::Log, Read::Gap(_)) => snapshots.unpack(snapshot, self.next, &[], out),
        }
        let frame = felix_wire::Snapshot {
            horizon: snapshot.end(),
            first_horizon: snapshots.first_horizon(),
        };
        if self.next < snapshot.horizon() && self.snapshot_frame != frame {
            self.snapshot_frame = frame;
            self.is_frame_due = true;
        }
        if !self.is_counted {
            return;
        }
        for delivery in out.iter() {
            if let Delivery::Gap(gap) = delivery
                && !self.restore.as_ref().is_some_and(|restore| restore.is_jump(gap))
            {
                self.context.metrics.log.observe_snapshot_gap(gap.reason);
            }
        }
    }

    /// `None` if the batch at `from` waits for its repair, or the log has none there yet.
    async fn read_log(
        &mut self,
        from: Offset,
        read_ahead: Option<ReadAhead<'a>>,
        credit: u64,
    ) -> Result<Option<Read>, RequestError> {
        // Damage in one replica is no gap, because it is repaired from the others. The repair wakes the shard's readers.
        let replica = self.shard.disk_log().filter(|log| log.is_replicated());
        if replica.is_some_and(|log| log.awaits_repair_from(from) == Some(from)) {
            return Ok(None);
        }
        let disk_reads = &self.context.disk_reads;
        let reader = &mut self.state.reader;
        let share = (!self.is_internal).then_some(&self.context.readers_share);
        let wait = share.map(|share| share.wait_before_read(self.shard.incarnation, credit, Instant::now()));
        let reading = async {
            if let Some(wait) = wait.filter(|wait| !wait.is_zero()) {
                hold_back(wait, &self.context.metrics.subscribe_held_back_seconds).await;
            }
            if let Some(read_ahead) = read_ahead
                && let Some(read) = read_ahead.finish(reader, from).await
            {
                return Ok(read);
            }
            disk_reads.read(reader, from, credit).await
        };
        let read = tokio::select! {
            biased;
            // The records will still be there for the next process.
            () = self.context.stopping.reached(Phase::Draining) => return Err(RequestError::stopping()),
            read = reading => read,
        };
        self.shard.check_served()?;
        let read = self.unless_repairable(read.map_err(unreadable)?);
        if let Some(Read::Batches(batches)) = &read
            && let Some(share) = share
        {
            let read = LogRead {
                bytes: bytes_of(batches),
                scheduling_delay: disk_reads.scheduling_delay(),
            };
            share.record_read(self.shard.incarnation, read, Instant::now());
        }
        if let Some(Read::Batches(batches)) = &read
            && let Some(last) = batches.last()
            && self
                .shard
                .stable_offset()
                .is_ok_and(|stable| last.next_offset() < stable)
        {
            self.read_ahead = disk_reads.read_ahead(&self.state.reader, batches, credit);
        }
        Ok(read)
    }

    /// `None` if the read has found no batch, or damage that another replica may repair.
    fn unless_repairable(&self, read: Read) -> Option<Read> {
        let replica = self.shard.disk_log().filter(|log| log.is_replicated());
        match (replica, read) {
            (Some(log), Read::Gap(gap)) if gap.reason == GapReason::Damaged && gap.lost != Lost::Unknown => {
                let to = gap.to.min(log.lost_until(gap.from))?;
                Some(Read::Gap(Gap {
                    to: Some(to),
                    lost: Lost::AtMost(gap.from.distance_to(to)),
                    ..gap
                }))
            }
            (_, Read::Batches(batches)) if batches.is_empty() => None,
            (_, read) => Some(read),
        }
    }
}

pub(super) fn unreadable(error: io::Error) -> RequestError {
    tracing::error!(%error, "a log cannot be read for a subscription");
    let code = if is_resource_exhausted(&error) {
        ErrorCode::Overloaded
    } else {
        ErrorCode::LogFailed
    };
    RequestError::new(code, format!("the broker cannot read the log: {error}"))
}
