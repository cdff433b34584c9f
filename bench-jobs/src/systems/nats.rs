//! Publishing and subscribing with the NATS client.
//!
//! Core NATS acknowledges nothing, and drops messages for a slow subscriber. These are the same as for other targets: TLS, the
//! verification of every value, and the limit by which publishers may be ahead of the slowest subscriber, so that nothing is dropped.
//! Where Felix waits for an acknowledgement, core NATS waits until its client has flushed.
//!
//! JetStream, with a stream in memory, acknowledges each message once the server has it, and an ordered consumer asks again
//! for what it missed. With a durable stream it acknowledges once the message is synced.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use async_nats::ConnectOptions;
use async_nats::jetstream::consumer::{DeliverPolicy, push};
use async_nats::jetstream::context::{ContextBuilder, PublishAckFuture};
use async_nats::jetstream::stream::{Config, DiscardPolicy, StorageType};
use async_nats::jetstream::{self, Context as JetStream};
use bytes::{Bytes, BytesMut};
use felix_latency::Class;
use felix_latency::clock::now_ns;
use felix_latency::engine::felix::UNANSWERED_BATCHES;
use felix_latency::engine::load::Span;
use felix_latency::engine::meter::Meter;
use felix_latency::engine::pace::Pace;
use felix_latency::engine::payload::Pattern;
use felix_latency::engine::subscribers::{Consume, RECORDS_PER_CLOCK, counts};
use futures::{FutureExt, Stream, StreamExt};
use tokio::task::JoinSet;

use crate::access::Access;
use crate::plan::{Case, Target};
use crate::stream::STREAM;
use crate::stream::{RETAINED_BYTES, RETAINED_BYTES_PER_REPLICA, stream_spec};

/// The subject that is measured.
pub(crate) const SUBJECT: &str = "felix.bench";

/// Minimum capacity of a subscription's channel, in messages.
const CHANNEL: usize = 1 << 20;

/// Maximum number of unacknowledged messages before a publisher awaits the oldest ack: as many as with Felix in batches of 64. The
/// client's own limit is twice that, or the client would block on acks that nobody awaits.
const UNANSWERED: usize = UNANSWERED_BATCHES * 64;

/// Timeout for three servers to elect their leaders.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval at which they are polled meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout for one such request, because servers without a leader may not respond at all.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// Whether this program can measure NATS.
pub(crate) const AVAILABLE: bool = true;

/// A publisher's connection.
#[derive(Clone)]
pub(crate) struct Publisher {
    client: async_nats::Client,
    /// The JetStream context, if the server acknowledges.
    acks: Option<Box<JetStream>>,
}

/// A subscriber's connection and subscription.
pub(crate) struct Subscriber {
    _client: async_nats::Client,
    subscription: Subscription,
}

enum Subscription {
    Core(async_nats::Subscriber),
    Ordered(Box<push::Ordered>),
}

fn install_cryptography() {
    // A provider may be installed already, which is then the same one.
    rustls::crypto::CryptoProvider::clone(&felix_tls::provider())
        .install_default()
        .ok();
}

pub(crate) async fn connect_with_tls(
    options: ConnectOptions,
    access: &Access,
) -> anyhow::Result<async_nats::Client> {
    install_cryptography();
    let options = options.add_root_certificates(access.ca.clone()).require_tls(true);
    let connected = options.connect(format!("tls://{}", access.address)).await;
    connected.context("connecting to NATS")
}

async fn connect(case: &Case, access: &Access) -> anyhow::Result<async_nats::Client> {
    // All that is in flight fits into a subscription's channel, so that the client drops nothing.
    let channel = usize::try_from(case.in_flight())?.max(CHANNEL);
    let options = ConnectOptions::new().subscription_capacity(channel);
    if case.target != Target::NatsPlain {
        return connect_with_tls(options, access).await;
    }
    install_cryptography();
    let connected = options.connect(format!("nats://{}", access.address)).await;
    connected.context("connecting to NATS")
}

pub(crate) async fn open(case: &Case, access: &Access) -> anyhow::Result<Publisher> {
    let client = connect(case, access).await?;
    let acks = (case.target == Target::JetStream).then(|| {
        let context = ContextBuilder::new().max_ack_inflight(2 * UNANSWERED);
        Box::new(context.build(client.clone()))
    });
    Ok(Publisher { client, acks })
}

