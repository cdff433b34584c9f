//! Channels between the tasks of one process: what the runtime alone costs, without sockets, framing or encryption.
//!
//! Each subscriber has a channel. A batch is copied once, and subscribers that get all of it share it as one message.

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use felix_latency::engine::meter::Meter;
use felix_latency::engine::publishers::{Outgoing, Sender};
use felix_latency::engine::subscribers::{Consume, Subscriber};
use tokio::sync::{mpsc, oneshot};

use crate::plan::{Case, Pattern};

/// The values of one record or more, and where the reply goes if it is a request.
type Message = (Bytes, Option<oneshot::Sender<Bytes>>);

/// The senders of all publishers, and all subscribers.
pub(crate) fn connect(case: &Case) -> (Vec<Publisher>, Vec<Subscriber>) {
    // A channel takes all that may be in flight, so that only the limit of all targets holds publishers back.
    let channel = |_| mpsc::channel(case.in_flight() as usize);
    let (channels, receivers): (Vec<_>, Vec<_>) = (0..case.fanout).map(channel).unzip();
    let publisher = Publisher {
        channels,
        pattern: case.pattern,
        topics: case.topics as usize,
        value_bytes: case.value_bytes(),
    };
    let subscribers = receivers
        .into_iter()
        .map(|receiver| Box::new(Receiver(receiver)) as Subscriber);
    (vec![publisher; case.publishers], subscribers.collect())
}

#[derive(Clone)]
pub(crate) struct Publisher {
    channels: Vec<mpsc::Sender<Message>>,
    pattern: Pattern,
    topics: usize,
    value_bytes: usize,
}

impl Publisher {
    /// Sends values to the channel `first`, and to every `step`th one after it.
    async fn send_to(&self, first: usize, step: usize, values: &Bytes) -> anyhow::Result<()> {
        for channel in self.channels.iter().skip(first).step_by(step) {
            channel
                .send((values.clone(), None))
                .await
                .context("a subscriber has ended")?;
        }
        Ok(())
    }

    async fn request(&self, responder: usize, value: Bytes) -> anyhow::Result<()> {
        let (reply_to, reply) = oneshot::channel();
        let sent = self.channels[responder]
            .send((value.clone(), Some(reply_to)))
            .await;
        sent.context("a responder has ended")?;
        ensure!(reply.await? == value, "a reply is not the echo of its request");
        Ok(())
    }
}

impl Sender for Publisher {
    type Pending = ();

    /// It hands each message to all its subscribers before it returns.
    const BLOCKS: bool = true;

    async fn send(&mut self, mut batch: Outgoing<'_>) -> anyhow::Result<()> {
        let mut values = Vec::with_capacity(self.value_bytes * batch.records() as usize);
        for sequence in batch.sequences.clone() {
            values.extend_from_slice(batch.value(sequence));
        }
        let mut values = Bytes::from(values);
        let subscribers = self.channels.len();
        for sequence in batch.sequences.map(|sequence| sequence as usize) {
            let mut next = || values.split_to(self.value_bytes);
            match self.pattern {
                Pattern::Broadcast => return self.send_to(0, 1, &values).await,
                Pattern::Topics => self.send_to(sequence % self.topics, self.topics, &next()).await?,
                Pattern::Work | Pattern::Keyed => {
                    self.send_to(sequence % subscribers, subscribers, &next()).await?
                }
                Pattern::Requests => self.request(sequence % subscribers, next()).await?,
            }
        }
        Ok(())
    }

    async fn wait(&mut self, (): ()) -> anyhow::Result<u64> {
        Ok(0)
    }
}

struct Receiver(mpsc::Receiver<Message>);

impl Consume for Receiver {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        while let (Some((values, reply_to)), now) = meter.next(self.0.recv()).await {
            for value in values.chunks(meter.value_bytes()) {
                meter.record(0, value, now);
            }
            if let Some(reply_to) = reply_to {
                reply_to.send(values).ok().context("a client has ended")?;
            } else if values.len() > meter.value_bytes() {
                // Otherwise progress would be reported only after many batches.
                meter.report_progress();
            }
        }
        bail!("a channel was closed")
    }
}
