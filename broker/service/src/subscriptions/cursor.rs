//! The one interface through which a subscription reads its shard: [`Cursor::poll`] and [`Cursor::changed`].
//!
//! A cursor of a memory stream reads only the ring. A cursor of a durable or quorum stream reads the ring while that has its next
//! batch, and the log otherwise. The task that serves a subscription does not know which kind it has.

use std::sync::{Arc, Weak};

use felix_catalogue::{MIN_WINDOW_BYTES, SlowSubscriberPolicy, StreamSpec};
use felix_core::{Attach, Delivery, Isolation, Source};
use felix_log::Conversion;
use felix_wire::{
    ErrorCode, Gap, GapReason, Offset, SlowPolicy, Snapshot, StreamName, Subscribe, SubscriptionName,
};
use tokio::sync::futures::Notified;

use crate::{
    auth::session::{Grant, Session},
    base::{
        metrics::{Metrics, log::skipped_in},
        request_error::RequestError,
    },
    context::BrokerContext,
    shards::{
        lookup::confirmed,
        shard::{Attached, ShardHandle},
        streams::Stream,
    },
    subscriptions::{log_cursor::LogCursor, named::Named},
};

/// The read position of one subscription in one shard. It borrows the shard, so that waiting for it costs no reference count.
pub struct Cursor<'a> {
    shard: &'a ShardHandle,
    kind: Kind<'a>,
    /// `None` while the broker reads for itself.
    client: Option<Client<'a>>,
}

/// The client that loses what the cursor does not deliver.
struct Client<'a> {
    session: Arc<Session>,
    stream: StreamName,
    name: Option<SubscriptionName>,
    /// `None` if the cursor's owner counts the gaps itself.
    metrics: Option<&'a Metrics>,
}

enum Kind<'a> {
    /// In a memory stream.
    Ring(Arc<Attached>),
    /// In a stream with a log. Boxed, so that the tasks of other subscriptions stay small.
    Log(Box<LogCursor<'a>>),
}

/// Where a cursor begins, and with which settings. The response to the subscriber reports them.
pub(crate) struct CursorStart {
    /// The first offset that the deliveries cover.
    pub(crate) from: Offset,
    /// `None` in a stream with a log, where a slow subscriber loses nothing.
    pub(crate) policy: Option<SlowPolicy>,
    /// In bytes; 0 in a stream with a log.
    pub(crate) window: u64,
    /// The horizon of the snapshot with which the subscription begins; 0 if it begins otherwise.
    pub(crate) first_horizon: Offset,
    /// See [`Subscribed::cutoff`](felix_wire::Subscribed::cutoff).
    pub(crate) cutoff: Offset,
}

/// Maximum bytes of batches for one poll. A poll returns at least one batch, even if that is larger.
#[derive(Clone, Copy)]
pub struct ReadCredit {
    /// For batches from the ring, which count with their plain length.
    pub ring: u64,
    /// For batches from the log, which count as the cursor's [`Conversion`](felix_log::Conversion) says. A read of the disk costs more,
    /// so it may be larger.
    pub log: u64,
}

impl<'a> Cursor<'a> {
    /// Opens a cursor at the requested start. A `named` subscription first claims its name, which sets its generation.
    pub(crate) async fn open(
        context: &'a BrokerContext,
        stream: &Stream,
        shard: &'a Arc<ShardHandle>,
        request: &Subscribe,
        named: Option<&mut Named>,
    ) -> Result<(Self, CursorStart), RequestError> {
        shard
            .check_snapshot(request.horizon.max(request.first_horizon))
            .await?;
        let opened = match (named, shard.disk_log()) {
            // Boxed, so that the tasks of other subscriptions stay small.
            (Some(named), _) => Box::pin(named.begin(context, stream, shard, request)).await,
            (None, Some(log)) => LogCursor::begin(context, shard, log, request).await,
            (None, None) => return Self::attach_to_ring(stream, shard, request),
        };
        let cursor = confirmed(shard, opened).await?;
        let started = CursorStart {
            from: cursor.next(),
            policy: None,
            window: 0,
            first_horizon: cursor.first_horizon(),
            cutoff: cursor.cutoff(),
        };
        let kind = Kind::Log(Box::new(cursor));
        Ok((
            Self {
                shard,
                kind,
                client: None,
            },
            started,
        ))
    }