/// Subscribes, and returns once the server has registered the subscription.
pub(crate) async fn subscribe(case: &Case, access: &Access) -> anyhow::Result<Subscriber> {
    let client = connect(case, access).await?;
    let subscription = if case.target == Target::JetStream {
        Subscription::Ordered(Box::new(consume(&client, case.class).await?))
    } else {
        Subscription::Core(subscribe_to_core(&client).await?)
    };
    Ok(Subscriber {
        _client: client,
        subscription,
    })
}

fn stream_config(class: Class) -> anyhow::Result<Config> {
    // The stream retains as many bytes as Felix's does.
    let (storage, kept, num_replicas) = match class {
        Class::Memory => (StorageType::Memory, stream_spec(class).ring_bytes, 1),
        Class::Durable => (StorageType::File, RETAINED_BYTES, 1),
        Class::Quorum => (StorageType::File, RETAINED_BYTES_PER_REPLICA, 3),
    };
    Ok(Config {
        name: STREAM.into(),
        subjects: vec![SUBJECT.into()],
        storage,
        num_replicas,
        max_bytes: kept.try_into()?,
        discard: DiscardPolicy::Old,
        ..Config::default()
    })
}

/// Creates the stream on three servers that are named by their numbers, and returns the one that leads it.
pub(crate) async fn create_replicated_stream(servers: &[Access]) -> anyhow::Result<Access> {
    let client = connect_with_tls(ConnectOptions::new(), &servers[0]).await?;
    let (context, began) = (
        ContextBuilder::new().timeout(REQUEST_TIMEOUT).build(client),
        Instant::now(),
    );
    loop {
        match create_and_find_leader(&context).await {
            Ok(number) => return servers.get(number).cloned().context("an unknown server leads"),
            Err(error) if began.elapsed() > ELECTION_TIMEOUT => {
                return Err(error.context("creating a stream with three replicas"));
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

async fn create_and_find_leader(context: &JetStream) -> anyhow::Result<usize> {
    let stream = context
        .get_or_create_stream(stream_config(Class::Quorum)?)
        .await?;
    let group = stream
        .cached_info()
        .cluster
        .as_ref()
        .context("the servers are no cluster")?;
    let followers = group.replicas.iter().filter(|replica| replica.current).count();
    anyhow::ensure!(followers == 2, "only {followers} of 2 followers have caught up");
    Ok(group
        .leader
        .as_ref()
        .context("the stream has no leader")?
        .parse()?)
}

async fn consume(client: &async_nats::Client, class: Class) -> anyhow::Result<push::Ordered> {
    // The first subscriber creates the stream.
    let stream = jetstream::new(client.clone())
        .get_or_create_stream(stream_config(class)?)
        .await?;
    let consumer = push::OrderedConfig {
        deliver_subject: client.new_inbox(),
        deliver_policy: DeliverPolicy::New,
        ..push::OrderedConfig::default()
    };
    Ok(stream.create_consumer(consumer).await?.messages().await?)
}

async fn subscribe_to_core(client: &async_nats::Client) -> anyhow::Result<async_nats::Subscriber> {
    let mut subscription = client.subscribe(SUBJECT).await?;
    // The server handles a connection's commands in order, so a message to ourselves proves that the subscription is registered.
    let probe = client.new_inbox();
    let mut back = client.subscribe(probe.clone()).await?;
    client.publish(probe, Bytes::new()).await?;
    back.next()
        .await
        .context("the NATS server closed the connection")?;
    back.unsubscribe().await?;
    client.flush().await?;
    // Nothing is published before all have subscribed.
    debug_assert!(subscription.next().now_or_never().is_none());
    Ok(subscription)
}

impl Consume for Subscriber {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        match &mut self.subscription {
            Subscription::Core(messages) => {
                consume_values(messages.map(|message| Ok(message.payload)), meter).await?;
            }
            Subscription::Ordered(messages) => {
                let values = messages.map(|message| Ok(message?.message.payload));
                consume_values(values, meter).await?;
            }
        }
        anyhow::bail!("the NATS server closed a subscription")
    }
}

async fn consume_values(
    mut values: impl Stream<Item = anyhow::Result<Bytes>> + Unpin,
    meter: &mut Meter,
) -> anyhow::Result<()> {
    while let Some(mut value) = values.next().await {
        let (now, mut taken) = (now_ns(), 1);
        loop {
            meter.record(0, &value?, now);
            if taken == RECORDS_PER_CLOCK {
                break;
            }
            match values.next().now_or_never().flatten() {
                Some(more) => value = more,
                None => break,
            }
            taken += 1;
        }
        meter.report_progress();
    }
    Ok(())
}

impl Publisher {
    /// Passes a message to the client. Returns its pending ack, if the server acknowledges.
    async fn send(&self, value: Bytes) -> anyhow::Result<Option<PublishAckFuture>> {
        let Some(acks) = &self.acks else {
            self.client.publish(SUBJECT, value).await?;
            return Ok(None);
        };
        Ok(Some(acks.publish(SUBJECT, value).await?))
    }

    /// Waits for all outstanding acks, or with core NATS until the client has flushed.
    async fn await_acks(&self, unanswered: &mut VecDeque<PublishAckFuture>) -> anyhow::Result<()> {
        if self.acks.is_none() {
            self.client.flush().await?;
        }
        for ack in unanswered.drain(..) {
            ack.await?;
        }
        Ok(())
    }
}

/// Publishes a span. Returns how many messages each publisher has sent.
pub(crate) async fn publish(
    publisher: &mut Publisher,
    pattern: &Arc<Pattern>,
    case: &Case,
    span: Span,
    pace: &Arc<Pace>,
) -> anyhow::Result<Vec<u64>> {
    if case.publishers > 1 {
        return publish_concurrently(publisher, pattern, case, span, pace).await;
    }
    let mut values = pattern.values(0);
    let (length, mut sent, mut unflushed) = (case.value_bytes(), span.from, 0);
    let mut unanswered = VecDeque::new();
    while let Some(end) = span.end_of_batch(sent, case.batch) {
        pace.wait_until_allowed(end).await?;
        let now = now_ns();
        // One buffer for the whole batch; each message is a slice of it.
        let mut buffer = BytesMut::with_capacity(length * case.batch as usize);
        for sequence in sent..end {
            buffer.extend_from_slice(values.write(sequence, now));
        }
        let mut buffer = buffer.freeze();
        while !buffer.is_empty() {
            if unanswered.len() == UNANSWERED
                && let Some(oldest) = unanswered.pop_front()
            {
                oldest.await?;
            }
            unanswered.extend(publisher.send(buffer.split_to(length)).await?);
        }
        unflushed += end - sent;
        sent = end;
        if case.acked {
            publisher.await_acks(&mut unanswered).await?;
            pace.wait_until_allowed(sent + 1).await?;
        } else if case.flush_every > 0 && unflushed >= case.flush_every {
            publisher.client.flush().await?;
            unflushed = 0;
        }
    }
    publisher.await_acks(&mut unanswered).await?;
    Ok(vec![sent])
}

async fn publish_concurrently(
    publisher: &Publisher,
    pattern: &Arc<Pattern>,
    case: &Case,
    span: Span,
    pace: &Arc<Pace>,
) -> anyhow::Result<Vec<u64>> {
    let total = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    for number in 0..case.publishers {
        let (publisher, mut values) = (publisher.clone(), pattern.values(number as u32));
        let (total, pace) = (total.clone(), pace.clone());
        let most_unanswered = case.unanswered;
        tasks.spawn(async move {
            let mut sent = span.from;
            let mut unanswered = VecDeque::new();
            while let Some(end) = span.end_of_batch(sent, 1) {
                // Relaxed is enough: no other memory depends on this count, and a stale value only delays the pacing.
                pace.wait_until_allowed(total.fetch_add(1, Ordering::Relaxed) + 1)
                    .await?;
                let value = Bytes::copy_from_slice(values.write(sent, now_ns()));
                unanswered.extend(publisher.send(value).await?);
                sent = end;
                if unanswered.len() as u64 > most_unanswered
                    && let Some(oldest) = unanswered.pop_front()
                {
                    oldest.await?;
                }
                // Core NATS sends no acks, so its client's flush takes their place.
                if publisher.acks.is_none() && sent.is_multiple_of(most_unanswered + 1) {
                    publisher.client.flush().await?;
                }
            }
            publisher.await_acks(&mut unanswered).await?;
            anyhow::Ok((number, sent))
        });
    }
    counts(tasks, case.publishers).await
}
