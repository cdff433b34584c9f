//! Dead letters: a record that has failed too often is published to another stream, and only then acknowledged.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use felix_wire::{DEAD_LETTER_HEADER, MAX_RECORD_HEADERS, StreamName, SubscriptionName};
use tokio::runtime::Handle;

use super::job::Job;
use crate::client::Client;
use crate::error::{GroupError, PublishError};
use crate::publisher::{Publisher, PublisherBuilder};
use crate::record::{Received, Record};

/// The field of the header's JSON that gives the length of a displaced header's name.
const DISPLACED_NAME_BYTES: &str = "displaced_name_bytes";

/// Publishes the dead letters of one member.
pub(super) struct DeadLetters {
    target: Arc<(Target, Source)>,
    /// Jobs may be taken outside of a runtime.
    runtime: Handle,
}

/// The dead-letter stream.
struct Target {
    builder: PublisherBuilder,
    publisher: Mutex<Publisher>,
    /// Held by the one task that opens a new publisher.
    reopening: tokio::sync::Mutex<()>,
}

/// Where dead letters come from.
struct Source {
    stream: StreamName,
    group: SubscriptionName,
}

impl DeadLetters {
    /// Opens a publisher to `target`, which shows that the stream exists and that the client may publish to it.
    pub(super) async fn open(
        client: &Client,
        target: &str,
        stream: &StreamName,
        group: &SubscriptionName,
    ) -> Result<Self, GroupError> {
        let builder = client.publisher(target);
        let opened = builder.open_once().await;
        let publisher = opened.map_err(|error| GroupError::DeadLetterStream {
            stream: target.to_owned(),
            error: Box::new(error),
        })?;
        let source = Source {
            stream: stream.clone(),
            group: group.clone(),
        };
        let target = Target {
            builder,
            publisher: Mutex::new(publisher),
            reopening: tokio::sync::Mutex::default(),
        };
        Ok(Self {
            target: Arc::new((target, source)),
            runtime: Handle::current(),
        })
    }

    /// Publishes the job's record in the background. The job stays in progress meanwhile, so `max_in_flight` bounds these tasks.
    pub(super) fn publish(&self, job: Job) {
        // The publisher has its own timeout. A nack before its end would lead to a second dead letter.
        job.extend(Duration::MAX);
        let target = self.target.clone();
        self.runtime.spawn(async move {
            let (target, source) = &*target;
            let letter = source.letter(job.record(), job.attempt().saturating_sub(1));
            let published = target.publish(letter).await;
            let (shard, offset) = (job.shard(), job.offset());
            match published {
                Ok(()) => {
                    tracing::warn!(stream = %source.stream, group = %source.group, shard, offset, "a record became a dead letter");
                    job.ack();
                }
                Err(error) => {
                    tracing::warn!(%error, shard, offset, "a dead letter was not published; its record will be redelivered");
                    job.nack();
                }
            }
        });
    }
}

impl Target {
    /// If the stream was created again with other shards, this fails, and opens a new publisher for the next attempt.
    async fn publish(&self, letter: Record<'_>) -> Result<(), PublishError> {
        let current = || self.publisher.lock().unwrap_or_else(PoisonError::into_inner);
        let publisher = current().clone();
        let published = async { publisher.send(letter).await?.await }.await;
        if matches!(published, Err(PublishError::ShardsChanged { .. }))
            && let Ok(_reopening) = self.reopening.try_lock()
        {
            let reopened = self.builder.open_once().await?;
            *current() = reopened;
        }
        published.map(drop)
    }
}

impl Source {
    /// The dead letter for a record. The header of an earlier dead letter is replaced, so that records do not grow with each round.
    fn letter<'a>(&self, record: &'a Received, attempts: u32) -> Record<'a> {
        let others = record
            .headers
            .iter()
            .filter(|header| header.name != DEAD_LETTER_HEADER);
        let mut headers: Vec<_> = others.collect();
        let displaced = if headers.len() >= MAX_RECORD_HEADERS {
            headers.pop().map(|header| (header.name.as_bytes(), header.value))
        } else {
            record.headers.get(DEAD_LETTER_HEADER).and_then(displaced_header)
        };
        let mut origin = serde_json::json!({
            "stream": self.stream.as_str(),
            "shard": record.shard,
            "offset": record.offset,
            "group": self.group.as_str(),
            "attempts": attempts,
        });
        let mut rest = Vec::new();
        if let Some((name, value)) = displaced {
            origin[DISPLACED_NAME_BYTES] = name.len().into();
            rest = [b"\n", name, value].concat();
        }
        let letter = match &record.key {
            Some(key) if record.deletes => Record::deletion(key.clone()),
            Some(key) => Record::new(record.value.clone()).key(key.clone()),
            None => Record::new(record.value.clone()),
        };
        headers
            .into_iter()
            .fold(letter, |letter, header| letter.header(header.name, header.value))
            .header(
                DEAD_LETTER_HEADER,
                [origin.to_string().into_bytes(), rest].concat(),
            )
            .timestamp(record.timestamp)
    }
}

/// The name and value of the header that the value of a dead-letter header carries, if any.
fn displaced_header(value: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parts = value.splitn(2, |byte| *byte == b'\n');
    let origin: serde_json::Value = serde_json::from_slice(parts.next()?).ok()?;
    let name_bytes = usize::try_from(origin.get(DISPLACED_NAME_BYTES)?.as_u64()?).ok()?;
    parts.next()?.split_at_checked(name_bytes)
}
