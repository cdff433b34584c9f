//! The one loop that publishes, whatever the system: it numbers the records, keeps the limits on what is in flight, and times acks.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use anyhow::Context;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;

use super::BoxFuture;
use super::load::{Load, Until};
use super::meter::latency_histogram;
use super::pace::Pace;
use super::payload::Values;
use crate::clock::now_ns;

/// How one publisher hands records to a system.
pub trait Sender: Send + 'static {
    /// What is needed to wait for the ack of a batch.
    type Pending: Send;

    /// Sends a batch without waiting for its ack.
    fn send(&mut self, batch: Outgoing<'_>) -> impl Future<Output = anyhow::Result<Self::Pending>> + Send;

    /// Waits until a batch is acknowledged. Returns its position in the system's log, or 0 if the system has none.
    fn wait(&mut self, pending: Self::Pending) -> impl Future<Output = anyhow::Result<u64>> + Send;
}

/// A batch that is to be sent.
pub struct Outgoing<'a> {
    /// The sequence numbers of its records.
    pub sequences: Range<u64>,
    /// The time from which their latency counts, in ns of [`now_ns`].
    pub intended_ns: u64,
    values: &'a mut Values,
}

impl Outgoing<'_> {
    /// The number of its records.
    pub const fn records(&self) -> u64 {
        self.sequences.end - self.sequences.start
    }

    /// The value of one of its records.
    #[inline]
    pub fn value(&mut self, sequence: u64) -> &[u8] {
        self.values.write(sequence, self.intended_ns)
    }
}

/// The publishers of a run, each in a task of its own while they publish. Their connections stay open until this is dropped.
pub struct Publishers(Vec<Box<dyn Publish>>);

/// What one call of [`Publishers::publish`] does.
#[derive(Clone)]
pub struct Span {
    /// Where it ends.
    pub until: Until,
    /// Keeps the publishers near the slowest subscriber.
    pub pace: Arc<Pace>,
    /// Whether the time to each ack is recorded.
    pub times_acks: bool,
}

/// The result of a span.
pub struct Published {
    /// The records that each publisher has sent, including those before the span.
    pub counts: Vec<u64>,
    /// From sending a batch to its ack, in ns; empty unless acks were timed.
    pub ack_latency: Histogram<u64>,
}

impl Span {
    /// A span that waits for no subscriber, and times its acks.
    pub fn unpaced(until: Until) -> Self {
        Self {
            until,
            pace: Arc::new(Pace::new(u64::MAX, super::pace::STALL)),
            times_acks: true,
        }
    }
}

impl Publishers {
    /// One publisher for each sender. There must be as many as `load` names.
    pub fn new<S: Sender>(senders: impl IntoIterator<Item = S>, load: Load) -> Self {
        let pattern = load.pattern();
        let publishers = senders.into_iter().zip(0..).map(|(sender, number)| {
            Box::new(Publisher {
                sender,
                load,
                values: pattern.values(number),
                sent: 0,
                unanswered: VecDeque::with_capacity(load.unanswered + 1),
                ack_latency: None,
            }) as Box<dyn Publish>
        });
        Self(publishers.collect())
    }

    /// Publishes a span, and waits for all its acks. The next span continues the sequence numbers. After a failure, or if this future
    /// is dropped, the publishers are gone.
    pub async fn publish(&mut self, span: Span) -> anyhow::Result<Published> {
        let mut tasks = JoinSet::new();
        for (number, mut publisher) in self.0.drain(..).enumerate() {
            let span = span.clone();
            tasks.spawn(async move { publisher.publish(span).await.map(|()| (number, publisher)) });
        }
        let mut done = Vec::with_capacity(tasks.len());
        while let Some(ended) = tasks.join_next().await {
            done.push(ended.context("a publisher's task died")??);
        }
        done.sort_unstable_by_key(|(number, _)| *number);
        let mut published = Published {
            counts: Vec::new(),
            ack_latency: latency_histogram(),
        };
        for (_, mut publisher) in done {
            publisher.add_to(&mut published)?;
            self.0.push(publisher);
        }
        Ok(published)
    }
}

/// A publisher of any system. Only whole spans go through this trait, so the loop is compiled for each sender.
trait Publish: Send {
    fn publish(&mut self, span: Span) -> BoxFuture<'_>;

    /// Adds the results of the last span.
    fn add_to(&mut self, published: &mut Published) -> anyhow::Result<()>;
}

struct Publisher<S: Sender> {
    sender: S,
    load: Load,
    values: Values,
    sent: u64,
    /// The batches without an ack, each with its intended time.
    unanswered: VecDeque<(u64, S::Pending)>,
    ack_latency: Option<Histogram<u64>>,
}

impl<S: Sender> Publish for Publisher<S> {
    fn publish(&mut self, span: Span) -> BoxFuture<'_> {
        Box::pin(async move {
            let first = self.sent;
            while let Some(end) = span
                .until
                .end_of_batch(self.sent, self.load.batch, self.sent == first)
            {
                span.pace.admit(end - self.sent).await?;
                let intended_ns = now_ns();
                let batch = Outgoing {
                    sequences: self.sent..end,
                    intended_ns,
                    values: &mut self.values,
                };
                let pending = self.sender.send(batch).await?;
                self.unanswered.push_back((intended_ns, pending));
                self.sent = end;
                self.await_all_but(self.load.unanswered, &span).await?;
            }
            self.await_all_but(0, &span).await
        })
    }

    fn add_to(&mut self, published: &mut Published) -> anyhow::Result<()> {
        published.counts.push(self.sent);
        if let Some(latency) = &mut self.ack_latency {
            published.ack_latency.add(&*latency)?;
            latency.reset();
        }
        Ok(())
    }
}

impl<S: Sender> Publisher<S> {
    /// Awaits the oldest acks until at most `left` batches are outstanding.
    async fn await_all_but(&mut self, left: usize, span: &Span) -> anyhow::Result<()> {
        while self.unanswered.len() > left
            && let Some((intended_ns, pending)) = self.unanswered.pop_front()
        {
            self.sender.wait(pending).await?;
            if span.times_acks {
                let latency = self.ack_latency.get_or_insert_with(latency_histogram);
                latency.saturating_record(now_ns() - intended_ns);
            }
        }
        Ok(())
    }
}
