//! Makes dead letters of the records that a share group discards. They have the format of Felix's client, so a redrive works for both.

use std::{collections::BTreeMap, mem, sync::Arc};

use bytes::BytesMut;
use felix_broker_service::{access::Action, publish::max_batch_bytes, read::ReadCredit, streams::Stream};
use felix_core::Delivery;
use felix_dead_letter::Origin;
use felix_kafka_protocol::share::Discarded;
use felix_wire::{
    Batch, BatchBuilder, DEAD_LETTER_ALLOWANCE_BYTES, DEAD_LETTER_HEADER, Header, Offset, Partitioner,
    PlainBatch, ProducerId, Record, ShardId, Start, StreamName, record_fits,
};
use futures::{StreamExt, stream::FuturesUnordered};
use jiff::Timestamp;

use super::session::Joined;
use crate::{client::Client, coordinator::push_record};

/// The letters are sent once they have about this many bytes.
const SENT_BYTES: usize = 256 << 10;
/// A record that the group has not kept is read with no more than its batch.
const ONE_BATCH: ReadCredit = ReadCredit { ring: 1, log: 1 };

/// The dead letters of one partition in one request. Errors are texts for the log.
pub(super) struct DeadLetters<'a> {
    client: &'a Client,
    joined: &'a Joined,
    producer: ProducerId,
    /// By their shard, each with its records.
    unsent: BTreeMap<ShardId, (BatchBuilder, Vec<Discarded>)>,
    /// An upper limit of their bytes.
    unsent_bytes: usize,
    /// One for each record whose letter is acknowledged.
    stored: Vec<Discarded>,
    /// See [`Self::take_unfit`].
    unfit: Option<String>,
}

impl<'a> DeadLetters<'a> {
    pub(super) const fn new(client: &'a Client, joined: &'a Joined, producer: ProducerId) -> Self {
        Self {
            client,
            joined,
            producer,
            unsent: BTreeMap::new(),
            unsent_bytes: 0,
            stored: Vec::new(),
            unfit: None,
        }
    }

    /// The records whose letters are acknowledged, also after an error or a timeout.
    pub(super) fn into_stored(self) -> Vec<Discarded> {
        self.stored
    }

    /// Why a record could not become a letter. That is no failure of the stream, and does not keep other records from it.
    pub(super) const fn take_unfit(&mut self) -> Option<String> {
        self.unfit.take()
    }

    /// Publishes with the consumer's rights. Fails if the stream does not take the letters.
    pub(super) async fn publish(
        &mut self,
        topic: &StreamName,
        discarded: &[Discarded],
    ) -> Result<(), String> {
        let found = self.client.stream(topic.as_str(), Action::Publish);
        let target = found.map_err(|refusal| refusal.message.into_owned())?;
        check_stream(self.joined.partition.reader.stream(), &target)?;
        let sent_bytes = SENT_BYTES.min(max_batch_bytes(&self.client.broker, &target) / 2);
        for records in discarded {
            let mut next = records.offsets.start;
            while next < records.offsets.end {
                let plain = match self.find_plain(next).await {
                    Ok(plain) => plain,
                    Err(reason) => {
                        self.unfit = Some(reason);
                        break;
                    }
                };
                let from = next;
                for record in plain.records() {
                    let record = record.map_err(|error| error.to_string())?;
                    if record.offset(plain.base_offset()) != next || next == records.offsets.end {
                        continue;
                    }
                    let bytes = record.size() + DEAD_LETTER_ALLOWANCE_BYTES;
                    if self.unsent_bytes + bytes > sent_bytes {
                        self.send(&target).await?;
                    }
                    self.unsent_bytes += bytes;
                    if let Err(reason) = self.push(&target, &record, next, records) {
                        self.unfit = Some(reason);
                    }
                    next = next.plus(1);
                }
                if next == from {
                    self.unfit = Some(format!("the shard no longer has the record at offset {next}"));
                    next = next.plus(1);
                }
            }
        }
        self.send(&target).await
    }

    async fn find_plain(&self, offset: Offset) -> Result<PlainBatch, String> {
        let batch = self.find(offset).await?;
        let plain = self.client.broker.unpacker().unpack(&batch).await;
        plain.map_err(|error| error.message)
    }

