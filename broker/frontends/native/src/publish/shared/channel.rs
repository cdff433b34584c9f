//! One shard's publisher on a shared QUIC stream: its opening, the events that it waits for, and the batches that it admits.

use std::{sync::Arc, time::Duration};

use bytes::BytesMut;
use felix_broker_service::{
    BrokerContext, Ended, Phase, RequestError,
    access::Grant,
    memory::Permit,
    publish::{Charge, ShardPublisher},
};
use felix_core::Admission;
use felix_wire::{ChannelId, ErrorCode, Evicted, Frame, Incarnation, MAX_CHANNEL_BATCH_BYTES, OpenPublish};
use futures::{Stream, stream};
use tokio::{sync::oneshot, time};

use crate::{
    connections::RoleGuard,
    open::Caller,
    publish::{
        Publisher, SHUTDOWN_GRACE,
        acks::{LOG_TIMEOUT, PendingAcks},
        lease::Lease,
        open_for_publisher,
        reading::Incoming,
    },
};

/// How long a batch that its shard has admitted may hold up the other channels. It may have to be unpacked, or wait for readers.
pub(super) const MAX_OFFER_TIME: Duration = Duration::from_millis(20);

/// What happens to a channel, apart from its client's frames.
pub(super) enum Event {
    Opened(Box<Opened>),
    /// See [`ShardPublisher::woken`].
    Woken,
    MustLeave,
    /// Another client has taken the permit of the idle publisher.
    Displaced,
    /// The last acks of an evicted channel have not come.
    LogIsLate,
}

/// A publisher that its shard has registered.
pub(super) struct Opened {
    pub(super) channel: Channel,
    pub(super) incarnation: Incarnation,
    pub(super) watch: Watch,
}

/// What ends a channel that its shard goes on serving.
pub(super) struct Watch {
    context: Arc<BrokerContext>,
    grant: Grant,
    taken: oneshot::Receiver<()>,
}

impl Watch {
    pub(super) async fn until_end(mut self) -> Event {
        let leaving = async {
            self.context.stopping().reached(Phase::Leaving).await;
            time::sleep(SHUTDOWN_GRACE).await;
        };
        tokio::select! {
            biased;
            _ = self.taken => Event::Displaced,
            _ = self.grant.revoked() => Event::MustLeave,
            () = leaving => Event::MustLeave,
        }
    }
}

pub(super) async fn until_log_is_late() -> Event {
    time::sleep(LOG_TIMEOUT).await;
    Event::LogIsLate
}

/// Opens a channel's publisher. A refusal is not reported, because the client gets it on a QUIC stream of its own.
pub(super) async fn open(
    context: Arc<BrokerContext>,
    caller: Caller,
    open: OpenPublish,
    permit: Permit,
) -> Event {
    tokio::select! {
        biased;
        opened = register(&context, caller, &open, permit) => match opened {
            Ok(opened) if !opened.channel.has_rate_limit() => Event::Opened(Box::new(opened)),
            Ok(_) | Err(_) => Event::MustLeave,
        },
        () = context.stopping().reached(Phase::Leaving) => Event::MustLeave,
    }
}

async fn register(
    context: &Arc<BrokerContext>,
    caller: Caller,
    open: &OpenPublish,
    permit: Permit,
) -> Result<Opened, RequestError> {
    let (lease, taken) = Lease::begin(context, permit);
    let found = open_for_publisher(context, &caller, open, false).await?;
    let incarnation = found.shard.incarnation();
    let lane = caller.connection.lane.index;
    let (inner, counted) = ShardPublisher::open(context, found.stream, found.shard, open, lane)?;
    let publisher = Publisher::new(inner, open, caller, lease);
    publisher.inner.unsealed().await?;
    Ok(Opened {
        channel: Channel {
            publisher: Arc::new(publisher),
            pending: PendingAcks::new(),
            is_evicted: false,
            _held: (counted, found.role_guard),
        },
        incarnation,
        watch: Watch {
            context: Arc::clone(context),
            grant: found.grant,
            taken,
        },
    })
}

