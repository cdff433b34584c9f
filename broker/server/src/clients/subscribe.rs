//! Serves one subscription: asks its cursor what comes next, hands the bytes to QUIC as they are stored, and waits for more.

mod write;

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_catalogue::{MIN_WINDOW_BYTES, SlowSubscriberPolicy, StreamSpec};
use felix_core::{Attach, Delivery, MAX_BATCHES_PER_POLL, Source};
use felix_quic::SendStream;
use felix_wire::{ErrorCode, Frame, MAX_REQUEST_BYTES, SlowPolicy, Subscribe, Subscribed, SubscribedNamed};
use tokio::time;

use crate::{
    auth::{report::Progress, session::Grant},
    base::{
        metrics::Limit,
        request_error::{RequestError, close_code},
        shutdown::Phase,
    },
    clients::{
        connections::{Entered, InUse, Use},
        context::ClientContext,
        door::{Caller, Opened, open_shard},
        frames::{FrameError, FrameReader},
        patience::{Patience, Watched},
        refusal::{encode, refuse, write_frame},
        turns::Line,
    },
    shards::{
        lookup::confirmed,
        memory_account::Batches,
        shard::{Attached, ShardHandle},
    },
    subscriptions::{
        log_cursor::LogCursor,
        named::{self, Named},
    },
};
use write::{MAX_HEADS_BYTES, Write};

/// Most bytes of batches in one write. While QUIC has no room, the write holds them in addition to the subscription's window.
const MAX_WRITE_BYTES: u64 = 256 << 10;
/// Most bytes of batches in one write while memory is full.
const MAX_SHORT_WRITE_BYTES: u64 = 16 << 10;
/// After this time, a write that waits for QUIC counts the batches in it that other writes may hold too. Each of them has to be looked
/// up, and few writes wait for so long.
const COUNTED_AFTER: Duration = Duration::from_millis(50);
/// A subscription that makes publishers wait, by its policy or by what it holds, has to take so many bytes a second.
const BLOCK_FLOOR: u64 = 16 << 10;

/// Serves a subscription until its stream ends.
pub(crate) async fn serve(
    broker: Arc<ClientContext>,
    caller: Caller,
    request: Subscribe,
    mut named: Option<Named>,
    (mut send, mut reader): (SendStream, FrameReader),
) {
    // This comes first, so that a subscription without a place takes no name from another.
    let Some(_counted) = broker.subscriptions.enter() else {
        broker.limits.note_refusal(Limit::Subscriptions);
        let refused = RequestError::new(
            ErrorCode::TooManySubscriptions,
            "the broker has as many subscriptions as it may",
        );
        return refuse(&broker, &mut send, reader.stream(), refused).await;
    };
    let opened = Subscription::open(&broker, caller, &request, named.as_mut()).await;
    let (mut subscription, subscribed, _in_use, mut grant) = match opened {
        Ok(opened) => opened,
        Err(refused) => {
            if refused.refusal.code == ErrorCode::TooManySubscriptions {
                broker.limits.note_refusal(Limit::Subscriptions);
            }
            return refuse(&broker, &mut send, reader.stream(), refused).await;
        }
    };
    let answer = match &named {
        Some(Named { generation, .. }) => Frame::SubscribedNamed(SubscribedNamed {
            generation: *generation,
            subscribed,
        }),
        None => Frame::Subscribed(subscribed),
    };
    let name_lost = named::lost(named.as_ref(), Arc::clone(&subscription.shard));
    let patience = subscription.patience();
    let served = tokio::select! {
        refused = grant.revoked() => Err(refused),
        served = subscription.begin(&answer, &mut send, &mut reader) => served,
        refused = name_lost => Err(refused),
        () = patience => Err(RequestError::new(
            ErrorCode::TooSlow,
            "the subscription reads too slowly for a policy that makes publishers wait",
        )),
    };
    let cut = subscription.writing;
    // The place in the shard is given up first: publishers may be waiting for it.
    drop((subscription, grant));
    match served {
        Ok(()) => {
            send.finish();
        }
        // Inside a frame another one would be read as a part of it. There is no room for one either.
        Err(refused) if cut => {
            send.reset(close_code(refused.refusal.code));
        }
        Err(refused) if refused.refusal.code == ErrorCode::ShuttingDown => {
            send.write_chunk(encode(&refused.frame())).await.ok();
            send.finish();
            // What was delivered shall arrive before the connection is closed.
            send.stopped().await;
        }
        Err(refused) => refuse(&broker, &mut send, reader.stream(), refused).await,
    }
}

/// Where a subscription stands.
enum Cursor {
    /// In a memory stream, with its policy for being slow.
    Ring(Arc<Attached>, SlowPolicy),
    /// In a durable stream.
    Log(Box<LogCursor>),
}

impl Cursor {
    /// The place of a subscription that makes publishers wait.
    const fn blocking(&self) -> Option<&Arc<Attached>> {
        if let Self::Ring(attached, SlowPolicy::Block) = self {
            Some(attached)
        } else {
            None
        }
    }

