//! Dead letters: a record that has failed too often, or is rejected, is published to another stream, and only then acknowledged.

use std::sync::{Arc, Mutex};

use felix_dead_letter::{Origin, check_stream};
use felix_wire::{DEAD_LETTER_HEADER, Incarnation, Reached, StreamClass, StreamName, SubscriptionName};
use jiff::Timestamp;
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use crate::client::Client;
use crate::error::{GroupError, PublishError};
use crate::lock::lock;
use crate::publisher::Publisher;
use crate::record::{Received, Record};

/// Publishes the dead letters of one member.
pub(super) struct DeadLetters {
    client: Client,
    /// The name of the dead-letter stream.
    stream: String,
    source: Source,
    /// It is replaced when it has failed, or one of the two streams was created again.
    opening: Mutex<Arc<Opening>>,
    /// The runtime that publishes dead letters. The application may handle its jobs outside of any runtime.
    pub(super) runtime: Handle,
}

/// One attempt to open the dead-letter stream. All letters that wait for it share its outcome.
type Opening = OnceCell<Result<Target, GroupError>>;

/// Why a record has become a dead letter. The dead letter carries this in addition to the record's position.
pub(super) struct Cause {
    /// The shard's incarnation to which the offset belongs.
    pub(super) incarnation: Incarnation,
    pub(super) attempts: u32,
    pub(super) reason: String,
    pub(super) failed_at: Timestamp,
}

/// A dead-letter stream that was suitable when it was opened.
struct Target {
    publisher: Publisher,
    source_class: StreamClass,
}

/// Where dead letters come from.
struct Source {
    stream: StreamName,
    group: SubscriptionName,
}

impl DeadLetters {
    /// Fails unless `target` exists, the client may publish to it, and it keeps dead letters as safely as `stream` keeps its jobs.
    pub(super) async fn open(
        client: &Client,
        target: &str,
        stream: &StreamName,
        group: &SubscriptionName,
    ) -> Result<Self, GroupError> {
        let letters = Self {
            client: client.clone(),
            stream: target.to_owned(),
            source: Source {
                stream: stream.clone(),
                group: group.clone(),
            },
            opening: Mutex::default(),
            runtime: Handle::current(),
        };
        letters.target(&letters.opening()).await?;
        Ok(letters)
    }

    /// Makes the next letter open and check the streams again.
    pub(super) fn reset(&self) {
        *lock(&self.opening) = Arc::default();
    }

    /// Returns whether the dead letter is stored, so that its record may be acknowledged.
    pub(super) async fn publish(&self, record: &Received, cause: Cause) -> bool {
        let source = &self.source;
        let opening = self.opening();
        let stored = self.store(&opening, source.letter(record, cause)).await;
        let shard = record.shard;
        let offset = record.offset;
        let Err(error) = stored else {
            tracing::warn!(stream = %source.stream, group = %source.group, shard, offset, "a record became a dead letter");
            return true;
        };
        tracing::warn!(%error, shard, offset, "a dead letter was not stored; its record will be redelivered");
        let has_failed_to_open = opening.get().is_some_and(Result::is_err);
        if (has_failed_to_open || shows_new_stream(&error)) && Arc::ptr_eq(&opening, &self.opening()) {
            self.reset();
        }
        false
    }

    async fn store(&self, opening: &Opening, letter: Record<'_>) -> Result<(), GroupError> {
        let target = self.target(opening).await?;
        let published = async { target.publisher.send(letter).await?.await }.await;
        let receipt = published.map_err(|error| self.unusable(error))?;
        // A publisher follows a stream that is created again, also with other settings.
        let class = match receipt.reached {
            Reached::InMemory => StreamClass::Memory,
            Reached::Synced => StreamClass::Durable,
            Reached::Quorum => StreamClass::Quorum,
        };
        self.check(target, class)
    }

    fn opening(&self) -> Arc<Opening> {
        lock(&self.opening).clone()
    }

