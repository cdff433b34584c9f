//! The task of a fire-and-forget publisher. It keeps an ordinary publisher open, and gives it the records of the backlog.

use std::sync::Arc;
use std::time::Duration;

use felix_wire::{ErrorCode, StreamName};
use tokio::time::{sleep, sleep_until, timeout};

use super::{CLOSED, Shared, backlog::Chunk};
use crate::ack::Outcomes;
use crate::backoff::Backoff;
use crate::config::TIMEOUT_MAX;
use crate::error::PublishError;
use crate::lock::lock;
use crate::outbox::Limits;
use crate::publisher::{Publisher, PublisherBuilder, TrySendError};
use crate::record::Record;
use crate::shard_publisher::PublisherParams;
use crate::waiting::Wait;

/// How often the task looks at the leaders while it waits, and its pause before it replaces a publisher.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

const NO_KEY: &str = "the stream is compacted, so each record needs a key";
const NO_LEADER: &str = "their shard has no leader, and its part of the buffer is full";

/// The part of the buffer that is divided among the shards. The rest is the backlog.
pub(super) const fn bytes_of_shards(buffer_bytes: usize) -> usize {
    buffer_bytes / 2
}

pub(super) struct Task {
    builder: PublisherBuilder,
    stream: StreamName,
    shared: Arc<Shared>,
    /// `None` until it is opened, and after it has failed for good.
    publisher: Option<Publisher>,
    /// The records of the present chunk that are neither counted nor with the publisher.
    unsent: usize,
}

impl Task {
    pub(super) const fn new(builder: PublisherBuilder, stream: StreamName, shared: Arc<Shared>) -> Self {
        Self {
            builder,
            stream,
            shared,
            publisher: None,
            unsent: 0,
        }
    }

    /// Runs until the publisher is closed, and all its records have an outcome or their time is up.
    pub(super) async fn run(mut self) {
        let mut deadline = self.shared.deadline.subscribe();
        let expired = async {
            loop {
                let Some(end) = *deadline.borrow_and_update() else {
                    deadline.changed().await.ok();
                    continue;
                };
                tokio::select! {
                    () = sleep_until(end) => return,
                    _ = deadline.changed() => {}
                }
            }
        };
        tokio::select! {
            biased;
            () = expired => {}
            () = self.publish_all() => {}
        }
    }

    async fn publish_all(&mut self) {
        while let Some(chunk) = self.next_chunk().await {
            self.unsent = chunk.len();
            self.publish(&chunk).await;
            lock(&self.shared.state).backlog.release(chunk);
            // The tasks that write and read for the publisher may share this thread.
            tokio::task::yield_now().await;
        }
        if let Some(publisher) = &self.publisher {
            publisher.begin_close();
            // The tally has the failures.
            publisher.flush().await.ok();
        }
    }

    /// `None` once the publisher is closed and the backlog is empty.
    async fn next_chunk(&self) -> Option<Chunk> {
        loop {
            {
                let mut state = lock(&self.shared.state);
                let chunk = state.backlog.take();
                if chunk.is_some() || state.is_closed {
                    return chunk;
                }
            }
            self.shared.has_work.notified().await;
        }
    }

    async fn publish(&mut self, chunk: &Chunk) {
        let mut headers = Vec::new();
        while self.unsent > 0 {
            self.until_ready().await;
            // A publisher outlasts the deletion of its stream, and the next one may be of another kind.
            let needs_keys = self.publisher.as_ref().is_some_and(Publisher::is_compacted);
            while self.unsent > 0
                && let Some(publisher) = &self.publisher
            {
                let record = chunk.record(chunk.len() - self.unsent, &mut headers);
                match self.send(publisher, record, needs_keys).await {
                    Ok(()) => {}
                    Err(error) if concerns_only_record(&error) => self.shared.tally.add_failed(1, &error),
                    Err(_) => {
                        self.give_up_publisher();
                        sleep(CHECK_INTERVAL).await;
                        break;
                    }
                }
                self.unsent -= 1;
            }
        }
    }

    /// Waits while the record's shard is slow. A shard without a leader must not hold up the others.
    async fn send(
        &self,
        publisher: &Publisher,
        record: Record<'_>,
        needs_keys: bool,
    ) -> Result<(), PublishError> {
        // The broker would refuse the other records of its batch too.
        if needs_keys && record.key_bytes().is_none() {
            self.shared.tally.add_dropped(1, NO_KEY);
            return Ok(());
        }
        match publisher.try_send(&record) {
            Ok(_ack) => Ok(()),
            Err(TrySendError::Failed(error)) => Err(error),
            Err(TrySendError::Full) => tokio::select! {
                biased;
                sent = publisher.send(record.clone()) => sent.map(drop),
                () = until_in_the_way(publisher, record.key_bytes()) => {
                    self.shared.tally.add_dropped(1, NO_LEADER);
                    Ok(())
                }
            },
        }
    }

    /// Waits until there is an open publisher.
    async fn until_ready(&mut self) {
        if self.publisher.is_some() {
            return;
        }
        let wait = Wait::new(self.builder.client.links(), Some(self.stream.as_str()));
        let attempts = async {
            let mut pauses = Backoff::default();
            loop {
                match self.open().await {
                    Ok(publisher) => return publisher,
                    Err(error) => wait.note(&error),
                }
                sleep(pauses.next_pause()).await;
            }
        };
        let publisher = wait.warning_meanwhile(attempts).await;
        self.publisher = Some(publisher);
    }

    /// The publisher's records never time out, because its buffer is their only limit.
    async fn open(&self) -> Result<Publisher, PublishError> {
        let PublisherBuilder { client, limits, .. } = &self.builder;
        let layout = client.links().describe(&self.stream).await?;
        let params = PublisherParams {
            links: Arc::clone(client.links()),
            limits: Limits {
                buffer_bytes: bytes_of_shards(limits.buffer_bytes),
                ..*limits
            },
            divides_buffer: true,
            delivery_timeout: TIMEOUT_MAX,
            request_timeout: None,
            tally: Some(Arc::clone(&self.shared.tally)),
        };
        let waited = client.delivery_timeout();
        let opened = timeout(waited, Publisher::open(params, layout)).await;
        opened.unwrap_or_else(|_| Err(client.links().not_opened(waited).into()))
    }

    /// Fails the records that the publisher still holds.
    fn give_up_publisher(&mut self) {
        if let Some(publisher) = self.publisher.take() {
            publisher.begin_close();
            for shard in publisher.inner.first.all_shards() {
                shard.stop(PublishError::Closed);
            }
        }
    }
}

/// Counts what is left, also if the runtime ends.
impl Drop for Task {
    fn drop(&mut self) {
        self.give_up_publisher();
        let mut left = self.unsent;
        let mut state = lock(&self.shared.state);
        state.is_closed = true;
        while let Some(chunk) = state.backlog.take() {
            left += chunk.len();
        }
        drop(state);
        self.shared.tally.add_dropped(left as u64, CLOSED);
        self.builder.client.links().undelivered().warn_now();
        self.shared.ended.cancel();
    }
}

/// Completes when the key's shard has no leader, and holds up the records of shards that have one.
async fn until_in_the_way(publisher: &Publisher, key: Option<&[u8]>) {
    while !publisher.reaches_only_other_shards(key) {
        sleep(CHECK_INTERVAL).await;
    }
}

const fn concerns_only_record(error: &PublishError) -> bool {
    matches!(
        error,
        PublishError::RecordTooLarge { .. }
            | PublishError::Record { .. }
            | PublishError::Refused {
                code: ErrorCode::BeyondRetention,
                ..
            }
    )
}
