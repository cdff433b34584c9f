//! The one loop that publishes, whatever the system: it numbers the records, keeps their schedule and the limits on what is in flight,
//! and times acks.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use anyhow::Context;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;

use super::BoxFuture;
use super::load::{Load, Until};
use super::meter::latency_histogram;
use super::pace::{Pace, STALL};
use super::payload::Values;
use super::schedule::{Delays, Schedule};
use super::timer::Timer;
use crate::clock::now_ns;

/// How one publisher hands records to a system.
pub trait Sender: Send + 'static {
    /// What is needed to wait for the ack of a batch.
    type Pending: Send;

    /// Whether [`Self::send`] does the system's work on the caller's thread, as a library without a broker does. Then all its time
    /// counts as waiting for the system.
    const BLOCKS: bool = false;

    /// Sends a batch without waiting for its ack.
    fn send(&mut self, batch: Outgoing<'_>) -> impl Future<Output = anyhow::Result<Self::Pending>> + Send;

    /// Waits until a batch is acknowledged. Returns its position in the system's log, or 0 if the system has none.
    fn wait(&mut self, pending: Self::Pending) -> impl Future<Output = anyhow::Result<u64>> + Send;

    /// When the ack of the last [`Self::wait`] arrived. A sender whose acks are timed long after that has to note it.
    fn acked_ns(&self) -> u64 {
        now_ns()
    }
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
    /// Acks count only for batches that are intended for this time or later, in ns of [`now_ns`]. Delays count for batches that are
    /// sent at this time or later, so that the backlog of a publisher which never finishes its warm-up is still reported.
    pub measured_from_ns: u64,
}

/// The result of a span.
pub struct Published {
    /// The records that each publisher has sent, including those before the span.
    pub counts: Vec<u64>,
    /// From the intended time of a batch to its ack, in ns; empty unless acks were timed.
    pub ack_latency: Histogram<u64>,
    /// How late the batches left; empty unless the load has a rate.
    pub delays: Delays,
}

impl Span {
    /// A span that waits for no subscriber, and times its acks.
    pub fn unpaced(until: Until) -> Self {
        Self {
            until,
            pace: Arc::new(Pace::new(u64::MAX, STALL)),
            times_acks: true,
            measured_from_ns: 0,
        }
    }
}

impl Publishers {
    /// One publisher for each sender. There must be as many as `load` names for this pod.
    pub fn new<S: Sender>(senders: impl IntoIterator<Item = S>, load: Load) -> Self {
        let pattern = load.pattern();
        let publishers = senders
            .into_iter()
            .zip(load.own_publishers())
            .map(|(sender, number)| {
                Box::new(Publisher {
                    sender,
                    number,
                    load,
                    values: pattern.values(number),
                    sent: 0,
                    unanswered: VecDeque::with_capacity(load.unanswered + 1),
                    ack_latency: None,
                    delays: None,
                }) as Box<dyn Publish>
            });
        Self(publishers.collect())
    }

    /// Publishes a span, and waits for all its acks. The next span continues the sequence numbers. After a failure, or if this future
    /// is dropped, the publishers are gone.
    pub async fn publish(&mut self, span: Span) -> anyhow::Result<Published> {
        let mut tasks = JoinSet::new();
        let begin_ns = now_ns();
        for (number, mut publisher) in self.0.drain(..).enumerate() {
            let span = span.clone();
            tasks.spawn(async move {
                publisher
                    .publish(span, begin_ns)
                    .await
                    .map(|()| (number, publisher))
            });
        }
        let mut done = Vec::with_capacity(tasks.len());
        while let Some(ended) = tasks.join_next().await {
            done.push(ended.context("a publisher's task died")??);
        }
        done.sort_unstable_by_key(|(number, _)| *number);
        let mut published = Published {
            counts: Vec::new(),
            ack_latency: latency_histogram(),
            delays: Delays::default(),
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
    /// A schedule begins at `begin_ns`.
    fn publish(&mut self, span: Span, begin_ns: u64) -> BoxFuture<'_>;

    /// Adds the results of the last span.
    fn add_to(&mut self, published: &mut Published) -> anyhow::Result<()>;
}

struct Publisher<S: Sender> {
    sender: S,
    number: u32,
    load: Load,
    values: Values,
    sent: u64,
    /// The batches without an ack, each with its intended time.
    unanswered: VecDeque<(u64, S::Pending)>,
    ack_latency: Option<Histogram<u64>>,
    delays: Option<Delays>,
}

impl<S: Sender> Publish for Publisher<S> {
    fn publish(&mut self, span: Span, begin_ns: u64) -> BoxFuture<'_> {
        Box::pin(self.publish_span(span, begin_ns))
    }

    fn add_to(&mut self, published: &mut Published) -> anyhow::Result<()> {
        published.counts.push(self.sent);
        if let Some(latency) = &mut self.ack_latency {
            published.ack_latency.add(&*latency)?;
            latency.reset();
        }
        if let Some(delays) = self.delays.take() {
            published.delays.add(&delays)?;
        }
        Ok(())
    }
}

impl<S: Sender> Publisher<S> {
    async fn publish_span(&mut self, span: Span, begin_ns: u64) -> anyhow::Result<()> {
        let mut schedule = Schedule::of(&self.load, self.number, begin_ns);
        let timer = schedule.as_ref().map(|_| Timer::new()).transpose()?;
        if span.times_acks {
            // The histogram is allocated before the measurement, because that takes a while for hundreds of publishers.
            self.ack_latency.get_or_insert_with(latency_histogram);
        }
        let first = self.sent;
        loop {
            let due_ns = schedule.as_ref().map(Schedule::next_ns);
            let Some(end) = span
                .until
                .end_of_batch(self.sent, &self.load, self.sent == first, due_ns)
            else {
                return self.await_all_but(0, &span).await;
            };
            if let (Some(schedule), Some(timer)) = (&mut schedule, &timer)
                && now_ns() < schedule.next_ns()
            {
                schedule.caught_up();
                timer
                    .sleep_until(schedule.next_ns().next_multiple_of(self.load.tick_ns))
                    .await?;
            }
            held(&mut schedule, span.pace.admit(end - self.sent)).await?;
            let now = now_ns();
            let intended_ns = due_ns.unwrap_or(now);
            if let Some((lateness_ns, held_ns)) = schedule.as_mut().map(|schedule| schedule.depart(now))
                && now >= span.measured_from_ns
            {
                self.delays.get_or_insert_default().record(lateness_ns, held_ns);
            }
            let batch = Outgoing {
                sequences: self.sent..end,
                intended_ns,
                values: &mut self.values,
            };
            let pending = if S::BLOCKS
                && let Some(schedule) = &mut schedule
            {
                let pending = self.sender.send(batch).await?;
                schedule.was_held(now_ns() - now);
                pending
            } else {
                held(&mut schedule, self.sender.send(batch)).await?
            };
            self.unanswered.push_back((intended_ns, pending));
            self.sent = end;
            held(&mut schedule, self.await_all_but(self.load.unanswered, &span)).await?;
        }
    }

