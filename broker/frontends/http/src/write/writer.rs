//! The writes of one request: its right, its memory, and the way into the stream's publisher.

use std::{pin::pin, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{header::CONTENT_ENCODING, request::Parts},
};
use felix_broker_service::{access::Action, memory::Permit, streams::Stream};
use felix_client::{IdAck, PublishError, Publisher, Record, VersionedReceipt};
use felix_wire::{ErrorCode, Version};
use tokio::time::{self, Instant};

use super::{Receipt, body, publishers::SharedPublisher};
use crate::{
    caller::{Caller, Credential, Peer, check_unchanged},
    clients::SHARD_TIMEOUT,
    front_end::FrontEnd,
    memory::SMALL_BYTES,
    problem::{Outcome, Problem},
    target,
};

/// A shard that has acknowledged nothing for this long gets no further record. A failover takes less.
const STALL_TIME: Duration = Duration::from_secs(3);
/// How often a record that waits for room in its shard's buffer looks for that.
const STALL_CHECK: Duration = Duration::from_millis(250);
/// What a record takes in a publisher beside its bytes.
const RECORD_BYTES: usize = 512;

pub(crate) struct Writer {
    front: Arc<FrontEnd>,
    pub(crate) caller: Arc<Caller>,
    shared: Arc<SharedPublisher>,
    /// For the body, and for its copy in the publisher.
    memory: Vec<Permit>,
    /// Whether the publisher may have a record of this request.
    is_pending: bool,
    /// Until when the request's records may wait for room in the publisher. It counts from the first one.
    deadline: Option<Instant>,
}

impl Writer {
    /// Checks the right to publish, before any of the body is read.
    pub(crate) async fn authorize(front: Arc<FrontEnd>, peer: &Peer, parts: &Parts) -> Result<Self, Problem> {
        let credential = Credential::of(&parts.headers)?;
        let caller = peer.authenticate(&front, credential, &parts.headers).await?;
        let name = target::stream(&parts.uri)?;
        let stream = caller.find_stream(&front.broker, &name, Action::Publish).await?;
        let encoding = parts.headers.get(CONTENT_ENCODING);
        if encoding.is_some_and(|encoding| encoding != "identity") {
            return Err(body::unknown_encoding());
        }
        let shared = front.publishers.of(&front, stream)?;
        // The head has the key and the headers of the record.
        let head_bytes = parts
            .uri
            .path_and_query()
            .map_or(0, |target| target.as_str().len());
        let length = body::announced_length(&parts.headers).unwrap_or(SMALL_BYTES);
        let memory = shared
            .reserve_small(RECORD_BYTES + head_bytes + length.min(SMALL_BYTES))
            .await?;
        Ok(Self {
            memory: vec![memory],
            front,
            caller,
            shared,
            is_pending: false,
            deadline: None,
        })
    }

    pub(crate) fn stream(&self) -> &Stream {
        &self.shared.stream
    }

    pub(super) fn max_record_bytes(&self) -> usize {
        self.front.broker.max_record_bytes()
    }

    /// Reads the value of one record.
    pub(crate) async fn read_value(&mut self, body: Body) -> Result<Vec<u8>, Problem> {
        let limit = self.max_record_bytes();
        self.read(body, limit, |bytes| 2 * bytes).await?.ok_or_else(|| {
            let detail = format!(
                "the body has more than {limit} bytes; send less, or raise the broker's max_record_bytes"
            );
            Problem::of_code(ErrorCode::RecordTooLarge, detail)
        })
    }

    /// See [`body::read`].
    pub(super) async fn read(
        &mut self,
        body: Body,
        limit: usize,
        cost: impl Fn(usize) -> usize,
    ) -> Result<Option<Vec<u8>>, Problem> {
        let reserve = |bytes| self.shared.reserve(bytes);
        let Some((bytes, permit)) = body::read(body, limit, &self.shared.bodies, reserve, cost).await? else {
            return Ok(None);
        };
        self.memory.push(permit);
        Ok(Some(bytes))
    }

    /// Hands the permits on to a response of this size, once all records have their outcome.
    pub(super) fn into_memory(mut self, bytes: usize) -> Vec<Permit> {
        self.is_pending = false;
        self.memory.iter_mut().for_each(|permit| permit.shrink_to(bytes));
        std::mem::take(&mut self.memory)
    }