pub(super) struct Channel {
    publisher: Arc<Publisher>,
    pending: PendingAcks,
    /// An evicted channel takes no batch, and lasts until the earlier ones are answered.
    is_evicted: bool,
    _held: (Permit, RoleGuard),
}

impl Channel {
    pub(super) fn opened_frame(&self, incarnation: Incarnation) -> Frame {
        self.publisher.opened_frame(incarnation)
    }

    pub(super) fn wake_ups(&self) -> impl Stream<Item = Event> + use<> {
        stream::unfold(Arc::clone(&self.publisher), |publisher| async move {
            publisher.inner.woken().await;
            Some((Event::Woken, publisher))
        })
    }

    pub(super) const fn is_evicted(&self) -> bool {
        self.is_evicted
    }

    /// Whether the client has all answers that it will get.
    pub(super) fn is_finished(&self) -> bool {
        self.is_evicted && self.pending.expected_acks() == 0
    }

    fn has_rate_limit(&self) -> bool {
        let spec = self.publisher.inner.stream().spec();
        spec.publish_bytes_per_second.is_some()
    }

    /// Whether the shard has ended, or the client has to learn of a change of the stream.
    pub(super) fn must_leave(&self) -> bool {
        self.publisher.reason_to_reopen().is_some() || self.has_rate_limit()
    }

    /// The error for batches that are still unanswered, if no further ack will come.
    pub(super) fn lost_acks(&self) -> Option<ErrorCode> {
        let has_stepped_down = self.publisher.inner.check_served() == Err(Ended::Term);
        has_stepped_down.then(|| RequestError::from(Ended::Term).refusal.code)
    }

    /// The memory for a batch of this size, if the shard takes it without waiting.
    pub(super) fn admit(&self, bytes: u32) -> Option<Permit> {
        let publisher = &*self.publisher;
        publisher.lease.begin_frame();
        let is_admitted = bytes as usize <= publisher.max_batch_bytes.min(MAX_CHANNEL_BATCH_BYTES)
            && self.pending.may_read_more()
            && !publisher.inner.context().memory().is_full()
            && matches!(publisher.inner.charge(bytes), Charge::Charged(Admission::Open));
        let in_flight = publisher.connection.in_flight();
        is_admitted.then(|| in_flight.try_acquire_many(bytes as usize))?
    }

    /// Gives a batch to the shard. If the future is dropped, the shard has not taken it.
    pub(super) async fn take(&mut self, bytes: BytesMut, permit: Permit) {
        let incoming = Incoming::Batch {
            bytes,
            condition: None,
            permit,
            read_at: self.publisher.inner.context().clock().now().0,
        };
        // Only a batch with a condition comes back.
        self.publisher.take(incoming, &mut self.pending).await;
        self.publisher.lease.end_frame();
    }

    /// Appends the acks that are due to `out`.
    pub(super) fn encode_acks(&mut self, id: ChannelId, out: &mut BytesMut) {
        self.publisher.empty_mailbox(&mut self.pending);
        if self.pending.are_gathered() {
            Frame::Channel(id).encode(out);
            self.pending.encode_into(out);
            self.publisher.observe_ack_time(&mut self.pending);
        }
        // Nobody watches the permit of an evicted channel, so that must not count as idle.
        if self.pending.expected_acks() == 0 && !self.is_evicted {
            self.publisher.lease.record_answered();
        }
    }

    /// Appends the notice to `out`, after the acks that are due.
    pub(super) fn evict(&mut self, id: ChannelId, out: &mut BytesMut) {
        self.is_evicted = true;
        self.encode_acks(id, out);
        let evicted = Evicted {
            channel: id,
            unanswered: self.pending.expected_acks(),
        };
        Frame::Evicted(evicted).encode(out);
    }
}
