//! Publishing and subscribing with the Felix client.

use felix_client::{Ack, BatchDelivery, Publisher, Record, SubscribeError, Subscription};

use super::meter::{Meter, RECORDS_PER_CLOCK};
use super::publishers::{Outgoing, Sender};
use super::subscribers::Consume;
use crate::clock::now_ns;

impl Consume for Subscription {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        loop {
            let Some(mut delivery) = self.next_batch().await.map_err(failed)? else {
                anyhow::bail!("a subscription was closed");
            };
            let mut now = now_ns();
            let mut age = 0;
            loop {
                if age >= RECORDS_PER_CLOCK {
                    now = now_ns();
                    age = 0;
                }
                match delivery {
                    BatchDelivery::Batch(batch) => {
                        for record in batch.records() {
                            let record = record.map_err(failed)?;
                            meter.record(record.shard, record.value, now);
                            age += 1;
                        }
                    }
                    BatchDelivery::Gap(gap) => meter.gap(gap.records().unwrap_or(0)),
                }
                match self.next_batch_buffered() {
                    Some(more) => delivery = more,
                    None => break,
                }
            }
            meter.report_progress();
        }
    }
}

fn failed(error: SubscribeError) -> anyhow::Error {
    anyhow::anyhow!("a subscription failed: {error}")
}

/// A publisher, and how it sends its records.
#[derive(Clone)]
pub struct FelixSender {
    /// The publisher.
    pub publisher: Publisher,
    /// Whether even a single record is sent as an explicit batch. If not, the client joins single records into batches.
    pub explicit_batches: bool,
    /// The keys that the records get in turn, by their sequence numbers. Without any, records have no key.
    pub keys: Vec<Vec<u8>>,
}

impl FelixSender {
    /// A sender of records without keys.
    pub const fn new(publisher: Publisher, explicit_batches: bool) -> Self {
        Self {
            publisher,
            explicit_batches,
            keys: Vec::new(),
        }
    }

    #[inline]
    fn record<'a>(&'a self, batch: &'a mut Outgoing<'_>, sequence: u64) -> Record<'a> {
        let record = Record::new(batch.value(sequence));
        match sequence.checked_rem(self.keys.len() as u64) {
            Some(turn) => record.key(&self.keys[turn as usize]),
            None => record,
        }
    }
}

impl Sender for FelixSender {
    /// The acks of the first parts, if the client had to split the batch, and that of the last.
    type Pending = (Vec<Ack>, Ack);

    async fn send(&mut self, mut outgoing: Outgoing<'_>) -> anyhow::Result<Self::Pending> {
        let mut parts = Vec::new();
        let sequences = outgoing.sequences.clone();
        if !self.explicit_batches && outgoing.records() == 1 {
            let record = self.record(&mut outgoing, sequences.start);
            return Ok((parts, self.publisher.send(record).await?));
        }
        let mut batch = self.publisher.batch();
        for sequence in sequences {
            let record = self.record(&mut outgoing, sequence);
            if let Some(part) = self.publisher.fill(&mut batch, &record).await? {
                parts.push(part);
            }
        }
        Ok((parts, self.publisher.send_batch(batch).await?))
    }

    async fn wait(&mut self, (parts, last): Self::Pending) -> anyhow::Result<u64> {
        for part in parts {
            part.await?;
        }
        Ok(last.await?.offset)
    }
}
