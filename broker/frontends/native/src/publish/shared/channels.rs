//! The channels of one shared QUIC stream. They take batches and events, and gather the frames for the client.

use std::{collections::HashMap, pin::pin, sync::Arc};

use bytes::{Bytes, BytesMut};
use felix_broker_service::{BrokerContext, RequestError, memory::Permit};
use felix_wire::{ChannelId, ErrorCode, Evicted, Frame, OpenChannel, ResetChannel};
use futures::{
    FutureExt as _, Stream, StreamExt as _,
    stream::{self, AbortHandle, BoxStream, SelectAll},
};
use tokio::time;

use super::channel::{self, Channel, Event, MAX_OFFER_TIME, Opened};
use crate::open::Caller;

pub(super) struct Channels {
    context: Arc<BrokerContext>,
    caller: Caller,
    /// A client may still send frames for a channel that has ended, so an unknown one is no error.
    by_id: HashMap<ChannelId, Entry>,
    events: Events,
    unwritten: BytesMut,
}

struct Entry {
    /// `None` while it opens.
    channel: Option<(Box<Channel>, Listening)>,
    /// For the event that ends its present phase: opening, open, or evicted.
    phase: Listening,
    _counted: Permit,
}

/// Whether the other channels had to wait for a batch.
pub(super) enum Offered {
    AtOnce,
    AfterWaiting,
}