    fn attach_to_ring(
        stream: &Stream,
        shard: &'a Arc<ShardHandle>,
        request: &Subscribe,
    ) -> Result<(Self, CursorStart), RequestError> {
        let (policy, window) = policy_and_window(request, &stream.spec())?;
        let (attached, from) = shard.attach(Attach {
            start: request.start,
            incarnation: request.incarnation,
            policy,
            window,
        })??;
        let started = CursorStart {
            from,
            policy: Some(policy),
            window,
            first_horizon: Offset::ZERO,
            cutoff: Offset::ZERO,
        };
        let kind = Kind::Ring(Arc::new(attached));
        Ok((
            Self {
                shard,
                kind,
                client: None,
            },
            started,
        ))
    }

    /// Fills the empty list `out` with the next batches and gaps, and returns where they were read. If it stays empty, wait for
    /// [`Self::changed`]. Fails once this broker no longer serves the shard.
    pub async fn poll(
        &mut self,
        credit: ReadCredit,
        out: &mut Vec<Delivery>,
    ) -> Result<Source, RequestError> {
        let source = match &mut self.kind {
            Kind::Ring(attached) => {
                attached.poll(credit.ring, out)?;
                Source::Ring
            }
            Kind::Log(cursor) => cursor.poll(credit, out).await?,
        };
        for delivery in out {
            if let Delivery::Gap(gap) = delivery {
                self.record_skipped(*gap);
            }
        }
        Ok(source)
    }

    /// From now on, the records that the cursor does not deliver count as lost by the client that has this grant.
    pub(crate) fn read_for(&mut self, context: &'a BrokerContext, grant: &Grant) {
        self.client = Some(Client {
            session: Arc::clone(&grant.session),
            stream: grant.stream.clone(),
            name: grant.group(),
            metrics: Some(&context.metrics),
        });
    }

    /// Like [`Self::read_for`], but only for the records that it drops.
    pub(crate) fn drop_for(&mut self, session: &Arc<Session>, stream: &StreamName) {
        self.client = Some(Client {
            session: Arc::clone(session),
            stream: stream.clone(),
            name: None,
            metrics: None,
        });
    }

    /// Dropped records are left out here, because they count before their gap is polled.
    fn record_skipped(&self, gap: Gap) {
        let Some(client) = &self.client else { return };
        let (Some(metrics), Some(reason)) = (client.metrics, reason_of_skip(gap)) else {
            return;
        };
        client
            .session
            .record_loss(&client.stream, client.name.as_ref(), reason, skipped_in(gap));
        // The reads of a log count their gaps themselves.
        if self.attached().is_some() {
            metrics.observe_gap(gap);
        }
    }

    /// The cursor's attachment to the ring, for as long as the cursor lives; dangling in a stream with a log.
    pub(crate) fn weakly_attached(&self) -> Weak<Attached> {
        match &self.kind {
            Kind::Ring(attached) => Arc::downgrade(attached),
            Kind::Log(_) => Weak::new(),
        }
    }

    /// The frame that has to precede the deliveries of the last poll, if they are the first from a snapshot.
    pub(crate) fn take_snapshot_frame(&mut self) -> Option<Snapshot> {
        match &mut self.kind {
            Kind::Ring(..) => None,
            Kind::Log(cursor) => cursor.take_snapshot_frame(),
        }
    }

