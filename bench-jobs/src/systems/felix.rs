//! Felix clients of a broker. Plain publishing and subscribing are part of the engine.

mod keyed;

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use felix_client::{
    Builder, Client, GroupEvent, Member, Position, Record, Requester, SlowPolicy, Start, SubscribeBuilder,
};
use felix_latency::Class;
use felix_latency::engine::felix::FelixSender;
use felix_latency::engine::meter::Meter;
use felix_latency::engine::opening::open_all;
use felix_latency::engine::publishers::{Outgoing, Publishers, Sender};
use felix_latency::engine::subscribers::{Consume, Subscriber};

use crate::plan::stream::stream_of;
use crate::plan::{Case, Pattern};
use crate::servers::access::Access;
use crate::servers::given::GivenStream;

/// The session timeout of members. On a machine that the run itself keeps busy, the default could cause redeliveries.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);

/// A stream, and how clients use it.
#[derive(Clone)]
pub(crate) struct FelixStream {
    pub(crate) client: Builder,
    pub(crate) name: String,
    /// The consumer group of workers.
    pub(crate) group: String,
    /// What subscribers ask for.
    pub(crate) policy: Option<SlowPolicy>,
    /// Where they begin. Without it, at the end.
    pub(crate) from: Option<Position>,
}

impl FelixStream {
    /// The stream of a server that was started for the case.
    pub(super) fn of(case: &Case, access: &Access) -> Self {
        Self {
            client: access.client(case.transport),
            name: stream_of(case.copy),
            group: "workers".into(),
            policy: (case.class == Class::Memory).then_some(SlowPolicy::Block),
            from: None,
        }
    }

    /// A stream of brokers that were already running.
    pub(super) fn given(case: &Case, given: &GivenStream) -> anyhow::Result<Self> {
        Ok(Self {
            client: given.client(case.transport)?,
            name: given.stream.clone(),
            group: "felix-bench".into(),
            policy: given.blocks.then_some(SlowPolicy::Block),
            from: None,
        })
    }

    fn subscribe(&self, client: &Client) -> SubscribeBuilder {
        let mut builder = client.subscribe(&self.name);
        if let Some(policy) = self.policy {
            builder = builder.policy(policy);
        }
        if let Some(position) = &self.from {
            builder = builder.resume(position.clone());
        }
        builder
    }

    /// The position after its last record.
    pub(crate) async fn end(&self, case: &Case) -> anyhow::Result<Position> {
        let client = connect(case, self).await?;
        Ok(client.subscribe(&self.name).open().await?.position())
    }

    /// Connects this pod's publishers.
    pub(crate) async fn publishers(&self, case: &Case) -> anyhow::Result<Publishers> {
        publishers(case, self).await
    }

    /// Connects this pod's subscribers.
    pub(crate) async fn subscribers(&self, case: &Case) -> anyhow::Result<Vec<Subscriber>> {
        let open = |numbers| {
            let case = case.clone();
            let stream = self.clone();
            async move { subscribers(&case, &stream, numbers).await }
        };
        super::concurrently(case, open).await
    }
}

async fn connect(case: &Case, stream: &FelixStream) -> anyhow::Result<Client> {
    let mut client = stream
        .client
        .clone()
        .agent(concat!("felix-bench/", env!("CARGO_PKG_VERSION")));
    if case.near_shard {
        client = client.near_shard(&stream.name, 0);
    }
    client.connect().await.context("connecting")
}

fn key_of(topic: u64) -> Vec<u8> {
    format!("topic.{topic}").into_bytes()
}

pub(super) async fn publishers(case: &Case, stream: &FelixStream) -> anyhow::Result<Publishers> {
    let mut requesters = Vec::new();
    let mut senders = Vec::new();
    let own = case.load().own_publishers().len();
    let open = |_| {
        let case = case.clone();
        let stream = stream.clone();
        async move { connect(&case, &stream).await }
    };
    for client in open_all((0..case.publisher_connections().min(own)).map(open)).await? {
        if case.pattern == Pattern::Requests {
            let requester = client.requester(&stream.name).open().await;
            requesters.push(Requests(requester.context("opening the requester")?));
            continue;
        }
        let publisher = client.publisher(&stream.name).open().await;
        let mut sender = FelixSender::new(publisher.context("opening the publisher")?, case.is_pipelined());
        if case.pattern == Pattern::Topics {
            sender.keys = (0..case.topics).map(key_of).collect();
        }
        senders.push(sender);
    }
    Ok(if case.pattern == Pattern::Requests {
        Publishers::new(requesters.into_iter().cycle().take(own), case.load())
    } else if case.pattern == Pattern::Keyed {
        keyed::publishers(case, senders.into_iter().map(|sender| sender.publisher))
    } else {
        Publishers::new(senders.into_iter().cycle().take(own), case.load())
    })
}

#[derive(Clone)]
struct Requests(Requester);

impl Sender for Requests {
    type Pending = ();

    async fn send(&mut self, mut batch: Outgoing<'_>) -> anyhow::Result<()> {
        let request = batch.value(batch.sequences.start);
        let reply = self.0.request(Record::new(request)).await?;
        ensure!(reply == request, "a reply is not the echo of its request");
        Ok(())
    }

    async fn wait(&mut self, (): ()) -> anyhow::Result<u64> {
        Ok(0)
    }
}

pub(super) async fn subscribers(
    case: &Case,
    stream: &FelixStream,
    numbers: Range<usize>,
) -> anyhow::Result<Vec<Subscriber>> {
    let client = connect(case, stream).await?;
    let mut subscribers = Vec::with_capacity(numbers.len());
    for number in numbers {
        subscribers.push(
            subscriber(case, stream, &client, number)
                .await
                .context("subscribing")?,
        );
    }
    Ok(subscribers)
}

async fn subscriber(
    case: &Case,
    stream: &FelixStream,
    client: &Client,
    number: usize,
) -> anyhow::Result<Subscriber> {
    let mut builder = stream.subscribe(client);
    if let Some(topic) = case.audience().topic_of(number) {
        builder = builder.key(key_of(topic.number));
    }
    let member = match case.pattern {
        Pattern::Broadcast | Pattern::Topics => return Ok(Box::new(builder.open().await?)),
        Pattern::Keyed => return keyed::consumer(case, stream, client, number).await,
        Pattern::Work => builder.group(&stream.group).start(Start::Latest),
        Pattern::Requests => client.responder(&stream.name),
    };
    let member = member
        .max_in_flight(case.jobs_per_worker())
        .session_timeout(SESSION_TIMEOUT);
    Ok(Box::new(Worker(member.open().await?)))
}

/// Acknowledges each job, or echoes it if it is a request.
struct Worker(Member);

impl Consume for Worker {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        loop {
            let (event, now) = meter.next(self.0.next()).await;
            match event.context("a member failed")? {
                Some(GroupEvent::Job(job)) => {
                    meter.record(job.shard(), &job.record().value, now);
                    if job.is_request() {
                        let echo = job.record().value.clone();
                        job.reply(echo)?;
                    } else {
                        job.ack();
                    }
                }
                Some(GroupEvent::Gap(gap)) => meter.gap(gap.records().unwrap_or(0)),
                None => bail!("a member was closed"),
            }
        }
    }
}
