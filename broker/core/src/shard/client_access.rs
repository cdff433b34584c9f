//! The operations on a shard that leave its log as it is.

use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use felix_wire::{
    Generation, IdWindow, IncomingBatch, KeyFilter, Nanos, Offset, Origin, ProducerEpoch, ProducerId,
    Refusal, SubscriptionName,
};

use super::{Admission, GroupAccess, Shard, UnreadBatch};
use crate::{Attach, AttachError, CursorId, Delivery, Effect, FilterId, Missed, NameRefusal, PublisherId};

/// Mutable access to a shard that cannot append a batch, truncate the log or move the tail. A replica hands out only this, so nothing
/// changes its log past Raft. Each method calls the one of the same name on [`Shard`].
#[derive(Debug)]
pub struct ClientAccess<'a> {
    shard: &'a mut Shard,
    effects: &'a mut Vec<Effect>,
}

impl<'a> ClientAccess<'a> {
    /// What the shard asks for is added to `effects`.
    pub const fn new(shard: &'a mut Shard, effects: &'a mut Vec<Effect>) -> Self {
        Self { shard, effects }
    }

    /// What the groups have missed since the last call.
    pub fn take_missed_by_groups(self) -> Vec<Missed> {
        self.shard
            .with_groups(self.effects, |groups, context| groups.take_missed(context))
    }

    /// See [`Shard::admit`].
    pub fn admit(self) -> Admission {
        self.shard.admit()
    }

    /// See [`Shard::open_publisher`].
    pub fn open_publisher(self, producer: ProducerId, epoch: ProducerEpoch, sent_before: bool) {
        self.shard.open_publisher(producer, epoch, sent_before);
    }

    /// See [`Shard::adopt_producer`].
    pub fn adopt_producer(self, origin: Origin) {
        self.shard.adopt_producer(origin);
    }

    /// See [`Shard::skip_answered`].
    pub fn skip_answered(self, origin: Origin) {
        self.shard.skip_answered(origin);
    }

    /// See [`Shard::set_id_window`].
    pub const fn set_id_window(self, window: IdWindow) {
        self.shard.set_id_window(window);
    }

    /// While this is false, new ids are refused unless the window is full, because they would take more memory.
    pub const fn let_ids_grow(self, may_grow: bool) {
        self.shard.ids_may_grow = may_grow;
    }

    /// See [`Shard::close_publisher`].
    pub fn close_publisher(self, producer: ProducerId, now: Nanos) {
        self.shard.close_publisher(producer, now);
    }

    /// See [`Shard::refuse`].
    pub fn refuse(self, publisher: PublisherId, refusal: Refusal) {
        self.shard.refuse(publisher, refusal, self.effects);
    }

    /// See [`Shard::refuse_unread`].
    pub fn refuse_unread(self, publisher: PublisherId, batch: UnreadBatch, refusal: Refusal) {
        self.shard.refuse_unread(publisher, batch, refusal, self.effects);
    }

    /// See [`Shard::refuse_fenced`].
    pub fn refuse_fenced(self, publisher: PublisherId, batch: &IncomingBatch) {
        self.shard.refuse_fenced(publisher, batch, self.effects);
    }

    /// See [`Shard::lower_first_horizons`].
    pub fn lower_first_horizons(self, offset: Offset) {
        self.shard.lower_first_horizons(offset);
    }

    /// See [`Shard::attach`].
    pub fn attach(self, attach: Attach) -> Result<(CursorId, Offset), AttachError> {
        self.shard.attach(attach)
    }

    /// See [`Shard::poll`].
    pub fn poll(self, cursor: CursorId, credit: u64, out: &mut Vec<Delivery>) {
        self.shard.poll(cursor, credit, out, self.effects);
    }

    /// See [`Shard::detach`].
    pub fn detach(self, cursor: CursorId) {
        self.shard.detach(cursor, self.effects);
    }

    /// See [`Shard::add_filter`].
    pub fn add_filter(self, filter: KeyFilter, cursor: Option<CursorId>) -> Result<FilterId, AttachError> {
        self.shard.add_filter(filter, cursor)
    }

    /// See [`Shard::park_filter`].
    pub fn park_filter(self, filter: FilterId, next: Offset) -> bool {
        self.shard.park_filter(filter, next, self.effects)
    }

    /// See [`Shard::remove_filter`].
    pub fn remove_filter(self, filter: FilterId) {
        self.shard.remove_filter(filter, self.effects);
    }

    /// See [`Shard::commit_offset`].
    pub fn commit_offset(
        self,
        name: &SubscriptionName,
        generation: Generation,
        offset: Offset,
    ) -> Result<(), NameRefusal> {
        self.shard.commit_offset(name, generation, offset)
    }

    /// See [`NamedSubscriptions::has_passed_cuts`](crate::NamedSubscriptions::has_passed_cuts). The next control batch stores it.
    pub fn pass_cuts(self, name: &SubscriptionName) {
        self.shard.control.named_subscriptions.pass_cuts(name);
    }

    /// The subscriber of a name has found only aborted records and control batches at these offsets, so they need no commit.
    pub fn skip_aborted(self, name: &SubscriptionName, offsets: Range<Offset>) {
        self.shard.control.named_subscriptions.skip_aborted(name, offsets);
    }

    /// The operations on the shard's groups, at the monotonic time `now`.
    pub const fn groups(self, now: Duration) -> GroupAccess<'a> {
        let Self { shard, effects } = self;
        GroupAccess { shard, effects, now }
    }

    /// See [`Shard::flush_failures`].
    pub fn flush_failures(self) {
        self.shard.flush_failures();
    }

    /// See [`Shard::set_ring_bytes`].
    pub fn set_ring_bytes(self, ring_bytes: u64) {
        self.shard.set_ring_bytes(ring_bytes);
    }

    /// See [`Shard::release_backlog`].
    pub fn release_backlog(self, bytes: u64) {
        self.shard.release_backlog(bytes);
    }

    /// See [`Shard::release_memory`].
    pub fn release_memory(self, bytes: u64) {
        self.shard.release_memory(bytes);
    }
}
