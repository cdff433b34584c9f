//! The cursor of a durable or quorum stream. It reads the ring while that has its next batch, and the log otherwise. In a compacted
//! stream, the parts of a snapshot stand for the older part of the log.

use std::{io, mem, sync::Arc};

use felix_core::{Delivery, LogStart, Plan, Snapshot, SnapshotCursor, Source, empty_delivery};
use felix_log::{Conversion, Read, ShardLog, is_resource_exhausted};
use felix_wire::{Batch, ErrorCode, Gap, GapReason, Lost, Offset, Start, Subscribe};

use crate::{
    base::{request_error::RequestError, shutdown::Phase},
    shards::{
        disk_reads::{ReadAhead, ReadState},
        shard::ShardHandle,
    },
    subscriptions::{context::SubscriptionContext, cursor::ReadCredit},
};

/// A plan, and the snapshot that it refers to.
type Planned = (Plan, Arc<Snapshot>);

pub(crate) struct LogCursor<'a> {
    context: &'a SubscriptionContext,
    shard: &'a ShardHandle,
    state: ReadState,
    next: Offset,
    read_ahead: Option<ReadAhead<'a>>,
    /// A gap for a former incarnation of the stream that has not been delivered yet.
    opening_gap: Option<Gap>,
    /// The horizon of the last snapshot that it has read, and whether the subscriber has yet to be told of it.
    horizon: Offset,
    is_horizon_due: bool,
    is_counted: bool,
}

impl<'a> LogCursor<'a> {
    pub(super) async fn begin(
        context: &'a SubscriptionContext,
        shard: &'a ShardHandle,
        log: &Arc<ShardLog>,
        request: &Subscribe,
    ) -> Result<Self, RequestError> {
        if request.policy.is_some() {
            let message = "a slow subscriber of a durable stream reads from the disk and loses nothing; subscribe without a policy";
            return Err(RequestError::new(ErrorCode::PolicyNotAllowed, message));
        }
        let state = ReadState::new(log, SnapshotCursor::default());
        let (next, opening_gap) = match shard.start_in_log(request.start, request.incarnation)?? {
            LogStart::At(offset) => (offset, None),
            LogStart::AfterFormerIncarnation(gap) => (Offset::ZERO, Some(gap)),
            LogStart::Time(time) => {
                let mut reader = state.reader.clone();
                let found = context.disk_reads.search(move || reader.find_time(time)).await;
                // A replica's log may have more than Raft has committed.
                (found.map_err(unreadable)?.min(shard.tail()), None)
            }
        };
        // The start is valid only if this broker still serves the shard.
        shard.check_served()?;
        Ok(Self {
            opening_gap,
            ..Self::at(context, shard, state, next)
        })
    }

