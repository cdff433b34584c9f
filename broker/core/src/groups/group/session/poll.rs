//! A member's poll: takes what was dispatched to it, and decides which other frames are due.

use alloc::vec::Vec;
use core::{mem, ops::Range, time::Duration};

use felix_wire::{Assignment, FetchIsolated, Generation, Offset};

use crate::cursor::Delivery;
use crate::groups::{
    GroupRefusal,
    group::session::losses::Fetch,
    group::{Context, Group},
    members::member::Consumer,
    members::unconfirmed_gap::FormerIncarnationGap,
    output::{Dispatched, MemberOutput, MemberProgress},
};

impl Group {
    /// See [`GroupAccess::poll`](crate::GroupAccess::poll).
    pub(crate) fn poll(
        &mut self,
        consumer: &Consumer,
        progress: MemberProgress,
        context: &mut Context<'_>,
    ) -> Result<MemberOutput, GroupRefusal> {
        self.begin_poll(consumer, progress)?;
        let mut output = MemberOutput {
            now: self.now(),
            ..MemberOutput::default()
        };
        let connection = self.connection(consumer)?;
        if connection.fetches > 0 {
            let more = connection.last_fetch.more;
            match self.fetch_isolated(consumer.member, more, context) {
                Fetch::Done(fetched) => output.fetched = Some(fetched),
                Fetch::Read(from) => output.read_from = Some(from),
            }
        }
        self.dispatch(context);
        output.is_at_postponed_limit = self.at_limit.is_some();
        output.awaited = context
            .transactions
            .awaited()
            .filter(|awaited| awaited.begin <= self.next);
        self.take_outbox(consumer, &mut output)?;
        self.add_status(consumer, &mut output, context);
        output.read_from = if output.is_empty() {
            output.read_from.or_else(|| self.records.begin_read(consumer.id))
        } else {
            None
        };
        Ok(output)
    }

    /// The frames of the last poll are written, or its read has ended.
    pub(crate) fn begin_poll(
        &mut self,
        consumer: &Consumer,
        progress: MemberProgress,
    ) -> Result<(), GroupRefusal> {
        let now = self.now();
        let connection = self.connection(consumer)?;
        connection.forget_ended_postponements(now);
        // The task is awake.
        connection.polls_at = Duration::ZERO;
        let unsent = connection.outbox.jobs.iter();
        let unsent = unsent.map(|jobs| jobs.records() * Dispatched::record_bytes(&jobs.batch));
        connection.used.bytes = progress.sent_bytes + unsent.sum::<u64>();
        let is_first = connection.told_at.is_none();
        if let Some(gap) = connection.gap_in_write.take() {
            self.acknowledge(gap);
        }
        if is_first {
            self.renew_session(consumer.member);
        }
        self.records.end_read(consumer.id);
        self.control_pressure = progress.control_pressure;
        self.postponed_pressure = progress.postponed_pressure;
        Ok(())
    }

    pub(crate) fn take_outbox(
        &mut self,
        consumer: &Consumer,
        output: &mut MemberOutput,
    ) -> Result<(), GroupRefusal> {
        let mut outbox = mem::take(&mut self.connection(consumer)?.outbox);
        // Requests may have been abandoned since they were dispatched.
        let is_abandoned = |jobs: &mut Dispatched| {
            jobs.expires_at.is_some() && self.requests.expiry_of(jobs.range.start).is_none()
        };
        let refund: u64 = outbox
            .jobs
            .extract_if(.., is_abandoned)
            .map(|jobs| jobs.records())
            .sum();
        let is_leaving = self
            .members
            .get(&consumer.member)
            .is_some_and(|member| member.is_leaving);
        let former_gap = (!is_leaving && self.former_gap == Some(FormerIncarnationGap::Due)).then(|| {
            self.former_gap = Some(FormerIncarnationGap::SentTo(consumer.id));
            FormerIncarnationGap::GAP
        });
        let takes_gap = !is_leaving && self.connection(consumer)?.claims.is_none() && former_gap.is_none();
        let orphaned_gap = takes_gap.then(|| self.orphaned_gap.take()).flatten();
        if let Some(gap) = outbox.gap {
            self.missed.add(gap);
        }
        let connection = self.connection(consumer)?;
        for gap in [orphaned_gap, outbox.gap].into_iter().flatten() {
            connection.unconfirmed_gap.add(gap);
        }
        connection.used.records -= refund;
        connection.fetches -= u64::from(output.fetched.is_some());
        connection.gap_in_write = outbox.gap.and_then(|gap| Some(gap.from..gap.to?));
        output.gaps = [former_gap.or(orphaned_gap), outbox.gap];
        connection.gaps_sent += output.gaps.iter().flatten().count() as u64;
        output.jobs = outbox.jobs;
        output.notices = outbox.notices;
        // The refund is credit that dispatch has not seen.
        output.poll_at = if refund > 0 { Duration::ZERO } else { self.timer };
        Ok(())
    }

