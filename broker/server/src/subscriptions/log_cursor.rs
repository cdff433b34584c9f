//! The cursor of a durable or quorum stream. It reads the ring while that has its next batch, and the log otherwise.

use std::{io, sync::Arc};

use felix_core::{Delivery, LogStart, Source};
use felix_log::{Read, Reader, ShardLog, is_resource_exhausted};
use felix_wire::{ErrorCode, Gap, GapReason, Lost, Offset, Subscribe};

use crate::{
    base::{request_error::RequestError, shutdown::Phase},
    shards::{disk_reads::ReadAhead, shard::ShardHandle},
    subscriptions::{context::SubscriptionContext, cursor::ReadCredit},
};

pub(super) struct LogCursor<'a> {
    context: &'a SubscriptionContext,
    shard: &'a ShardHandle,
    reader: Reader,
    next: Offset,
    read_ahead: Option<ReadAhead<'a>>,
    /// A gap for a former incarnation of the stream that has not been delivered yet.
    opening_gap: Option<Gap>,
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
        let reader = Reader::new(Arc::clone(log));
        let (next, opening_gap) = match shard.start_in_log(request.start, request.incarnation)?? {
            LogStart::At(offset) => (offset, None),
            LogStart::AfterFormerIncarnation(gap) => (Offset::ZERO, Some(gap)),
            LogStart::Time(time) => {
                let mut reader = reader.clone();
                let found = context.disk_reads.search(move || reader.find_time(time)).await;
                // A replica's log may have more than Raft has committed.
                (found.map_err(unreadable)?.min(shard.tail()), None)
            }
        };
        // The start is valid only if this broker still serves the shard.
        shard.check_served()?;
        Ok(Self {
            opening_gap,
            ..Self::at(context, shard, reader, next)
        })
    }

    /// A cursor at an offset that is not beyond the tail.
    pub(super) const fn at(
        context: &'a SubscriptionContext,
        shard: &'a ShardHandle,
        reader: Reader,
        next: Offset,
    ) -> Self {
        Self {
            context,
            shard,
            reader,
            next,
            read_ahead: None,
            opening_gap: None,
        }
    }

    pub(super) fn into_reader(self) -> Reader {
        self.reader
    }

    /// The first offset that has not been returned by a poll.
    pub(super) const fn next(&self) -> Offset {
        self.next
    }

    /// See [`Cursor::skip_to`](super::cursor::Cursor::skip_to).
    pub(super) fn skip_to(&mut self, offset: Offset) {
        self.next = self.next.max(offset);
    }

    /// See [`Cursor::poll`](super::cursor::Cursor::poll).
    pub(super) async fn poll(
        &mut self,
        credit: ReadCredit,
        out: &mut Vec<Delivery>,
    ) -> Result<Source, RequestError> {
        out.extend(self.opening_gap.take().map(Delivery::Gap));
        let source = self.shard.read(self.next, credit.ring, out)?;
        let read_ahead = self.read_ahead.take();
        if source == Source::Log {
            // Boxed, so that the tasks of subscriptions which never read the disk stay small.
            Box::pin(self.read_log(read_ahead, credit.log, out)).await?;
        }
        self.next = out.last().and_then(Delivery::end).unwrap_or(self.next);
        Ok(source)
    }

    async fn read_log(
        &mut self,
        read_ahead: Option<ReadAhead<'a>>,
        credit: u64,
        out: &mut Vec<Delivery>,
    ) -> Result<(), RequestError> {
        // Damage in one replica is no gap, because it is repaired from the others. The repair wakes the shard's readers.
        let replica = self.shard.disk_log().filter(|log| log.is_replicated());
        if replica.is_some_and(|log| log.awaits_repair_from(self.next) == Some(self.next)) {
            return Ok(());
        }
        let disk_reads = &self.context.disk_reads;
        let reading = async {
            if let Some(read_ahead) = read_ahead
                && let Some(read) = read_ahead.finish(&mut self.reader, self.next).await
            {
                return Ok(read);
            }
            disk_reads.read(&mut self.reader, self.next, credit).await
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
                return Ok(());
            };
            (gap.to, gap.lost) = (Some(to), Lost::AtMost(gap.from.distance_to(to)));
        }
        self.context.metrics.log.observe_read(&read);
        match read {
            Read::Batches(batches) => {
                if batches
                    .last()
                    .is_some_and(|last| last.next_offset() < self.shard.tail())
                {
                    self.read_ahead = disk_reads.read_ahead(&self.reader, &batches, credit);
                }
                out.extend(self.shard.deliveries_of(self.next, batches));
            }
            Read::Gap(gap) => out.push(Delivery::Gap(gap)),
        }
        Ok(())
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
