//! What a shard's publisher does on a channel. The task of the shared stream calls most of this.
//!
//! The shard's own task may leave the channel at any time, and begin a new epoch. So each call checks the channel under the shard's lock.

use std::time::Instant;

use bytes::Bytes;
use felix_wire::{Acks, ChannelId, FRAME_HEAD_LEN};

use super::{Channel, SharedStream, policy::is_small};
use crate::outbox::Next;
use crate::shard_publisher::{Outlet, ShardPublisher, State};

/// A channel, as the task of its shared stream names it.
#[derive(Clone, Copy)]
pub(super) struct ChannelOf<'a>(pub(super) &'a SharedStream, pub(super) ChannelId);

impl State {
    fn channel(&mut self, ChannelOf(stream, id): ChannelOf<'_>) -> Option<&mut Channel> {
        match &mut self.stream {
            Some(Outlet::Channel(channel)) if channel.id == id && std::ptr::eq(&*channel.stream, stream) => {
                Some(channel)
            }
            Some(Outlet::Channel(_) | Outlet::Own(_)) | None => None,
        }
    }

    /// The next frame for the channel. A large batch would hold up the other shards, so the shard moves instead.
    fn next_small_frame(&mut self) -> Option<Bytes> {
        if self.moving {
            return None;
        }
        let Some(Outlet::Channel(channel)) = &self.stream else {
            return None;
        };
        let frame = self.outbox.next_frame()?;
        if is_small(frame.len() - FRAME_HEAD_LEN, || channel.is_link_full()) {
            return Some(frame.clone());
        }
        self.begin_to_leave_channel();
        None
    }

    /// The shard's task opens a QUIC stream of its own, once all that was written is answered.
    fn begin_to_leave_channel(&mut self) {
        self.sharing.pause(Instant::now());
        self.moving = true;
        self.wake_task();
    }

    /// Ends the channel, unless the outbox continues on it.
    fn end_channel_after(&mut self, ChannelOf(stream, id): ChannelOf<'_>, next: Next) {
        if let Some(end) = self.end_after(next) {
            stream.lock().end(id, end);
            self.stream = None;
        }
    }

    /// Writes the oldest batch to the channel, which must have none in flight. Anything else is left to the task of the shared stream.
    pub(in crate::shard_publisher) fn write_first_to_channel(&mut self) {
        if let Some(frame) = self.next_small_frame()
            && matches!(&self.stream, Some(Outlet::Channel(channel)) if channel.try_write(&frame))
        {
            self.outbox.written();
        }
        if self.has_work_for_channel() {
            self.wake_task();
        }
    }

    pub(in crate::shard_publisher) fn has_work_for_channel(&mut self) -> bool {
        !self.moving && (self.outbox.is_due() || self.outbox.next_frame().is_some())
    }
}

impl ShardPublisher {
    /// Takes the next batch for the channel, and seals the open one for that if it is due. With more, the channel is due again, so
    /// the shards take turns.
    pub(super) fn take_batch(&self, of: ChannelOf<'_>) -> Option<Bytes> {
        let mut state = self.lock();
        state.channel(of)?.is_due = false;
        if !state.moving && state.outbox.next_frame().is_none() {
            state.outbox.seal_due();
        }
        let frame = state.next_small_frame()?;
        state.outbox.written();
        if state.has_work_for_channel() {
            state.wake_task();
        }
        Some(frame)
    }

    pub(super) fn handle_channel_acks(&self, of: ChannelOf<'_>, acks: Acks) {
        let mut state = self.lock();
        if state.channel(of).is_none() {
            return;
        }
        let next = self.apply_acks(&mut state, acks);
        state.end_channel_after(of, next);
        if !state.outbox.is_idle() || state.closing || state.moving {
            state.wake_task();
        }
        self.unlock_and_wake(state);
    }

    /// Handles the broker's notice that it discards all batches but the oldest `unanswered` ones. Returns whether the shard uses the channel.
    pub(super) fn handle_eviction(&self, of: ChannelOf<'_>, unanswered: u32) -> bool {
        let mut state = self.lock();
        if state.channel(of).is_none() {
            return false;
        }
        let next = state.outbox.skipped(unanswered as usize);
        state.begin_to_leave_channel();
        state.end_channel_after(of, next);
        true
    }
}
