//! Counts a group's memory, and decides which batches it keeps and which it frees.

use alloc::vec::Vec;
use core::ops::Range;

use felix_wire::{Offset, SlowPolicy};

use super::Queue;
use crate::groups::{
    GROUP_ENTRY_BYTES, MAX_UNACKNOWLEDGED, RANGE_BYTES,
    context::Context,
    ledger::{ALL_OFFSETS, Run},
};

/// Beyond this number of ranges in the schedule, neighbours are joined.
pub(crate) const MAX_RANGES: usize = 1024;

impl Queue {
    /// Bytes of memory, without those of kept batches. Each unacknowledged record counts as a run, because a settlement may make it
    /// one and cannot be refused.
    pub(crate) fn bytes(&self) -> u64 {
        let records = self.runs().active_records().min(MAX_UNACKNOWLEDGED);
        let runs = records.max(self.runs().active_runs() as u64);
        let entries = (1 + self.members.len() as u64) * GROUP_ENTRY_BYTES;
        entries
            + runs * RANGE_BYTES
            + self.postponed_bytes()
            + self.last_errors.bytes()
            + self.backlog.bytes()
    }

    /// The part of [`Self::bytes`] for the postponed and scheduled records.
    pub(crate) fn postponed_bytes(&self) -> u64 {
        self.runs().postponed_records() * RANGE_BYTES + self.ledger.schedule().bytes()
    }

    /// A memory stream's ring may evict these records before a member has credit for them, and no cursor keeps them.
    pub(crate) fn keep_from_ring(&mut self, mut offsets: Vec<Offset>, context: &mut Context<'_>) {
        if self.header.has_log() {
            return;
        }
        // In this order, each batch is kept and counted once.
        offsets.sort_unstable();
        for offset in offsets {
            self.fetch(offset, context);
        }
    }

    /// Drops the batches that overlap `range` and have only acknowledged records, or scheduled ones that the log has.
    pub(crate) fn drop_acknowledged_batches(&mut self, range: Range<Offset>) {
        self.records.prune(range, |part| self.ledger.is_done(part));
    }

    /// Drops the cursor and the batches after the last member has gone. The redriven records of a memory stream stay, because their
    /// dead letters are marked as done.
    pub(crate) fn release_without_members(&mut self, context: &mut Context<'_>) {
        let (runs, has_log) = (self.ledger.runs(), self.header.has_log());
        self.records.prune(ALL_OFFSETS, |range| {
            has_log || !runs.within(range).any(|(_, run)| run.is_redriven)
        });
        self.records.detach_cursor(context);
    }

    pub(crate) fn shrink_schedule(&mut self, limit: usize) {
        let may_span = |offsets| self.header.has_log() || self.records.covers(offsets);
        self.ledger
            .shrink_schedule(limit, self.timer.wall_millis(), may_span);
    }

    /// Joins the ranges that were cut or due when the limit was reached. Drops the batches that the log has, if they were only read for
    /// their headers or have only records for much later.
    pub(crate) fn tidy(&mut self) {
        self.shrink_schedule(MAX_RANGES);
        self.backlog.forget_below(self.ledger.next());
        if !self.header.has_log() {
            return;
        }
        self.drop_acknowledged_batches(ALL_OFFSETS);
        let (runs, next) = (self.ledger.runs(), self.ledger.next());
        if runs.postponed_records() > 0 {
            let is_needed = |(_, run): (_, Run)| run.is_needed_soon(self.timer.wall());
            self.records.release(u64::MAX, |range| {
                range.end > next || runs.within(range).any(is_needed)
            });
        }
    }

    /// Drops kept batches until `bytes` are freed, and returns how many were. The batch with the offset `fetched` stays.
    pub(crate) fn release_memory(&mut self, bytes: u64, fetched: Option<Offset>) -> u64 {
        let outboxes = self
            .members
            .connections()
            .flat_map(|connection| connection.outbox().jobs());
        let mut unsent = Vec::from_iter(outboxes.map(|jobs| jobs.range.start).chain(fetched));
        unsent.sort_unstable();
        let is_unsent = |range: &Range<Offset>| {
            let first = unsent.get(unsent.partition_point(|offset| *offset < range.start));
            first.is_some_and(|offset| range.contains(offset))
        };
        let policy = self.header.policy();
        let (runs, next) = (self.ledger.runs(), self.ledger.next());
        self.records.release(bytes, |range| {
            let has_not_failed = |(_, run): (_, Run)| run.is_held() || run.failures == 0;
            // The rest of a batch that has left the window exists nowhere else. Under `block`, only failed records may be lost.
            is_unsent(&range)
                || (policy.is_some() && range.end > next)
                || (policy == Some(SlowPolicy::Block) && runs.within(range).any(has_not_failed))
        })
    }
}