    /// Awaits the oldest acks until at most `left` batches are outstanding.
    async fn await_all_but(&mut self, left: usize, span: &Span) -> anyhow::Result<()> {
        while self.unanswered.len() > left
            && let Some((intended_ns, pending)) = self.unanswered.pop_front()
        {
            self.sender.wait(pending).await?;
            if span.times_acks && intended_ns >= span.measured_from_ns {
                let latency = self.ack_latency.get_or_insert_with(latency_histogram);
                latency.saturating_record(self.sender.acked_ns().saturating_sub(intended_ns));
            }
        }
        Ok(())
    }
}

/// Awaits a call to the system under test. If the call does not return at once, the schedule is told how long it took.
#[inline]
async fn held<T>(schedule: &mut Option<Schedule>, future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let mut since_ns = None;
    let waiting = poll_fn(|context| {
        let polled = future.as_mut().poll(context);
        if polled.is_pending() && schedule.is_some() {
            since_ns.get_or_insert_with(now_ns);
        }
        polled
    });
    let output = waiting.await;
    if let (Some(schedule), Some(since_ns)) = (schedule, since_ns) {
        schedule.was_held(now_ns() - since_ns);
    }
    output
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::super::load::RATE_MAX;
    use super::*;

    const STALL_NS: u64 = 200_000_000;

    /// Reports the intended time of each batch and when it came. It stalls on the first.
    struct Stalling(mpsc::Sender<(u64, u64)>);

    impl Sender for Stalling {
        type Pending = ();

        async fn send(&mut self, batch: Outgoing<'_>) -> anyhow::Result<()> {
            self.0.send((batch.intended_ns, now_ns()))?;
            if batch.sequences.start == 0 {
                tokio::task::yield_now().await;
                tokio::time::sleep(Duration::from_nanos(STALL_NS)).await;
            }
            Ok(())
        }

        async fn wait(&mut self, (): ()) -> anyhow::Result<u64> {
            Ok(0)
        }
    }

    #[tokio::test]
    async fn a_stall_moves_no_intended_time_and_is_charged_to_the_system() {
        let (sender, sent) = mpsc::channel();
        let load = Load {
            rate: Some(100),
            ..Load::new(1, 0)
        };
        let mut publishers = Publishers::new([Stalling(sender)], load);
        let published = publishers
            .publish(Span::unpaced(Until::Sequence(30)))
            .await
            .unwrap();
        let sent: Vec<_> = sent.try_iter().collect();
        assert_eq!((sent.len(), published.counts), (30, vec![30]));
        assert!(sent.windows(2).all(|two| two[1].0 - two[0].0 == 10_000_000));
        assert!(sent.iter().all(|(intended, left)| left >= intended));
        assert!(published.delays.p99().1 > STALL_NS / 2);
        assert!(published.ack_latency.value_at_quantile(0.8) > STALL_NS / 2);
    }

    /// Takes its time for each batch without ever yielding.
    struct Blocking;

    impl Sender for Blocking {
        type Pending = ();

        const BLOCKS: bool = true;

        async fn send(&mut self, _: Outgoing<'_>) -> anyhow::Result<()> {
            std::thread::sleep(Duration::from_nanos(STALL_NS / 4));
            Ok(())
        }

        async fn wait(&mut self, (): ()) -> anyhow::Result<u64> {
            Ok(0)
        }
    }

    #[tokio::test]
    async fn a_blocking_system_is_charged_even_if_only_the_warm_up_gets_sent() {
        let load = Load {
            rate: Some(RATE_MAX),
            ..Load::new(1, 0)
        };
        let mut publishers = Publishers::new([Blocking], load);
        let span = Span {
            measured_from_ns: now_ns() + STALL_NS / 2,
            ..Span::unpaced(Until::Sequence(4))
        };
        assert!(publishers.publish(span).await.unwrap().delays.p99().1 > STALL_NS / 2);
    }
}