    /// A cursor at an offset that is not beyond the tail.
    pub(crate) const fn at(
        context: &'a SubscriptionContext,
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
            horizon: Offset::ZERO,
            is_horizon_due: false,
            is_counted: true,
        }
    }

    /// Reads snapshots as the subscriber's own request asks for. A named subscription has begun with another one.
    pub(super) fn opened_by(mut self, request: &Subscribe) -> Self {
        self.state.snapshots = if request.start == Start::Earliest || self.opening_gap.is_some() {
            SnapshotCursor::LATE_JOINER
        } else {
            SnapshotCursor::resume(request.first_horizon)
        };
        self
    }

    /// A cursor with which the broker reads for itself. It counts in no metric of subscriptions.
    pub(crate) fn internal(
        context: &'a SubscriptionContext,
        shard: &'a ShardHandle,
        log: &Arc<ShardLog>,
        snapshots: SnapshotCursor,
        next: Offset,
    ) -> Self {
        let mut cursor = Self::at(context, shard, ReadState::new(log, snapshots), next);
        cursor.is_counted = false;
        cursor
    }

    /// From now on it counts in no metric of subscriptions.
    pub(crate) const fn stop_counting(&mut self) {
        self.is_counted = false;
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

    /// See [`Cursor::skip_to`](super::cursor::Cursor::skip_to).
    pub(super) fn skip_to(&mut self, offset: Offset) {
        self.next = self.next.max(offset);
    }

    /// See [`Cursor::take_snapshot_frame`](super::cursor::Cursor::take_snapshot_frame).
    pub(super) fn take_snapshot_frame(&mut self) -> Option<felix_wire::Snapshot> {
        mem::take(&mut self.is_horizon_due).then(|| felix_wire::Snapshot {
            horizon: self.horizon,
            first_horizon: self.state.snapshots.first_horizon(),
        })
    }

    /// See [`Cursor::poll`](super::cursor::Cursor::poll).
    pub(crate) async fn poll(
        &mut self,
        credit: ReadCredit,
        out: &mut Vec<Delivery>,
    ) -> Result<Source, RequestError> {
        // It comes alone, because the frame for a snapshot of the present incarnation has to follow it.
        if let Some(gap) = self.opening_gap.take() {
            out.push(Delivery::Gap(gap));
            return Ok(Source::Ring);
        }
        let planned = self.plan()?;
        let source = if planned.is_none() {
            self.shard.read(self.next, credit.ring, out)?
        } else {
            Source::Log
        };
        let read_ahead = self.read_ahead.take();
        if source == Source::Log {
            // Boxed, so that the tasks of subscriptions which never read the disk stay small.
            Box::pin(self.read_planned(planned, read_ahead, credit.log, out)).await?;
        }
        self.next = out.last().and_then(Delivery::end).unwrap_or(self.next);
        Ok(source)
    }

    /// `None` if the next delivery comes from the ring or the log, as in any stream.
    fn plan(&mut self) -> Result<Option<Planned>, RequestError> {
        let Some(log) = self.shard.disk_log().filter(|_| self.shard.is_compacted()) else {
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
        let read = loop {
            let from = match &planned {
                None | Some((Plan::Log, _)) => self.next,
                Some((Plan::Part(at), _)) => *at,
                Some((Plan::Deliver(_), _)) => break Read::Batches(Vec::new()),
            };
            let Some(read) = self.read_log(from, read_ahead.take(), credit).await? else {
                return Ok(());
            };
            if matches!(read, Read::Batches(_)) {
                break read;
            }
            // Retention may have removed what a newer snapshot replaces.
            let former = mem::replace(&mut planned, self.plan()?);
            if former == planned {
                break read;
            }
        };
        if let (None, Read::Gap(gap)) = (&planned, &read)
            && self.shard.had_no_records(gap)
        {
            out.extend(gap.to.map(|first| empty_delivery(gap.from..first)));
            return Ok(());
        }
        if self.is_counted && (planned.is_none() || matches!(read, Read::Batches(_))) {
            self.context.metrics.log.observe_read(&read);
        }
        match (planned, read) {
            (None, Read::Batches(batches)) => out.extend(self.shard.deliveries_of(self.next, batches)),
            (None, Read::Gap(gap)) => out.push(Delivery::Gap(gap)),
            (Some(planned), Read::Batches(batches)) => self.deliver_planned(planned, &batches, out),
            (Some(planned), Read::Gap(_)) => self.deliver_planned(planned, &[], out),
        }
        Ok(())
    }

    fn deliver_planned(&mut self, (plan, snapshot): Planned, batches: &[Batch], out: &mut Vec<Delivery>) {
        match plan {
            Plan::Deliver(delivery) => out.push(delivery),
            Plan::Part(_) | Plan::Log => self.state.snapshots.unpack(&snapshot, self.next, batches, out),
        }
        if self.next < snapshot.horizon() && self.horizon != snapshot.horizon() {
            (self.horizon, self.is_horizon_due) = (snapshot.horizon(), true);
        }
        for delivery in out.iter().filter(|_| self.is_counted) {
            if let Delivery::Gap(gap) = delivery {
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
        let (disk_reads, reader) = (&self.context.disk_reads, &mut self.state.reader);
        let reading = async {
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
        let mut read = read.map_err(unreadable)?;
        if let (Some(log), Read::Gap(gap)) = (replica, &mut read)
            && gap.reason == GapReason::Damaged
            && gap.lost != Lost::Unknown
        {
            let Some(to) = gap.to.min(log.lost_until(gap.from)) else {
                return Ok(None);
            };
            (gap.to, gap.lost) = (Some(to), Lost::AtMost(gap.from.distance_to(to)));
        }
        if let Read::Batches(batches) = &read {
            let Some(last) = batches.last() else {
                return Ok(None);
            };
            if last.next_offset() < self.shard.tail() {
                self.read_ahead = disk_reads.read_ahead(&self.state.reader, batches, credit);
            }
        }
        Ok(Some(read))
    }
}

fn unreadable(error: io::Error) -> RequestError {
    tracing::error!(%error, "a log cannot be read for a subscription");
    let code = if is_resource_exhausted(&error) {
        ErrorCode::Overloaded
    } else {
        ErrorCode::LogFailed
    };
    RequestError::new(code, format!("the broker cannot read the log: {error}"))
}
