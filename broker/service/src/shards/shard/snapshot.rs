//! The snapshot of a compacted shard: how readers find it, how a round appends it, and the credit of publishers meanwhile.

use std::sync::Arc;

use felix_core::{Backlog, PublishCredit, Snapshot};
use felix_wire::{IncomingBatch, Nanos, Offset, Subscribe};

use super::{
    Ended, ShardHandle,
    control_state::{ControlStateError, append_control, was_appended},
};
use crate::shards::slot::{Credit, CreditSignals};

impl ShardHandle {
    pub(crate) fn is_compacted(&self) -> bool {
        self.slot.is_compacted
    }

    /// See [`felix_core::Shard::snapshot`].
    pub(crate) fn snapshot(&self) -> Result<Option<Arc<Snapshot>>, Ended> {
        Ok(self.lock()?.core().snapshot().cloned())
    }

    /// The same, once all control batches are synced. An earlier round may have been given up after its last batch.
    pub(crate) async fn last_snapshot(&self) -> Result<Arc<Snapshot>, ControlStateError> {
        self.control_synced().await?;
        Ok(self.snapshot()?.unwrap_or_default())
    }

    /// Fails if a reader has been in a later snapshot than this leader has, because this leader was replaced. It would lead the
    /// reader past the gap for deletions that have expired since.
    pub(crate) async fn check_snapshot(&self, horizon: Offset) -> Result<(), Ended> {
        // No deletion matters below this horizon. A subscriber sends it only to ask for the snapshot.
        let is_behind =
            horizon > Subscribe::ANY_HORIZON && self.snapshot()?.is_none_or(|own| own.end() < horizon);
        if is_behind && Box::pin(self.turns_out_replaced()).await {
            return Err(Ended::Term);
        }
        Ok(())
    }

    /// Whether a part of the snapshot is known to be damaged, and no other replica can repair it. The next round takes its records
    /// from the full history, so it must not wait until retention has removed that.
    pub(crate) fn has_damaged_snapshot(&self) -> bool {
        let (Some(log), Ok(Some(snapshot))) = (self.disk_log(), self.snapshot()) else {
            return false;
        };
        !log.is_replicated()
            && log
                .status()
                .damaged
                .iter()
                .any(|offsets| snapshot.has_part_at(offsets))
    }

    /// Whether the shard refuses records because the volumes of its followers are full.
    pub(crate) fn followers_lack_space(&self) -> bool {
        self.lock()
            .is_ok_and(|locked| locked.backend().followers_lack_space())
    }

    /// Appends a batch of a snapshot once the log is synced up to `synced`, and returns its offset.
    pub(crate) async fn append_to_snapshot(
        &self,
        batch: &IncomingBatch,
        synced: Offset,
        now: Nanos,
    ) -> Result<Offset, ControlStateError> {
        let mut at = Offset::ZERO;
        let append = || {
            self.check_log()?;
            if self.tail()? < synced {
                return Ok(false);
            }
            let batch = batch.clone();
            was_appended(self.lock()?.update(|backend| {
                at = backend.core().end();
                append_control(backend, batch, now)
            }))
        };
        self.until(append).await?;
        Ok(at)
    }

    /// Limits publishers by this backlog. Without one they have no limit.
    pub(crate) fn follow_backlog(&self, backlog: Option<&Backlog>, signals: &Arc<CreditSignals>) {
        self.change_credit(|credit| match backlog {
            Some(backlog) => credit
                .get_or_insert_with(|| Credit::new(signals))
                .left
                .follow(backlog),
            None => *credit = None,
        });
    }

    /// See [`PublishCredit::is_low`].
    pub(crate) fn has_low_credit(&self) -> bool {
        self.lock()
            .is_ok_and(|locked| locked.credit_is(PublishCredit::is_low))
    }

    /// See [`PublishCredit::grant`].
    pub(crate) fn grant_credit(&self, progress: u64, shards: usize) {
        self.change_credit(|credit| {
            if let Some(credit) = credit {
                credit.left.grant(progress, shards);
            }
        });
    }

    fn change_credit(&self, change: impl FnOnce(&mut Option<Credit>)) {
        let Ok(mut locked) = self.lock() else { return };
        let was_used_up = locked.credit_is(PublishCredit::is_used_up);
        change(locked.credit());
        drop(locked);
        if was_used_up {
            self.publishers().notify_waiters();
        }
    }
}
