//! One publisher for each stream that is written over HTTP. The records of all its requests share batches, and so syncs.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_broker_service::{
    memory::{Permit, Pool, STREAM_BYTES, shares},
    streams::Stream,
};
use felix_client::{Client, PublishError, Publisher};
use felix_wire::{ErrorCode, ErrorKind, StreamName};
use parking_lot::Mutex;
use tokio::{
    sync::OnceCell,
    time::{self, Instant},
};

use crate::{front_end::FrontEnd, memory::pause_for_memory, problem::Problem};

/// A publisher is closed if it was not used in one whole period of this length.
const IDLE_PERIOD: Duration = Duration::from_secs(30);
/// The buffer of one shard is the stream's memory for bodies, divided by this.
const BUFFERS: usize = 8;
/// How long a write waits for memory before it is refused.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Publishers(Mutex<HashMap<StreamName, Arc<SharedPublisher>>>);

pub(super) struct SharedPublisher {
    pub(super) stream: Arc<Stream>,
    client: Client,
    /// A failure stays too, so that the requests that wait do not each make their own attempt.
    opened: OnceCell<Result<Publisher, PublishError>>,
    /// The stream's part of the memory for bodies, so that a stalled stream leaves room for others.
    pub(super) bodies: Pool,
    /// The same for small records.
    small: Pool,
    was_used: AtomicBool,
    /// The next request gets a new publisher.
    has_failed: AtomicBool,
    _memory: Permit,
}

impl Publishers {
    pub(super) fn of(&self, front: &FrontEnd, stream: Arc<Stream>) -> Result<Arc<SharedPublisher>, Problem> {
        let is_usable = |known: &&Arc<SharedPublisher>| {
            known.stream.incarnation() == stream.incarnation() && !known.has_failed.load(Relaxed)
        };
        let mut all = self.0.lock();
        if let Some(known) = all.get(stream.name()).filter(is_usable) {
            known.was_used.store(true, Relaxed);
            return Ok(Arc::clone(known));
        }
        let bytes = stream.shard_count() as usize * STREAM_BYTES;
        let memory = front
            .broker
            .connection_share()
            .open_shards
            .try_acquire_many(bytes);
        let part = |all: &Pool| all.part(shares::IN_FLIGHT_OF_ONE.of_usize(all.limit()));
        let new = Arc::new(SharedPublisher {
            client: front.clients.requests.clone(),
            opened: OnceCell::new(),
            bodies: part(&front.memory.bodies),
            small: part(&front.memory.small_records),
            was_used: AtomicBool::new(true),
            has_failed: AtomicBool::new(false),
            _memory: memory.ok_or_else(|| Problem::overloaded("another stream's publisher"))?,
            stream,
        });
        all.insert(new.stream.name().clone(), Arc::clone(&new));
        Ok(new)
    }

    /// Never returns.
    pub(crate) async fn close_idle(&self) {
        loop {
            time::sleep(IDLE_PERIOD).await;
            self.0
                .lock()
                .retain(|_, publisher| publisher.was_used.swap(false, Relaxed));
        }
    }
}

impl SharedPublisher {
    pub(super) async fn open(&self) -> Result<&Publisher, Problem> {
        // A shard that stalls leaves most of the stream's memory to the others.
        let buffer_bytes = self.bodies.limit() / BUFFERS;
        let open = || {
            Box::pin(
                self.client
                    .publisher(self.stream.name().as_str())
                    .buffer_bytes(buffer_bytes)
                    .open(),
            )
        };
        self.opened.get_or_init(open).await.as_ref().map_err(|error| {
            self.has_failed.store(true, Relaxed);
            error.clone().into()
        })
    }

    pub(super) fn opened(&self) -> Option<&Publisher> {
        self.opened.get()?.as_ref().ok()
    }

    /// Takes the memory for a small record.
    pub(super) async fn reserve_small(&self, bytes: usize) -> Result<Permit, Problem> {
        let deadline = Instant::now() + MEMORY_TIMEOUT;
        loop {
            if let Some(permit) = self.small.try_acquire_many(bytes) {
                return Ok(permit);
            }
            pause_for_memory(deadline)
                .await
                .map_err(|_| self.without_memory())?;
        }
    }

    /// Takes the memory for a large body.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<Permit, Problem> {
        let acquired = time::timeout(MEMORY_TIMEOUT, self.bodies.acquire(bytes)).await;
        acquired.map_err(|_| self.without_memory())
    }

    fn without_memory(&self) -> Problem {
        self.rate_limited()
            .unwrap_or_else(|| Problem::overloaded("more writes to this stream"))
    }

    /// The problem for a write that has waited too long, if the stream's rate limit is the likely reason.
    pub(super) fn rate_limited(&self) -> Option<Problem> {
        let (code, detail) = (ErrorCode::RateLimited, self.opened()?.throttled()?);
        Some(PublishError::Refused { code, detail }.into())
    }

    /// The problem for a failed record. If the error may have ended the publisher, that is replaced.
    pub(super) fn failed(&self, error: PublishError) -> Problem {
        // The batches behind one that was shed are refused for their sequence.
        if self.stream.sheds()
            && matches!(
                error,
                PublishError::Refused {
                    code: ErrorCode::SequenceGap,
                    ..
                }
            )
        {
            return PublishError::Refused {
                code: ErrorCode::RateLimited,
                detail: 0,
            }
            .into();
        }
        let has_ended = matches!(error, PublishError::Refused { code, .. } if code == ErrorCode::StreamEnded);
        let is_final = has_ended || error.kind() == ErrorKind::DoNotRetry;
        let problem = Problem::from(error);
        let is_about_the_record = matches!(problem.status, 400 | 412 | 413);
        self.has_failed
            .fetch_or(is_final && !is_about_the_record, Relaxed);
        problem
    }
}