    /// The first batch at or after this offset.
    async fn find(&self, offset: Offset) -> Result<Batch, String> {
        if let Some(kept) = self
            .joined
            .member
            .kept_batch(offset)
            .map_err(|error| error.message)?
        {
            return Ok(kept);
        }
        let reader = &self.joined.partition.reader;
        let opened = reader
            .cursor(&self.client.broker, Start::Offset(offset), None)
            .await;
        let (mut cursor, _) = opened.map_err(|error| error.message)?;
        let mut deliveries = Vec::new();
        let _source = cursor
            .poll(ONE_BATCH, &mut deliveries)
            .await
            .map_err(|error| error.message)?;
        match deliveries.into_iter().next() {
            Some(Delivery::Batch { batch, .. }) if !batch.is_control() => Ok(batch),
            Some(Delivery::Batch { .. } | Delivery::Gap(_)) | None => {
                Err(format!("the shard no longer has the record at offset {offset}"))
            }
        }
    }

    fn push(
        &mut self,
        target: &Stream,
        record: &Record<'_>,
        offset: Offset,
        records: &Discarded,
    ) -> Result<(), String> {
        let broker = &self.client.broker;
        let limit = broker.max_record_bytes();
        // A producer of Kafka can store such a record in a compressed batch.
        if !record_fits(record.size(), record.headers, limit) {
            return Err(format!(
                "the record at offset {offset} has more than {limit} bytes; raise max_record_bytes"
            ));
        }
        let reader = &self.joined.partition.reader;
        let origin = Origin {
            stream: reader.stream().name().as_str(),
            shard: reader.id().0,
            offset: offset.0,
            incarnation: reader.shard().incarnation(),
            group: self.joined.member.group().as_str(),
            attempts: records.attempts,
            reason: records.reason.as_str(),
            failed_at: Timestamp::from_nanosecond(broker.clock().now().0.into()).unwrap_or_default(),
        };
        let (kept, origin) = origin.headers(record.headers);
        let mut headers: Vec<Header<'_>> = kept;
        headers.push(Header {
            name: DEAD_LETTER_HEADER,
            value: &origin,
        });
        let shard = match record.key {
            Some(key) => partitioner(target).shard_of_key(key, target.shard_count()),
            None => ShardId(reader.id().0 % target.shard_count()),
        };
        let (builder, letters) = self.unsent.entry(shard).or_insert_with(|| {
            let builder = BatchBuilder::new(BytesMut::new(), max_batch_bytes(broker, target));
            (builder, Vec::new())
        });
        push_record(builder, record, headers.iter().copied()).map_err(|error| error.to_string())?;
        letters.push(Discarded {
            offsets: offset..offset.plus(1),
            ..*records
        });
        Ok(())
    }

    async fn send(&mut self, target: &Arc<Stream>) -> Result<(), String> {
        let client = self.client;
        let producer = self.producer;
        let _memory = client
            .broker
            .memory()
            .hold(mem::take(&mut self.unsent_bytes) as u64);
        let mut sends = FuturesUnordered::new();
        for (shard, (builder, letters)) in mem::take(&mut self.unsent) {
            // The shard's leader fills in the origin.
            let Some(sealed) = builder.seal(felix_wire::Origin::default()) else {
                continue;
            };
            sends.push(async move {
                let batch = sealed.batch();
                let published = client
                    .context
                    .coordinator
                    .publish_dead_letters(target, shard, producer, &batch);
                published.await.map(|()| letters)
            });
        }
        let mut outcome = Ok(());
        // Each result is recorded as it arrives, because a slow shard may make the caller give up.
        while let Some(sent) = sends.next().await {
            match sent {
                Ok(letters) => self.stored.extend(letters),
                Err(error) => outcome = Err(error.message),
            }
        }
        outcome
    }
}

/// Fails unless `letters` may take the dead letters of `jobs`.
pub(super) fn check_stream(jobs: &Stream, letters: &Stream) -> Result<(), String> {
    if jobs.name() == letters.name() {
        return Err("it is the group's own stream; name another one".to_owned());
    }
    felix_dead_letter::check_stream(jobs.class(), letters.class(), letters.is_compacted())
        .map_err(|error| error.to_string())
}

fn partitioner(stream: &Stream) -> Partitioner {
    match stream.spec().partitioner {
        felix_catalogue::Partitioner::Felix => Partitioner::Felix,
        felix_catalogue::Partitioner::Kafka => Partitioner::Kafka,
    }
}