    /// Completes when a poll may have a new result. Call it before the poll, so that a batch which arrives in between is not missed.
    pub(crate) fn changed(&self) -> Notified<'a> {
        self.shard.readers().notified()
    }

    /// Like [`Self::changed`], but new batches do not complete it: only the end of the shard on this broker does.
    pub(crate) fn ended(&self) -> Notified<'a> {
        self.shard.ended().notified()
    }

    /// Skips the offsets below `offset`, in which no record matches the subscription's filter. The shard does that itself for a
    /// cursor in the ring.
    pub(super) fn skip_to(&mut self, offset: Offset) {
        if let Kind::Log(cursor) = &mut self.kind {
            cursor.skip_to(offset);
        }
    }

    /// Says what the next polls of a log return. The cursor of a memory stream ignores it.
    pub fn set_reading(&mut self, isolation: Isolation, conversion: Conversion) {
        if let Some(cursor) = self.in_log() {
            cursor.set_isolation(isolation);
            cursor.set_conversion(conversion);
        }
    }

    /// `None` in a memory stream.
    pub(crate) fn in_log(&mut self) -> Option<&mut LogCursor<'a>> {
        match &mut self.kind {
            Kind::Ring(..) => None,
            Kind::Log(cursor) => Some(cursor),
        }
    }

    /// The cursor's attachment to the ring; `None` in a stream with a log.
    pub(super) fn attached(&self) -> Option<&Attached> {
        match &self.kind {
            Kind::Ring(attached) => Some(attached),
            Kind::Log(_) => None,
        }
    }

    /// The cursor's attachment to the ring, if it has the policy `block` and so can make publishers wait.
    pub(crate) fn blocking(&self) -> Option<&Arc<Attached>> {
        if let Kind::Ring(attached) = &self.kind
            && attached.policy == SlowPolicy::Block
        {
            Some(attached)
        } else {
            None
        }
    }

    /// Whether a transaction was open at the last poll.
    pub(crate) fn has_met_transaction(&self) -> bool {
        matches!(&self.kind, Kind::Log(cursor) if cursor.has_met_transaction)
    }

    /// Whether it has undelivered records that exist only in memory, and would be lost if the process ended.
    pub(crate) fn would_lose_records(&self) -> bool {
        matches!(&self.kind, Kind::Ring(attached) if attached.has_more())
    }
}

impl Drop for Cursor<'_> {
    fn drop(&mut self) {
        if let (Some(client), Some(attached)) = (&self.client, self.attached()) {
            client
                .session
                .record_loss(&client.stream, None, attached.policy.as_str(), attached.detach());
        }
    }
}

/// The name under which the records of a gap are listed as lost. `None` if they were dropped, or are those of a former incarnation.
pub(crate) fn reason_of_skip(gap: Gap) -> Option<&'static str> {
    if gap.reason == GapReason::NotKept {
        Some("not_kept")
    } else {
        (gap.reason == GapReason::Damaged).then_some("damaged")
    }
}

/// The slow-subscriber policy and the window of a subscription: those that it asks for, otherwise the stream's.
pub(super) fn policy_and_window(
    request: &Subscribe,
    spec: &StreamSpec,
) -> Result<(SlowPolicy, u64), RequestError> {
    let default = match spec.slow_subscriber.policy {
        SlowSubscriberPolicy::DropNew => SlowPolicy::DropNew,
        SlowSubscriberPolicy::DropOld => SlowPolicy::DropOld,
        SlowSubscriberPolicy::Block => SlowPolicy::Block,
    };
    let policy = request.policy.unwrap_or(default);
    if policy == SlowPolicy::Block && !spec.slow_subscriber.allow_block {
        let message =
            "the stream does not let subscriptions make publishers wait; set slowSubscriber.allowBlock";
        return Err(RequestError::new(ErrorCode::PolicyNotAllowed, message));
    }
    let window = if request.window == 0 {
        spec.slow_subscriber.window_bytes
    } else {
        request.window
    };
    Ok((
        policy,
        window.clamp(MIN_WINDOW_BYTES.min(spec.ring_bytes), spec.ring_bytes),
    ))
}
