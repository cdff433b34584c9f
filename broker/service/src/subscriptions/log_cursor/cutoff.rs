//! The steps in which a cursor differs that has begun within a transaction. It does the reads of a [`CutoffFilter`].

use std::ops::Range;

use felix_core::{CutoffFilter, Delivery, Isolation, ReaderStart, SnapshotCursor, Source};
use felix_wire::{Offset, Subscribe};

use super::LogCursor;
use crate::{base::request_error::RequestError, subscriptions::cursor::ReadCredit};

/// A scan reads this much, and then lets other tasks run.
const SCAN_CREDIT: ReadCredit = ReadCredit {
    ring: 256 << 10,
    log: 256 << 10,
};

impl LogCursor<'_> {
    /// Finds the cutoff of a new subscription, or takes that of one which resumes.
    pub(super) fn adopt_cutoff(&mut self, request: &Subscribe) -> Result<(), RequestError> {
        if request.cutoff == Offset::ZERO || request.last_below_cutoff > 0 || self.opening_gap.is_some() {
            return Ok(());
        }
        if request.cutoff == Subscribe::NEW_CUTOFF {
            let ReaderStart { from, cutoff } = self
                .shard
                .try_read_core(|core| core.reader_start(request.start, self.next))?;
            self.next = from;
            self.set_cutoff(from..cutoff);
        } else if request.cutoff <= self.shard.tail()? {
            self.set_cutoff(self.next..request.cutoff);
        }
        Ok(())
    }

    /// `offsets` end at the cutoff. A scan that covers them is kept.
    pub(crate) fn set_cutoff(&mut self, offsets: Range<Offset>) {
        let known = self.state.cutoff.as_deref().map(CutoffFilter::offsets);
        if !known.is_some_and(|known| known.end == offsets.end && known.contains(&offsets.start)) {
            self.state.cutoff = CutoffFilter::new(offsets).map(Box::new);
        }
    }

    /// 0 if it has none.
    pub(crate) fn cutoff(&self) -> Offset {
        self.state
            .cutoff
            .as_ref()
            .map_or(Offset::ZERO, |filter| filter.offsets().end)
    }

    /// Like [`Self::poll`], for a cursor that has not reached its cutoff.
    pub(super) async fn poll_below_cutoff(
        &mut self,
        credit: ReadCredit,
        out: &mut Vec<Delivery>,
    ) -> Result<Source, RequestError> {
        // Many readers leave or move before the transaction ends, so the scan waits for that.
        if self.next >= self.shard.stable_offset()? {
            self.shard.check_served()?;
            self.has_met_transaction = true;
            return Ok(Source::Ring);
        }
        if !self.scan().await? {
            return Ok(Source::Log);
        }
        self.read(credit, out).await
    }

    /// Returns false if the log waits for its repair.
    async fn scan(&mut self) -> Result<bool, RequestError> {
        let (Some(filter), Some(log)) = (&mut self.state.cutoff, self.shard.disk_log()) else {
            return Ok(true);
        };
        let Some(from) = filter.wanted() else {
            return Ok(true);
        };
        let mut scanner = Self::internal(self.context, self.shard, log, SnapshotCursor::default(), from);
        scanner.set_isolation(Isolation::Uncommitted);
        while filter.wanted().is_some() {
            let mut deliveries = Vec::new();
            let _source = scanner.read(SCAN_CREDIT, &mut deliveries).await?;
            if deliveries.is_empty() {
                return Ok(false);
            }
            filter.scan(&deliveries);
            drop(deliveries);
            tokio::task::yield_now().await;
        }
        Ok(true)
    }

    /// This is only for batches of the full history. A snapshot does not tell the transactions of its records, so the reader gets all.
    pub(super) fn hide_below_cutoff(&self, deliveries: &mut [Delivery]) {
        if let Some(filter) = &self.state.cutoff {
            filter.hide(deliveries);
        }
    }
}