    /// Fails if the stream would refuse the record. The broker refuses whole batches, in which other callers have records too.
    pub(super) async fn check(&self, id: Option<&[u8]>, record: &Record<'_>) -> Result<(), Problem> {
        // The publisher knows these two settings only as they were at its opening.
        if self.stream().is_compacted() && record.key_bytes().is_none() {
            let detail = "the stream is compacted, so give every record a key";
            return Err(Problem::of_code(ErrorCode::KeyRequired, detail));
        }
        if id.is_some() && self.stream().spec().deduplication_window.is_none() {
            let detail = "the stream takes no records with an id; set its deduplicationWindow";
            return Err(Problem::of_code(ErrorCode::IdsNotAllowed, detail));
        }
        let publisher = self.shared.open().await?;
        publisher.check(id, record)?;
        check_progress(publisher, record.key_bytes().or(id))
    }

    /// Hands a checked record to the publisher. After an error it is not stored.
    pub(super) async fn send(&mut self, id: Option<&[u8]>, record: Record<'_>) -> Result<IdAck, Problem> {
        let key = record.key_bytes().or(id).map(<[u8]>::to_vec);
        self.hand_over(key.as_deref(), async |publisher| match id {
            Some(id) => publisher.send_with_id(id, record).await,
            None => publisher.send(record).await.map(IdAck::from),
        })
        .await
    }

    async fn hand_over<T>(
        &mut self,
        key: Option<&[u8]>,
        send: impl AsyncFnOnce(&Publisher) -> Result<T, PublishError>,
    ) -> Result<T, Problem> {
        let publisher = self.shared.open().await?;
        // A body or a rate limit may have taken long since the request was authorized.
        self.caller
            .session
            .precheck(self.shared.stream.name(), Action::Publish)?;
        check_unchanged(&self.front.broker, &self.shared.stream)?;
        let deadline = *self
            .deadline
            .get_or_insert_with(|| Instant::now() + SHARD_TIMEOUT);
        let mut sending = pin!(send(publisher));
        while Instant::now() < deadline {
            if let Ok(sent) = time::timeout(STALL_CHECK, &mut sending).await {
                self.is_pending |= sent.is_ok();
                return sent.map_err(|error| self.shared.failed(error));
            }
            check_progress(publisher, key)?;
        }
        let too_slow = || Problem::unavailable("the shard takes records too slowly; try again");
        Err(self.shared.rate_limited().unwrap_or_else(too_slow))
    }

    pub(super) async fn acknowledged<T>(
        &self,
        ack: impl Future<Output = Result<T, PublishError>>,
    ) -> Result<T, Problem> {
        ack.await.map_err(|error| self.shared.failed(error))
    }

    /// Publishes one record that owns its value, and waits for its acknowledgement.
    pub(crate) async fn store(&mut self, id: Option<&[u8]>, record: Record<'_>) -> Result<Receipt, Problem> {
        self.check(id, &record).await?;
        let ack = self.send(id, record).await?;
        // Only the publisher's copy of a large body is left.
        if let [_, body] = &mut self.memory[..] {
            body.shrink_to(body.number() / 2);
        }
        let receipt = self.acknowledged(ack).await;
        self.is_pending = false;
        receipt.map(Receipt::from).map_err(|mut problem| {
            problem.retry |= id.is_some() && problem.outcome == Some(Outcome::Unknown);
            problem
        })
    }

    /// The same, if the record's key is unchanged since `version`.
    pub(crate) async fn store_if_unchanged(
        &mut self,
        key: &[u8],
        version: Version,
        record: Record<'_>,
    ) -> Result<VersionedReceipt, Problem> {
        self.check(None, &record).await?;
        let send = async |publisher: &Publisher| publisher.send_if_unchanged(version, record).await;
        let ack = self.hand_over(Some(key), send).await?;
        let receipt = self.acknowledged(ack).await;
        self.is_pending = false;
        receipt
    }
}

fn check_progress(publisher: &Publisher, key: Option<&[u8]>) -> Result<(), Problem> {
    match publisher.stalled(key, STALL_TIME) {
        Some(ErrorCode::NotLeader) => Err(Problem::unavailable(
            "the shard has no leader, or acknowledges nothing; try again",
        )),
        Some(code) => Err(PublishError::Refused { code, detail: 0 }.into()),
        None => Ok(()),
    }
}

/// If the client leaves, its records stay in the publisher, and so they keep their permits.
impl Drop for Writer {
    fn drop(&mut self) {
        if let Some(publisher) = self.shared.opened().filter(|_| self.is_pending).cloned()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let memory = std::mem::take(&mut self.memory);
            runtime.spawn(async move {
                publisher.flush().await.ok();
                drop(memory);
            });
        }
    }
}
