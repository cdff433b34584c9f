//! A member's poll: takes what was dispatched to it, and decides which other frames are due.

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};

use felix_wire::Offset;

use super::{Session, dispatch, isolated::Fetch};
use crate::cursor::Delivery;
use crate::groups::{
    GroupRefusal,
    context::Context,
    output::{Dispatched, Frames, MemberOutput, MemberProgress},
};

impl Session<'_> {
    /// See [`GroupAccess::poll`](crate::GroupAccess::poll).
    pub(crate) fn poll(
        &mut self,
        progress: MemberProgress,
        context: &mut Context<'_>,
    ) -> Result<MemberOutput, GroupRefusal> {
        self.begin_poll(progress)?;
        let mut output = MemberOutput::default();
        output.frames.now = self.queue.timer.now();
        if let Some(fetch) = self.connection()?.open_fetch() {
            match self.fetch_isolated(fetch.more, context) {
                Fetch::Done(fetched) => output.frames.fetched = Some(fetched),
                Fetch::Read(from) => output.read_from = Some(from),
            }
        }
        dispatch(self.queue, self.kind, context);
        output.is_at_postponed_limit = self.queue.limits.is_at_postponed_limit();
        output.awaited = context
            .transactions
            .awaited()
            .filter(|awaited| awaited.begin <= self.queue.ledger.next());
        let has_refund = self.take_outbox(&mut output.frames);
        // A refund is credit that dispatch has not seen.
        output.poll_at = if has_refund {
            Duration::ZERO
        } else {
            self.queue.timer.ends_at()
        };
        output.frames.assignment = self.kind.take_assignment(self.queue, self.consumer.member);
        self.add_status(&mut output, context)?;
        output.read_from = if output.is_empty() {
            output
                .read_from
                .or_else(|| self.queue.records.begin_read(self.consumer.id))
        } else {
            None
        };
        Ok(output)
    }

    /// The frames of the last poll are written, or its read has ended.
    pub(super) fn begin_poll(&mut self, progress: MemberProgress) -> Result<(), GroupRefusal> {
        let now = self.queue.timer.now();
        let connection = self.connection()?;
        connection.begin_poll(progress.sent_bytes, now);
        let is_first = !connection.status().was_sent();
        if let Some(gap) = connection.gaps_mut().take_in_write() {
            self.kind.acknowledge(self.queue, gap);
        }
        if is_first {
            self.heartbeat()?;
        }
        self.queue.records.end_read(self.consumer.id);
        self.queue.limits.set_pressure(progress);
        Ok(())
    }

    /// Returns whether the member has got credit back, for requests that were abandoned since they were dispatched.
    pub(super) fn take_outbox(&mut self, frames: &mut Frames) -> bool {
        let is_abandoned =
            |jobs: &Dispatched| jobs.expires_at.is_some() && self.kind.expiry_of(jobs.range.start).is_none();
        let has_refund = self
            .queue
            .members
            .take_outbox(self.consumer.member, frames, is_abandoned);
        if let Some(gap) = frames.gap {
            self.queue.records.count_gap(gap);
        }
        has_refund
    }

    fn add_status(&mut self, output: &mut MemberOutput, context: &Context<'_>) -> Result<(), GroupRefusal> {
        let stable = context.stable_offset();
        let of_group = self.kind.status(self.queue, stable);
        let ledger = &self.queue.ledger;
        let is_stored = ledger.storage().is_stored(context.tail());
        let is_done = ledger.next() >= stable && ledger.runs().records() == ledger.runs().later_records();
        let member = self.queue.member(self.consumer)?;
        output.has_left = member.add_status(&mut output.frames, of_group, is_stored);
        if let Some(connection) = member.connection_mut() {
            output.is_drained = is_done && connection.status().has_confirmed_all();
            output.poll_at = connection.plan_poll(output.poll_at, of_group);
        }
        Ok(())
    }

    /// Takes what the member's task has read from the log.
    pub(crate) fn supply(
        &mut self,
        deliveries: Vec<Delivery>,
        context: &Context<'_>,
    ) -> Result<(), GroupRefusal> {
        self.connection()?;
        let queue = &mut *self.queue;
        queue.drop_read_ahead(context);
        let is_needed = |range: Range<Offset>| {
            range.end > queue.ledger.next()
                || self.kind.is_searched_soon(queue, range.clone())
                || queue
                    .runs()
                    .within(range)
                    .any(|(_, run)| run.is_needed_soon(queue.timer.wall()))
        };
        for delivery in queue.records.select(deliveries, is_needed) {
            queue.records.keep(delivery);
        }
        self.kind.after_read();
        Ok(())
    }
}