#[derive(Default)]
struct Events(SelectAll<BoxStream<'static, (ChannelId, Event)>>);

/// Dropping it ends the events.
struct Listening(AbortHandle);

impl Drop for Listening {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Events {
    fn listen(&mut self, id: ChannelId, events: impl Stream<Item = Event> + Send + 'static) -> Listening {
        let (events, handle) = stream::abortable(events.map(move |event| (id, event)));
        self.0.push(events.boxed());
        Listening(handle)
    }
}

impl Channels {
    pub(super) fn new(context: Arc<BrokerContext>, caller: Caller) -> Self {
        Self {
            context,
            caller,
            by_id: HashMap::new(),
            events: Events::default(),
            unwritten: BytesMut::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(super) fn unwritten_bytes(&self) -> usize {
        self.unwritten.len()
    }

    pub(super) fn take_unwritten(&mut self) -> Bytes {
        self.unwritten.split().freeze()
    }

    /// Begins to open a channel. It takes the memory that a QUIC stream of its own would.
    pub(super) fn open(
        &mut self,
        OpenChannel { channel: id, publish }: OpenChannel,
    ) -> Result<(), RequestError> {
        if self.by_id.contains_key(&id) {
            let message = format!("channel {} is open already", id.0);
            return Err(RequestError::new(ErrorCode::ProtocolViolation, message));
        }
        let connection = &self.caller.connection;
        let Some((counted, permit)) = connection.channel_permit().zip(connection.stream_permit()) else {
            self.refuse(id);
            return Ok(());
        };
        let opening = channel::open(Arc::clone(&self.context), self.caller.clone(), publish, permit);
        let entry = Entry {
            channel: None,
            phase: self.events.listen(id, opening.into_stream()),
            _counted: counted,
        };
        self.by_id.insert(id, entry);
        Ok(())
    }

    /// Ends a channel, and drops its remaining acks.
    pub(super) fn close(&mut self, id: ChannelId) {
        self.by_id.remove(&id);
    }

    /// The memory for a channel's next batch. Without it the batch has to be skipped, and the channel takes no further one.
    pub(super) fn admit(&mut self, id: ChannelId, bytes: u32) -> Option<Permit> {
        let permit = self.accepting(id).and_then(|channel| channel.admit(bytes));
        if permit.is_none() {
            self.evict(id);
        }
        permit
    }

    /// Gives a batch to its shard, unless the channel has been evicted since it admitted the batch.
    pub(super) async fn offer(&mut self, id: ChannelId, batch: BytesMut, permit: Permit) -> Offered {
        let Some(channel) = self.accepting(id) else {
            return Offered::AtOnce;
        };
        let (offered, is_taken) = {
            let mut taking = pin!(channel.take(batch, permit));
            if futures::poll!(&mut taking).is_ready() {
                (Offered::AtOnce, true)
            } else {
                let taken = time::timeout(MAX_OFFER_TIME, taking).await;
                (Offered::AfterWaiting, taken.is_ok())
            }
        };
        if is_taken {
            self.encode_acks(id);
        } else {
            self.evict(id);
        }
        offered
    }

    /// Tells the client that the channel's publisher needs a QUIC stream of its own, unless it has been told.
    pub(super) fn evict(&mut self, id: ChannelId) {
        let Some(entry) = self.by_id.get_mut(&id) else {
            return;
        };
        let Some((channel, _)) = &mut entry.channel else {
            return self.refuse(id);
        };
        if channel.is_evicted() {
            return;
        }
        channel.evict(id, &mut self.unwritten);
        if channel.is_finished() {
            self.close(id);
        } else {
            entry.phase = self.events.listen(id, channel::until_log_is_late().into_stream());
        }
    }

    /// `None` if there are no channels. It is cancel safe.
    pub(super) async fn next_event(&mut self) -> Option<(ChannelId, Event)> {
        self.events.0.next().await
    }

    pub(super) fn handle(&mut self, id: ChannelId, event: Event) {
        match event {
            Event::Opened(opened) => self.begin(id, *opened),
            Event::Woken => self.handle_wake_up(id),
            Event::MustLeave => self.evict(id),
            Event::Displaced => {
                self.reset(id, ErrorCode::Overloaded);
                self.context.metrics().closed_idle_publishers.inc();
            }
            Event::LogIsLate => self.reset(id, ErrorCode::LogFailed),
        }
    }

    fn begin(&mut self, id: ChannelId, opened: Opened) {
        let Some(entry) = self.by_id.get_mut(&id) else {
            return;
        };
        Frame::Channel(id).encode(&mut self.unwritten);
        let frame = opened.channel.opened_frame(opened.incarnation);
        frame.encode(&mut self.unwritten);
        entry.phase = self.events.listen(id, opened.watch.until_end().into_stream());
        let wake_ups = self.events.listen(id, opened.channel.wake_ups());
        entry.channel = Some((Box::new(opened.channel), wake_ups));
        // The publisher counts as idle from here on.
        self.encode_acks(id);
    }

    fn handle_wake_up(&mut self, id: ChannelId) {
        let Some(channel) = channel_of(&mut self.by_id, id) else {
            return;
        };
        // This is read first, so that the last acks of a former leader are in the mailbox.
        let lost_acks = channel.lost_acks();
        let must_leave = channel.must_leave();
        self.encode_acks(id);
        if must_leave {
            self.evict(id);
        }
        if let Some(code) = lost_acks {
            self.reset(id, code);
        }
    }

    fn encode_acks(&mut self, id: ChannelId) {
        if let Some(channel) = channel_of(&mut self.by_id, id) {
            channel.encode_acks(id, &mut self.unwritten);
            if channel.is_finished() {
                self.close(id);
            }
        }
    }

    /// Evicts a channel that is not open.
    fn refuse(&mut self, channel: ChannelId) {
        self.close(channel);
        let evicted = Evicted {
            channel,
            unanswered: 0,
        };
        Frame::Evicted(evicted).encode(&mut self.unwritten);
    }

    fn reset(&mut self, channel: ChannelId, code: ErrorCode) {
        if self.by_id.remove(&channel).is_some() {
            Frame::ResetChannel(ResetChannel { channel, code }).encode(&mut self.unwritten);
        }
    }

    /// The channel, if it takes batches.
    fn accepting(&mut self, id: ChannelId) -> Option<&mut Channel> {
        channel_of(&mut self.by_id, id).filter(|channel| !channel.is_evicted())
    }
}

fn channel_of(by_id: &mut HashMap<ChannelId, Entry>, id: ChannelId) -> Option<&mut Channel> {
    let (channel, _) = by_id.get_mut(&id)?.channel.as_mut()?;
    Some(channel)
}
