//! Publishing and subscribing with JetStream, over TLS.
//!
//! A stream in memory acknowledges each message once the server has it, and a durable one once the message is synced. A batch is as
//! many messages, sent without waiting between them. An ordered consumer asks again for what it missed. Workers share the pull
//! consumer of a work queue, and acknowledge each message without waiting for the server, as members of a Felix group do.

use std::time::{Duration, Instant};

use anyhow::Context;
use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, pull, push};
use async_nats::jetstream::context::{ContextBuilder, PublishAckFuture};
use async_nats::jetstream::stream::{Config, DiscardPolicy, RetentionPolicy, StorageType};
use async_nats::jetstream::{self, Context as JetStream};
use async_nats::{Client, ConnectOptions};
use felix_latency::Class;
use felix_latency::engine::load::Load;
use felix_latency::engine::meter::Meter;
use felix_latency::engine::publishers::{Outgoing, Publishers, Sender};
use felix_latency::engine::subscribers::{Consume, Subscriber};
use futures::StreamExt;

use super::nats::{SUBJECT, connect, connect_to, messages};
use crate::access::Access;
use crate::plan::{Case, Pattern, UNACKNOWLEDGED_JOBS};
use crate::stream::{RETAINED_BYTES, RETAINED_BYTES_PER_REPLICA, STREAM, stream_spec};

/// Timeout for an ack. The client's default is too short for a disk that syncs each message by itself.
const ACK_TIMEOUT: Duration = Duration::from_secs(60);

/// The time after which a job is redelivered: the default of a Felix member.
const ACK_WAIT: Duration = Duration::from_secs(5 * 60);

/// Timeout for three servers to elect their leaders.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval at which they are polled meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Timeout for one such request, because servers without a leader may not respond at all.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(crate) struct Publisher {
    context: JetStream,
    value_bytes: usize,
}

impl Publisher {
    pub(crate) fn new(client: Client, load: &Load) -> Self {
        // The client's own limit must not be reached, or it would block on acks that nobody awaits.
        let unanswered = (load.unanswered + 1) * load.batch as usize * load.publishers;
        let context = ContextBuilder::new()
            .timeout(ACK_TIMEOUT)
            .max_ack_inflight(2 * unanswered);
        Self {
            context: context.build(client),
            value_bytes: load.value_bytes,
        }
    }
}

pub(super) async fn publishers(case: &Case, access: &Access) -> anyhow::Result<Publishers> {
    let publisher = Publisher::new(connect(case, access).await?, &case.load());
    Ok(Publishers::new(vec![publisher; case.publishers], case.load()))
}

impl Sender for Publisher {
    type Pending = Vec<PublishAckFuture>;

    async fn send(&mut self, batch: Outgoing<'_>) -> anyhow::Result<Self::Pending> {
        let mut acks = Vec::with_capacity(batch.records() as usize);
        for message in messages(batch, self.value_bytes) {
            acks.push(self.context.publish(SUBJECT, message).await?);
        }
        Ok(acks)
    }

    async fn wait(&mut self, acks: Self::Pending) -> anyhow::Result<u64> {
        let mut sequence = 0;
        for ack in acks {
            sequence = ack.await?.sequence;
        }
        Ok(sequence)
    }
}

pub(super) async fn subscriber(case: &Case, access: &Access) -> anyhow::Result<Subscriber> {
    let client = connect(case, access).await?;
    if case.pattern == Pattern::Work {
        return Ok(Box::new(worker(case, client).await?));
    }
    let consumer = push::OrderedConfig {
        deliver_subject: client.new_inbox(),
        deliver_policy: DeliverPolicy::New,
        ..push::OrderedConfig::default()
    };
    // The first subscriber creates the stream.
    let stream = jetstream::new(client)
        .get_or_create_stream(stream_config(case.class)?)
        .await?;
    Ok(Box::new(Ordered(
        stream.create_consumer(consumer).await?.messages().await?,
    )))
}

struct Ordered(push::Ordered);

impl Consume for Ordered {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        while let (Some(message), now) = meter.next(self.0.next()).await {
            meter.record(0, &message?.payload, now);
        }
        anyhow::bail!("the NATS server closed a subscription")
    }
}

async fn worker(case: &Case, client: Client) -> anyhow::Result<Worker> {
    let work_queue = Config {
        retention: RetentionPolicy::WorkQueue,
        ..stream_config(case.class)?
    };
    let stream = jetstream::new(client).get_or_create_stream(work_queue).await?;
    let consumer = pull::Config {
        durable_name: Some("workers".into()),
        ack_policy: AckPolicy::Explicit,
        ack_wait: ACK_WAIT,
        max_ack_pending: UNACKNOWLEDGED_JOBS.try_into()?,
        // The default of 512 waiting pull requests is too few for the most workers that can be asked for.
        max_waiting: UNACKNOWLEDGED_JOBS.try_into()?,
        ..pull::Config::default()
    };
    let consumer = stream.create_consumer(consumer).await?;
    let pulls = consumer.stream().max_messages_per_batch(case.jobs_per_worker());
    Ok(Worker(pulls.messages().await?))
}

struct Worker(pull::Stream);

impl Consume for Worker {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        while let (Some(message), now) = meter.next(self.0.next()).await {
            let message = message?;
            meter.record(0, &message.payload, now);
            message.ack().await.map_err(anyhow::Error::from_boxed)?;
        }
        anyhow::bail!("the NATS server closed a subscription")
    }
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
    let client = connect_to(&servers[0], ConnectOptions::new(), true).await?;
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
