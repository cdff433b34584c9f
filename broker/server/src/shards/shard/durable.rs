//! A shard together with its log on the disk: what it gives the log, and what it hears from it.

use std::sync::Arc;

use felix_core::{AttachError, Delivery, Effect, LogStart, Publish, PublisherId, Shard, Source};
use felix_log::{BatchKind, End, LogListener, Replayed, ReserveError, ShardLog, ShardState, Status};
use felix_wire::{Batch, ErrorCode, Incarnation, IncomingBatch, Nanos, Offset, Start};

use super::{Core, Ended, ShardHandle, State};
use crate::shards::log::Log;

/// Offers a batch to the core once the log has room for it, and gives the log what the core has taken.
pub(super) fn publish(
    log: &Arc<ShardLog>,
    State { core, effects, .. }: &mut State,
    publisher: PublisherId,
    batch: IncomingBatch,
    now: Nanos,
) -> Publish {
    if let Core::OfCopy(member) = core {
        return member.drive(|replica, out| replica.publish(publisher, batch, now, out));
    }
    match log.reserve(batch.len(), BatchKind::Records) {
        Ok(slot) => {
            let published = core.publish(publisher, batch, now, effects);
            let write = effects
                .extract_if(.., |effect| matches!(effect, Effect::Write(_)))
                .next();
            if let Some(Effect::Write(batch)) = write {
                slot.append(batch);
            }
            published
        }
        Err(ReserveError::Pending) => Publish::Wait(batch),
        Err(ReserveError::Full) => {
            let unread = (batch.header().origin, batch.header().offsets());
            core.refuse_unread(publisher, unread, ErrorCode::StorageFull.into(), effects);
            // If the answer is an ack, it is for an earlier try.
            Publish::Known
        }
        Err(ReserveError::Failed) => {
            core.refuse(publisher, ErrorCode::LogFailed.into(), effects);
            Publish::Taken
        }
    }
}

impl ShardHandle {
    /// The log of a durable stream's shard.
    pub(crate) const fn disk_log(&self) -> Option<&Arc<ShardLog>> {
        if let Log::Disk(log) = &self.log {
            Some(log)
        } else {
            None
        }
    }

    /// What the shard keeps: in its log, or else in its ring.
    pub(crate) fn status(&self) -> Status {
        if let Some(log) = self.disk_log() {
            let mut status = log.status();
            // Its clients wait, but people have to hear of it.
            if status.state == ShardState::Opening && status.stall_reason.is_some() {
                status.state = ShardState::Unreadable;
            }
            if let core @ Core::OfCopy(_) = &self.lock().core {
                // The log of a copy may have more than is committed.
                status.offsets.end = core.tail().max(status.offsets.start);
            }
            return status;
        }
        let core = &self.lock().core;
        Status {
            state: ShardState::Open,
            failure: None,
            stall_reason: None,
            offsets: core
                .oldest_in_ring()
                .map_or_else(|| core.tail(), |oldest| oldest.base_offset())..core.tail(),
            bytes: core.ring_bytes(),
            damaged: Vec::new(),
        }
    }

    /// When the oldest batch of the ring was stored.
    pub(crate) fn oldest_time_in_ring(&self) -> Option<Nanos> {
        self.lock()
            .core
            .oldest_in_ring()
            .map(|oldest| oldest.append_time())
    }

    /// Waits until the log has been recovered. Fails with the reason if it cannot be read.
    pub(crate) async fn recovered(&self) -> Result<(), String> {
        let Some(log) = self.disk_log() else { return Ok(()) };
        loop {
            let woken = self.publishers.notified();
            let status = log.status();
            match status.state {
                ShardState::Opening | ShardState::Unreadable if self.has_stepped_down() => return Ok(()),
                ShardState::Opening => woken.await,
                ShardState::Unreadable => return Err(status.failure.unwrap_or_default()),
                ShardState::Open | ShardState::Full | ShardState::Failed => return Ok(()),
            }
        }
    }

    /// Waits while the end of the log goes to another broker. Fails if the shard has gone there.
    pub(crate) async fn unsealed(&self) -> Result<(), Ended> {
        loop {
            let woken = self.publishers.notified();
            if !self.disk_log().is_some_and(|log| log.is_sealed()) {
                return Ok(());
            }
            self.check_served()?;
            woken.await;
        }
    }

    /// See [`Shard::start_in_log`].
    pub(crate) fn start_in_log(
        &self,
        start: Start,
        incarnation: Incarnation,
    ) -> Result<LogStart, AttachError> {
        let first = self.status().offsets.start;
        self.lock().core.start_in_log(start, incarnation, first)
    }

    /// See [`Shard::read`].
    pub(crate) fn read(&self, from: Offset, credit: u64, out: &mut Vec<Delivery>) -> Result<Source, Ended> {
        let state = self.lock();
        self.check_served()?;
        Ok(state.core.read(from, credit, out))
    }