    fn add_status(&mut self, consumer: &Consumer, output: &mut MemberOutput, context: &Context<'_>) {
        let stable = context.stable_offset();
        let of_group = self.status(stable);
        let is_stored = self.is_stored(context.tail());
        let is_done = self.next >= stable && self.runs.records() == self.runs.later_records();
        let awaits_claims = self.shards_to_assign > 0 && self.awaits_claims();
        let Some(member) = self.members.get_mut(&consumer.member) else {
            return;
        };
        let Some(connection) = &mut member.connection else {
            return;
        };
        if !awaits_claims && !member.is_leaving && mem::take(&mut connection.is_assignment_due) {
            output.assignment = Some(Assignment {
                generation: Generation(self.assignment_generation),
                shards: member.shards.clone(),
            });
        }
        if is_stored {
            connection.stored = connection.settles + u64::from(member.is_leaving);
        }
        if !output.jobs.is_empty() || output.fetched.is_some() {
            connection.told.backlog = of_group.backlog;
        }
        if output.fetched.as_ref().is_some_and(Vec::is_empty) {
            connection.told.isolated = 0;
        }
        output.backlog = of_group.backlog;
        output.has_left = member.is_leaving && connection.stored > connection.settles;
        if output.has_left || connection.status_due_at(of_group) <= output.now {
            connection.told = connection.status(of_group);
            connection.told_at = Some(output.now);
            output.status = Some(connection.told);
        }
        output.is_drained = is_done && connection.told.stored == connection.settles;
        output.poll_at = output.poll_at.min(connection.status_due_at(of_group));
        connection.polls_at = output.poll_at;
    }

    /// Finishes the handling of a member's frame: dispatches, and wakes the member's task if it has to poll earlier than it planned.
    pub(crate) fn after_frame(&mut self, consumer: &Consumer, context: &mut Context<'_>) {
        self.dispatch(context);
        let status = self.status(context.stable_offset());
        let is_stored = self.is_stored(context.tail());
        if let Some(member) = self.members.get_mut(&consumer.member)
            && let Some(connection) = &mut member.connection
        {
            if is_stored {
                connection.stored = connection.stored.max(connection.settles);
            }
            let due_at = connection.status_due_at(status).min(self.timer);
            let deadline = if connection.fetches > 0 || !connection.outbox.notices.is_empty() {
                Duration::ZERO
            } else {
                due_at
            };
            member.wake_by(deadline, context);
        }
    }

    /// The member asks for isolated records. Its next poll responds.
    pub(crate) fn request_isolated(
        &mut self,
        consumer: &Consumer,
        fetch: FetchIsolated,
    ) -> Result<(), GroupRefusal> {
        let connection = self.connection(consumer)?;
        connection.fetches += 1;
        connection.last_fetch = fetch;
        Ok(())
    }

    /// Takes what a member's task has read from the log.
    pub(crate) fn supply(
        &mut self,
        consumer: &Consumer,
        deliveries: Vec<Delivery>,
        context: &Context<'_>,
    ) -> Result<(), GroupRefusal> {
        self.connection(consumer)?;
        self.drop_read_ahead(context);
        let is_needed = |range: Range<Offset>| {
            range.end > self.next
                || self.is_searched_soon(range.clone())
                || self
                    .runs
                    .within(range)
                    .any(|(_, run)| run.is_needed_soon(self.wall))
        };
        let needed = self.records.select(deliveries, is_needed);
        needed
            .into_iter()
            .for_each(|delivery| self.records.keep(delivery));
        self.search.has_next_read = !self.search.has_next_read;
        Ok(())
    }
}