    /// Whether there are records for it that the end of the process would take away.
    fn would_lose_records(&self) -> bool {
        matches!(self, Self::Ring(attached, _) if attached.has_more())
    }
}

/// A subscription on one shard.
struct Subscription {
    broker: Arc<ClientContext>,
    connection: Arc<Entered>,
    shard: Arc<ShardHandle>,
    cursor: Cursor,
    progress: Arc<Progress>,
    /// Bytes that QUIC has taken from this subscription.
    taken: Arc<AtomicU64>,
    /// Bytes that the client allows to be sent in all. `None` if only QUIC limits them.
    credit: Option<u64>,
    sent: u64,
    /// A write is under way: the stream may stand in the middle of a frame.
    writing: bool,
    /// Kept for its allocation.
    deliveries: Vec<Delivery>,
}

impl Subscription {
    async fn open(
        broker: &Arc<ClientContext>,
        caller: Caller,
        request: &Subscribe,
        named: Option<&mut Named>,
    ) -> Result<(Self, Subscribed, InUse, Grant), RequestError> {
        let asked = (&request.stream, request.shard);
        let Opened {
            stream,
            shard,
            in_use,
            grant,
        } = open_shard(broker, &caller, asked, Use::Subscribe).await?;
        let begun = match (named, shard.disk_log()) {
            // Boxed, so that the tasks of other subscriptions stay small.
            (Some(named), _) => {
                Some(Box::pin(named.begin(&broker.subscription_context, &stream, &shard, request)).await)
            }
            (None, Some(log)) => {
                Some(LogCursor::begin(&broker.subscription_context, &shard, log, request).await)
            }
            (None, None) => None,
        };
        let (from, policy, window, cursor) = if let Some(begun) = begun {
            let cursor = confirmed(&shard, begun).await?;
            (cursor.next(), None, 0, Cursor::Log(Box::new(cursor)))
        } else {
            let (policy, window) = terms(request, &stream.spec())?;
            let (attached, from) = shard.attach(Attach {
                start: request.start,
                incarnation: request.incarnation,
                policy,
                window,
            })??;
            stream.record_policy(policy);
            (
                from,
                Some(policy),
                window,
                Cursor::Ring(Arc::new(attached), policy),
            )
        };
        let subscribed = Subscribed {
            incarnation: shard.incarnation,
            from,
            policy,
            window,
            owner: broker.as_owner(),
        };
        let subscription = Self {
            broker: Arc::clone(broker),
            connection: caller.connection,
            progress: Progress::new(&shard, from),
            shard,
            cursor,
            taken: Arc::default(),
            credit: (request.credit > 0).then_some(request.credit),
            sent: 0,
            writing: false,
            deliveries: Vec::new(),
        };
        grant.show(Arc::clone(&subscription.progress));
        Ok((subscription, subscribed, in_use, grant))
    }

    /// Says what is in force, then serves.
    async fn begin(
        &mut self,
        answer: &Frame,
        send: &mut SendStream,
        reader: &mut FrameReader,
    ) -> Result<(), RequestError> {
        // Stays set where this is dropped.
        self.writing = true;
        let written = write_frame(&self.broker, send, answer).await;
        self.writing = false;
        if written {
            self.serve(send, reader).await
        } else {
            // The subscriber has left, or does not even read this.
            Ok(())
        }
    }

    /// Delivers until the subscriber leaves or the broker stops.
    async fn serve(&mut self, send: &mut SendStream, reader: &mut FrameReader) -> Result<(), RequestError> {
        let shard = Arc::clone(&self.shard);
        let draining = self.broker.stopping.reached(Phase::Draining);
        tokio::pin!(draining);
        let mut drains = false;
        loop {
            let frame = reader.control(MAX_REQUEST_BYTES);
            tokio::pin!(frame);
            let frame = loop {
                // Made before looking, so that it also wakes for what comes between looking and waiting.
                let woken = if self.credit_left() == 0 {
                    // Without credit nothing can be sent, so a new batch need not wake this subscription. There may be thousands.
                    shard.ended().notified()
                } else {
                    shard.readers().notified()
                };
                if self.deliver(send).await?.is_some() {
                    continue;
                }
                // If there is more to deliver, it waits for credit.
                if drains && !self.cursor.would_lose_records() {
                    return Err(RequestError::stopping());
                }
                tokio::select! {
                    () = woken => {}
                    frame = &mut frame => break frame,
                    // The last records and the news that the broker stops may come at the same time. The records go first.
                    () = &mut draining, if !drains => drains = true,
                }
            };
            match frame {
                Ok(Frame::Credit(more)) => self.credit = self.credit.map(|limit| limit.max(more.limit)),
                Ok(other) => {
                    let message = format!(
                        "a {:?} frame has no place on a subscription's stream",
                        other.kind()
                    );
                    return Err(RequestError::new(ErrorCode::ProtocolViolation, message));
                }
                Err(FrameError::End | FrameError::Read(_)) => return Ok(()),
                Err(error @ (FrameError::Cut | FrameError::Decode(_))) => return Err(error.into()),
            }
        }
    }

    fn credit_left(&self) -> u64 {
        self.credit
            .map_or(u64::MAX, |limit| limit.saturating_sub(self.sent))
    }