    /// What a subscription at `from` gets of batches from the log. The log has a batch a moment before the shard hears that it is
    /// safe, and until then the shard would refuse a commit or a start behind it for good.
    pub(crate) fn deliveries_of(&self, from: Offset, batches: Vec<Batch>) -> impl Iterator<Item = Delivery> {
        let tail = self.lock().core.tail();
        let known = batches
            .into_iter()
            .take_while(move |batch| batch.next_offset() <= tail);
        known.map(move |batch| Delivery::from_offset(from, batch))
    }

    fn hear_log(&self, report: impl FnOnce(&mut Shard, &mut Vec<Effect>)) {
        let mut state = self.lock();
        let State { core, effects, .. } = &mut *state;
        report(core, effects);
        self.count(&mut state);
        self.act(state, None);
        // Publishers may wait for memory that could not be given up until now.
        self.memory.expect_more();
        self.memory.reclaim();
    }
}

impl LogListener for ShardHandle {
    fn replay(&self, recalled: Replayed<'_>) {
        let core = &mut self.lock().core;
        match recalled {
            Replayed::Summary(summary) => core.restore_summary(summary),
            Replayed::Batch(batch) => core.replay_batch(batch),
            Replayed::Hole => core.replay_hole(),
        }
    }

    fn opened(&self, end: End) {
        self.count_names(&mut self.lock());
        self.hear_log(|core, _| core.resume(end.offset, end.term, end.time));
    }

    fn synced_to(&self, offset: Offset) {
        self.hear_log(|core, effects| core.synced_to(offset, effects));
        // They may wait because the disk is behind, of which the core knows nothing.
        self.publishers.notify_waiters();
    }

    fn failed(&self) {
        self.hear_log(Shard::sync_failed);
        self.publishers.notify_waiters();
    }

    fn capacity_changed(&self) {
        self.publishers.notify_waiters();
    }

    fn summary(&self) -> Vec<u8> {
        self.lock().core.summary()
    }

    fn may_remove_below(&self, offset: Offset) -> bool {
        self.lock().core.prepare_removal_below(offset)
    }

    fn removed_below(&self, offset: Offset) {
        self.hear_log(|core, _| core.remove_below(offset));
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, sync::Weak, time::Duration};

    use felix_core::Admission;
    use felix_log::{RealMachine, Retention, ShardKey, Sizes, Volume, VolumeConfig, Worker};

    use super::*;
    use crate::shards::{
        memory_account::MemoryAccount,
        shard::tests::{config, of, offer, publish, shard},
    };

    #[test]
    fn a_disk_that_is_behind_holds_up_durable_streams_before_memory_is_full() {
        let directory = tempfile::tempdir().unwrap();
        let volume = Volume::new(VolumeConfig {
            machine: Arc::new(RealMachine),
            root: directory.path().join("logs"),
            sizes: Sizes::new(1 << 20, 0),
            observer: Box::new(drop),
        })
        .unwrap();
        let let_disk_work = || while Worker::ALL.into_iter().any(|worker| volume.step(worker)) {};
        let key = ShardKey {
            incarnation: config().incarnation,
            shard: config().shard,
        };
        volume.create(key.incarnation, [0]).unwrap();
        let memory = MemoryAccount::new(1000);
        let durable = Arc::new_cyclic(|owner: &Weak<ShardHandle>| {
            let log = volume.log(
                key,
                Retention {
                    age: Duration::MAX,
                    bytes: None,
                },
                owner.clone(),
            );
            volume.open(&log);
            ShardHandle::new(config(), Log::Disk(log), memory.clone())
        });
        let_disk_work();
        durable.enter_publisher(PublisherId(1), &of(1));
        while let (Publish::Wait(_), _) = offer(&durable) {
            let_disk_work();
        }
        let woken = pin!(durable.publishers.notified());
        assert_eq!(
            (durable.ask_for_room(), shard(&memory).ask_for_room()),
            (Admission::Wait, Admission::Open)
        );
        assert!(!memory.is_full());
        let_disk_work();
        assert!(woken.enable() && durable.ask_for_room() == Admission::Open);
    }

    #[test]
    fn no_reader_of_the_log_gets_ahead_of_its_shard() {
        let memory = MemoryAccount::new(1 << 20);
        let (has_heard, has_not) = (shard(&memory), shard(&memory));
        publish(&has_heard);
        let read = vec![has_heard.lock().core.oldest_in_ring().unwrap().clone()];
        assert_eq!(has_not.deliveries_of(Offset::ZERO, read.clone()).count(), 0);
        assert_eq!(has_heard.deliveries_of(Offset::ZERO, read).count(), 1);
    }
}
