//! A shard as its clients see it: a handle on its slot that is good for one term. This file has the methods for publishers.

mod attached;
mod control_state;
mod deletion;
mod fence;
mod filter;
mod groups;
mod inherited_ids;
mod key_search;
mod log;
mod members;
mod named_subscriptions;
mod snapshot;
mod table;
mod transactions;

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use felix_admin::PublishedBytes;
use felix_catalogue::StreamSpec;
use felix_core::{Admission, ClientAccess, Publish, PublisherId, RequestTime, Requester, Shard, UnreadBatch};
use felix_replication::Placement;
use felix_wire::{
    AckEntry, Batch, BatchHeader, ErrorCode, Incarnation, IncomingBatch, Nanos, Offset, OpenPublish, Origin,
    ProducerId, Refusal,
};
use tokio::sync::Notify;

pub(crate) use crate::shards::{mailbox::Mailbox, slot::CreditSignals};
pub use crate::shards::{mailbox::WakeGroup, slot::Ended};
use crate::{
    base::clock::Clock,
    shards::{
        backend::Backend,
        key_searches::ShardSpans,
        memory_account::Holder,
        replies::Replies,
        searched::Searched,
        size_limit::Verdict,
        slot::{Caller, Leadership, Locked, ShardSlot},
        token_bucket::RateLimited,
    },
};
pub use attached::Attached;
pub use control_state::ControlStateError;
pub(crate) use filter::RegisteredFilter;
pub(crate) use groups::GroupError;
pub(crate) use key_search::ShardOffsets;
pub(crate) use members::{MemberView, Membership};
pub(crate) use named_subscriptions::Takeover;

/// Within this number of ticks a leader that was replaced learns of it, or finds that it has no majority.
const DEPOSED_WITHIN_TICKS: u32 = 18;

/// A shard during one term in which this broker leads it. Its only way to the shard's state is [`Self::lock`], so no client outlives
/// its leader.
#[derive(Debug)]
pub(crate) struct ShardHandle {
    pub(crate) incarnation: Incarnation,
    /// When the term began on this broker. A memory shard has one term in each incarnation.
    pub(crate) opened_at: Nanos,
    slot: Arc<ShardSlot>,
    leadership: Arc<Leadership>,
    /// The pages of aborted transactions that readers have loaded last.
    pages: Mutex<VecDeque<Batch>>,
    /// Set by the first search for a key.
    key_spans: OnceLock<Arc<ShardSpans>>,
}

fn bytes_of(batch: &IncomingBatch) -> PublishedBytes {
    PublishedBytes {
        plain: batch.plain_len() as u64,
        stored: batch.len() as u64,
    }
}

impl ShardHandle {
    /// A handle for the slot's present term, if this broker serves the shard.
    pub(super) fn of(slot: &Arc<ShardSlot>) -> Option<Arc<Self>> {
        Some(Arc::new(Self {
            incarnation: slot.incarnation,
            leadership: slot.leadership()?,
            opened_at: Clock::start().now(),
            slot: Arc::clone(slot),
            pages: Mutex::default(),
            key_spans: OnceLock::new(),
        }))
    }