    /// Sends what can be sent at once; `None` if there was nothing.
    async fn deliver(&mut self, send: &mut SendStream) -> Result<Option<()>, RequestError> {
        let credit = self.credit_left();
        if credit == 0 {
            self.shard.check_served()?;
            return Ok(None);
        }
        let most = if self.broker.memory.is_full() {
            MAX_SHORT_WRITE_BYTES
        } else {
            MAX_WRITE_BYTES
        };
        // What stands before the batches uses up credit too. While there is any credit left, one frame may go beyond it.
        let for_batches = credit.saturating_sub(MAX_HEADS_BYTES).clamp(1, most);
        let source = match &mut self.cursor {
            Cursor::Ring(attached, _) => attached
                .poll(for_batches, &mut self.deliveries)
                .map(|()| Source::Ring)?,
            Cursor::Log(cursor) => {
                cursor
                    .poll(
                        &self.broker.subscription_context,
                        credit,
                        for_batches,
                        &mut self.deliveries,
                    )
                    .await?
            }
        };
        if self.deliveries.is_empty() {
            return Ok(None);
        }
        let write = Write::of(&mut self.deliveries, source);
        // A read of the log may have brought thousands of small batches.
        self.deliveries.shrink_to(MAX_BATCHES_PER_POLL);
        self.sent += write.deliver_bytes;
        self.write(send, write, source).await?;
        tokio::task::consume_budget().await;
        Ok(Some(()))
    }

    async fn write(
        &mut self,
        send: &mut SendStream,
        mut write: Write,
        source: Source,
    ) -> Result<(), RequestError> {
        // The number is only compared with earlier values of itself, so no order with other memory is needed.
        let taken = |bytes| {
            self.taken.fetch_add(bytes as u64, Relaxed);
        };
        let turns = self.connection.turns();
        let line = if self.credit.is_some_and(|limit| self.sent <= limit) {
            Line::Sure
        } else {
            Line::Usual
        };
        let (own, shared) = (write.own_bytes, std::mem::take(&mut write.shared));
        // Stays set where this is dropped.
        self.writing = true;
        let written = tokio::select! {
            biased;
            written = turns.write(send, &mut write.chunks, line, taken) => written,
            // This is polled only if QUIC has no room at once.
            () = self.hold(own, shared, source) => return Err(self.in_the_way()),
        };
        self.writing = false;
        written.map_err(|error| RequestError::new(ErrorCode::ProtocolViolation, error.to_string()))?;
        if let Some(next) = write.next {
            self.progress.advance(next);
        }
        let latency = write
            .oldest
            .map(|oldest| self.broker.clock.now().0.saturating_sub(oldest.0));
        self.broker
            .metrics
            .observe_delivered(write.records, write.bytes, latency);
        Ok(())
    }

    /// Counts what a write holds while QUIC has no room for it. Ends when others have waited for that memory for too long.
    async fn hold(&self, own_bytes: u64, shared: Batches, source: Source) {
        let (memory, reads) = (&self.broker.memory, &self.broker.subscription_context.disk_reads);
        let unsent = (source == Source::Log).then(|| reads.hold(own_bytes));
        let mut held = memory.hold(own_bytes);
        time::sleep(COUNTED_AFTER).await;
        held.share(self.shard.holder(), shared);
        let mut patience = Patience::new(self.broker.block_timeout, BLOCK_FLOOR);
        let others_wait = || memory.keeps_publishers_out() || (unsent.is_some() && reads.are_held_up());
        let look = || (others_wait(), self.taken.load(Relaxed));
        while patience.watch(look).await == Watched::StandsAside {}
    }

    /// Says that the subscription reads too slowly while memory is full. If its policy loses nothing, its user has to know that it was
    /// too slow. The others go on by themselves and are told what they lost.
    fn in_the_way(&self) -> RequestError {
        let code = match self.cursor.blocking() {
            Some(_) => ErrorCode::TooSlow,
            None => ErrorCode::Overloaded,
        };
        RequestError::new(code, "the subscription reads too slowly while memory is used up")
    }

    /// Ends when the subscription has made publishers wait for too long, which only one of policy `block` does.
    fn patience(&self) -> impl Future<Output = ()> + use<> {
        let (attached, taken) = (self.cursor.blocking().cloned(), Arc::clone(&self.taken));
        let mut patience = Patience::new(self.broker.block_timeout, BLOCK_FLOOR);
        async move {
            let Some(attached) = attached else {
                return std::future::pending().await;
            };
            let mut waits = 0;
            loop {
                // Subscriptions have no timer until publishers wait. With thousands of them, timers would keep the lane busy.
                attached.publishers_wait().await;
                let look = || (attached.blocks_publishers(&mut waits), taken.load(Relaxed));
                if patience.watch(look).await == Watched::IsTooSlow {
                    return;
                }
            }
        }
    }
}

/// The policy and the window that hold for a subscription: its own if it asks for some, otherwise the stream's.
fn terms(request: &Subscribe, spec: &StreamSpec) -> Result<(SlowPolicy, u64), RequestError> {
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