    async fn target<'a>(&self, opening: &'a Opening) -> Result<&'a Target, GroupError> {
        let opened = opening.get_or_init(|| self.open_target()).await;
        opened.as_ref().map_err(GroupError::clone)
    }

    async fn open_target(&self) -> Result<Target, GroupError> {
        let opening = async {
            let links = self.client.links();
            let class = links.metadata(&StreamName::new(&self.stream)?).await?.class;
            let source_class = links.metadata(&self.source.stream).await?.class;
            let publisher = self.client.publisher(&self.stream).open_once().await?;
            Ok((
                Target {
                    publisher,
                    source_class,
                },
                class,
            ))
        };
        let (target, class) = opening.await.map_err(|error| self.unusable(error))?;
        self.check(&target, class)?;
        Ok(target)
    }

    fn check(&self, target: &Target, class: StreamClass) -> Result<(), GroupError> {
        let checked = check_stream(target.source_class, class, target.publisher.is_compacted());
        checked.map_err(|reason| GroupError::UnsuitableDeadLetterStream {
            stream: self.stream.clone(),
            reason: reason.to_string(),
        })
    }

    fn unusable(&self, error: PublishError) -> GroupError {
        GroupError::DeadLetterStream {
            stream: self.stream.clone(),
            error: Box::new(error),
        }
    }
}

/// Whether a letter has failed because its stream was created again.
fn shows_new_stream(error: &GroupError) -> bool {
    matches!(error, GroupError::UnsuitableDeadLetterStream { .. })
        || matches!(error, GroupError::DeadLetterStream { error, .. } if matches!(**error, PublishError::ShardsChanged { .. }))
}

impl Source {
    /// The dead letter for a record.
    fn letter<'a>(&self, record: &'a Received, cause: Cause) -> Record<'a> {
        let origin = Origin {
            stream: self.stream.as_str(),
            shard: record.shard,
            offset: record.offset,
            incarnation: cause.incarnation,
            group: self.group.as_str(),
            attempts: cause.attempts,
            reason: &cause.reason,
            failed_at: cause.failed_at,
        };
        let (headers, origin) = origin.headers(record.headers.iter());
        let letter = match &record.key {
            Some(key) if record.deletes => Record::deletion(key.clone()),
            Some(key) => Record::new(record.value.clone()).key(key.clone()),
            None => Record::new(record.value.clone()),
        };
        headers
            .into_iter()
            .fold(letter, |letter, header| letter.header(header.name, header.value))
            .header(DEAD_LETTER_HEADER, origin)
            .exact_timestamp(record.timestamp)
    }
}

#[cfg(test)]
mod tests {
    use felix_dead_letter::DISPLACED_NAME_BYTES;

    use super::*;

    #[test]
    fn no_reason_makes_a_letter_too_large() {
        let source = Source {
            stream: StreamName::new(&"s".repeat(253)).unwrap(),
            group: SubscriptionName::new(&"g".repeat(63)).unwrap(),
        };
        let record = Received {
            shard: u32::MAX,
            offset: u64::MAX,
            timestamp: felix_wire::Nanos(0),
            key: None,
            value: bytes::Bytes::new(),
            deletes: false,
            headers: crate::ReceivedHeaders::default(),
        };
        for text in ["a", "\"", "\n", "\0", "ü", "\u{1f980}"] {
            let cause = Cause {
                incarnation: Incarnation(u128::MAX),
                attempts: u32::MAX,
                reason: text.repeat(1000),
                failed_at: Timestamp::MAX,
            };
            let displaced = format!(r#","{DISPLACED_NAME_BYTES}":255"#).len() + 1;
            let size = source.letter(&record, cause).size() + displaced;
            assert!(
                (900..=felix_wire::DEAD_LETTER_ALLOWANCE_BYTES).contains(&size),
                "{text:?}: {size}"
            );
        }
    }
}