    /// Fails once the handle's term is over.
    fn lock(&self) -> Result<Locked<'_>, Ended> {
        self.slot.lock_for(&self.leadership)
    }

    /// Also fails once the incarnation has ended, although the term goes on.
    fn lock_served(&self) -> Result<Locked<'_>, Ended> {
        let locked = self.lock()?;
        self.check_served()?;
        Ok(locked)
    }

    /// Reads the core. Gives the default once the term is over.
    pub(crate) fn read_core<T: Default>(&self, read: impl FnOnce(&Shard) -> T) -> T {
        self.try_read_core(read).unwrap_or_default()
    }

    /// Reads the core. Fails once the term is over.
    pub(crate) fn try_read_core<T>(&self, read: impl FnOnce(&Shard) -> T) -> Result<T, Ended> {
        Ok(read(self.lock()?.core()))
    }

    /// Changes the core, but not the log. Fails once the term is over.
    pub(crate) fn update_core<T>(&self, change: impl FnOnce(ClientAccess<'_>) -> T) -> Result<T, Ended> {
        Ok(self.lock()?.update(|backend| change(backend.client_access())))
    }

    /// Whether this is a quorum shard whose placement passes the test.
    pub(crate) fn has_placement(&self, test: impl FnOnce(&Placement) -> bool) -> bool {
        self.lock()
            .is_ok_and(|locked| locked.backend().placement().is_some_and(test))
    }

    /// Notified when there is more to read, and when the shard has ended.
    pub(crate) fn readers(&self) -> &Notify {
        &self.slot.signals.readers
    }

    /// Notified when publishers that had to wait may try again, and when the shard has ended.
    pub(crate) fn publishers(&self) -> &Notify {
        &self.slot.signals.publishers
    }

    /// Notified when the shard may have ended. [`Self::check_served`] says whether it has.
    pub(crate) fn ended(&self) -> &Notify {
        &self.slot.signals.ended
    }

    /// The shard as the memory account knows it. That is the same for the handles of all terms.
    pub(crate) fn holder(&self) -> &dyn Holder {
        &*self.slot
    }

    /// Says whether a publisher may read its next batch. If not, it waits for [`Self::publishers`]. After the shard has ended, a publisher
    /// may always read, and learns of the end when it publishes.
    pub(crate) fn admit(&self) -> Admission {
        self.lock_served()
            .map_or(Admission::Open, |locked| self.admit_locked(locked))
    }

    /// Waits until subscriptions, the log and the memory budget admit a batch. Returns false if memory is full and the stream `sheds`.
    pub(crate) async fn until_admitted(&self, sheds: bool) -> bool {
        let request = self.slot.memory.request_memory();
        loop {
            // These are made before the checks, so that no wake-up between checking and waiting is missed.
            let woken = self.publishers().notified();
            let freed = self.slot.memory.freed();
            let has_memory = request.poll();
            if !has_memory && sheds {
                request.give_up();
                return false;
            }
            if self.has_ended() || (has_memory && self.admit() == Admission::Open) {
                return true;
            }
            tokio::select! {
                () = woken => {}
                () = freed => {}
            }
        }
    }

    /// Charges a batch to the rate limit, and then does the same as [`Self::admit`].
    pub(crate) fn charge_and_admit(
        &self,
        publisher: PublisherId,
        bytes: u32,
    ) -> Result<Admission, RateLimited> {
        let Ok(mut locked) = self.lock_served() else {
            return Ok(Admission::Open);
        };
        locked.charge(publisher, bytes)?;
        Ok(self.admit_locked(locked))
    }

    /// Charges bytes to the rate limit, or queues them. The publisher then asks again after about the returned time, or when
    /// [`Self::publishers`] is notified.
    pub(crate) fn charge_or_queue(&self, publisher: PublisherId, bytes: u32) -> Result<(), Duration> {
        self.lock_served()
            .map_or(Ok(()), |locked| locked.charge_or_queue(publisher, bytes))
    }

    /// Takes a publisher out of the rate limit's queue, and refunds the bytes that it has `reserved` and not sent.
    pub(crate) fn leave_rate_limit(&self, publisher: PublisherId, reserved: u32) {
        self.slot.leave_rate_limit(publisher, reserved);
    }

    fn admit_locked(&self, locked: Locked<'_>) -> Admission {
        // Only a shard with unsynced batches waits here, because their sync wakes its publishers.
        if locked.core().unsynced_bytes() > 0
            && (self.slot.memory.disk_is_behind() || locked.backend().links_are_behind())
        {
            return Admission::Wait;
        }
        let admission = locked.admit();
        if admission == Admission::Wait {
            self.slot.signals.backpressure.notify_waiters();
        }
        admission
    }

    /// Registers a publisher, and gives it the mailbox for acks that come later.
    pub(crate) fn open_publisher(&self, publisher: PublisherId, open: &OpenPublish) -> Arc<Mailbox> {
        let mailbox = Arc::new(Mailbox::new(publisher));
        if let Ok(mut locked) = self.lock() {
            locked.add_mailbox(Arc::clone(&mailbox));
            locked.update(|backend| {
                let core = backend.client_access();
                core.open_publisher(open.producer, open.epoch, open.sent_before);
                backend.client_access().skip_answered(Origin {
                    producer: open.producer,
                    epoch: open.epoch,
                    sequence: open.answered,
                });
            });
        }
        // The shard may have ended before the mailbox was registered. If it ends later, it wakes the publisher itself.
        if self.has_ended() {
            mailbox.woken.notify_one();
        }
        mailbox
    }

    /// See [`Shard::adopt_producer`].
    pub(crate) fn adopt_producer(&self, origin: Origin) {
        if let Ok(locked) = self.lock() {
            locked.update(|backend| backend.client_access().adopt_producer(origin));
        }
    }

    /// Lets a publisher's mailbox take replies.
    pub(crate) fn open_replies(&self, own: &Mailbox) {
        own.replies
            .get_or_init(|| Box::new(Replies::new(self.slot.memory.clone())));
    }

    /// Unregisters a publisher. Its remaining acks are dropped.
    pub(crate) fn close_publisher(&self, publisher: PublisherId, producer: ProducerId, now: Nanos) {
        if let Ok(mut locked) = self.lock() {
            locked.remove_mailbox(publisher);
            locked.update(|backend| backend.client_access().close_publisher(producer, now));
            // The core no longer knows whether any publisher waits, so those that do have to ask again.
            self.publishers().notify_waiters();
        }
    }

    /// Offers a batch. The acks that are due for this publisher are added to `out`, in the order of its batches.
    /// Its keys were placed among this number of `shards`; see [`Shard::is_fenced`].
    pub(crate) fn publish_unless_fenced(
        &self,
        own: &Mailbox,
        shards: u32,
        batch: IncomingBatch,
        now: Nanos,
        out: &mut Vec<AckEntry>,
    ) -> Publish {
        self.offer((own, out), bytes_of(&batch), now, |backend| {
            if backend.core().is_fenced(shards) {
                backend.client_access().refuse_fenced(own.publisher, &batch);
                // If the core acknowledges the batch, an earlier try has stored it.
                return Publish::Known;
            }
            match self.slot.check_size(backend, &batch) {
                Verdict::Take => {}
                Verdict::Wait => return Publish::Wait(batch),
                Verdict::Refuse => {
                    let unread = UnreadBatch::of(batch.header());
                    backend.client_access().refuse_unread(
                        own.publisher,
                        unread,
                        ErrorCode::StorageFull.into(),
                    );
                    return Publish::Known;
                }
            }
            if batch.header().has_id {
                let may_grow = self.slot.memory.has_room_for_ids();
                backend.client_access().let_ids_grow(may_grow);
            }
            backend.publish(own.publisher, batch, now)
        })
    }

    /// Like [`Self::publish`], for requests.
    pub(crate) fn publish_requests(
        &self,
        own: &Mailbox,
        requester: &Requester,
        batch: IncomingBatch,
        now: RequestTime,
        out: &mut Vec<AckEntry>,
    ) -> Publish {
        self.offer((own, out), bytes_of(&batch), now.wall, |backend| match backend {
            Backend::Memory(memory) => memory.publish_requests(requester, batch, now),
            Backend::Durable(_) | Backend::Quorum(_) => {
                backend
                    .client_access()
                    .refuse(own.publisher, ErrorCode::RequestsNotAllowed.into());
                Publish::Taken
            }
        })
    }

    fn offer(
        &self,
        caller: Caller<'_>,
        bytes: PublishedBytes,
        now: Nanos,
        publish: impl FnOnce(&mut Backend) -> Publish,
    ) -> Publish {
        let locked = match self.lock() {
            Ok(locked) if !self.has_ended() => locked,
            ended => {
                refuse(ended, caller, ErrorCode::StreamEnded.into());
                return Publish::Taken;
            }
        };
        self.slot.record_publish(now);
        let published = locked.publish_as(caller, bytes, publish);
        self.slot.memory.reclaim();
        if let Publish::Wait(_) = published {
            self.slot.signals.backpressure.notify_waiters();
        }
        published
    }

    /// What the shard has taken from publishers in this term. It is zero once the term is over.
    pub(crate) fn published_bytes(&self) -> PublishedBytes {
        self.lock()
            .map(|locked| locked.published_bytes())
            .unwrap_or_default()
    }

    /// Refuses a batch of this publisher, whatever the shard knows of it.
    pub(crate) fn refuse(&self, own: &Mailbox, refusal: Refusal, out: &mut Vec<AckEntry>) {
        refuse(self.lock(), (own, out), refusal);
    }

    /// Refuses a batch of which only the header was read. If an earlier try has stored the batch, it is acknowledged instead.
    pub(crate) fn refuse_unread(
        &self,
        own: &Mailbox,
        header: &BatchHeader,
        refusal: Refusal,
        out: &mut Vec<AckEntry>,
    ) {
        match self.lock() {
            Ok(locked) if !self.has_ended() => locked.update_as((own, out), |backend| {
                let batch = UnreadBatch::of(header);
                backend
                    .client_access()
                    .refuse_unread(own.publisher, batch, refusal);
            }),
            ended => refuse(ended, (own, out), ErrorCode::StreamEnded.into()),
        }
    }

    /// Fails once the shard has ended for this handle.
    pub(crate) fn check_served(&self) -> Result<(), Ended> {
        self.leadership.ended().map_or(Ok(()), Err)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.check_served().is_err()
    }

    pub(crate) fn has_stepped_down(&self) -> bool {
        self.check_served() == Err(Ended::Term)
    }

    /// Whether another broker leads the shard by now. A replica needs up to two seconds to be sure that none does.
    pub(crate) async fn turns_out_replaced(&self) -> bool {
        // A pause of the process counts as one tick, as it does for the replica.
        for _ in 0..DEPOSED_WITHIN_TICKS {
            if !self.slot.is_replicated || self.lock().is_err() {
                break;
            }
            tokio::time::sleep(crate::peers::replication::TICK).await;
        }
        // The target of a move may have learnt of the move's end before this broker.
        self.has_stepped_down() || self.is_sealed()
    }

    /// The offset after the last record that subscriptions can get. Fails once the term is over.
    pub(crate) fn tail(&self) -> Result<Offset, Ended> {
        Ok(self.lock()?.core().tail())
    }

    /// Reads or extends the index for searches by timestamp.
    pub(crate) fn with_timestamps<T>(&self, access: impl FnOnce(&mut Searched) -> T) -> T {
        access(&mut self.slot.timestamps.lock())
    }

    /// See [`Shard::remembers_all_batches`]. True once the term is over, so that no batch is called stored without proof.
    pub(crate) fn remembers_all_batches(&self, producer: ProducerId) -> bool {
        self.lock()
            .map_or(true, |locked| locked.core().remembers_all_batches(producer))
    }

    /// See [`ShardSlot::change_spec`].
    pub(super) fn change_spec(&self, spec: &StreamSpec) {
        self.slot.change_spec(spec);
    }

    /// See [`Locked::end_incarnation`].
    pub(super) fn end(&self) {
        if let Ok(locked) = self.lock() {
            locked.end_incarnation();
        }
    }

    /// Ends the term of a durable shard that has moved. Clients open the shard again, and resend what was not acknowledged.
    pub(super) fn step_down(&self) {
        if let Ok(locked) = self.lock() {
            locked.update(|backend| {
                if let Backend::Durable(durable) = backend {
                    durable.step_down();
                }
            });
        }
    }
}

/// Refuses a batch, after the acks of the publisher's earlier batches.
fn refuse(locked: Result<Locked<'_>, Ended>, (own, out): Caller<'_>, refusal: Refusal) {
    match locked {
        Ok(locked) => locked.update_as((own, out), |backend| {
            backend.client_access().refuse(own.publisher, refusal);
        }),
        // An earlier try may have stored the batch, which only the next leader can tell.
        Err(Ended::Term) => {}
        // The stream is deleted and its replica closed, so no further ack will come.
        Err(Ended::Incarnation) => {
            own.empty_into(out);
            out.push(Err(refusal));
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
