//! [`PublisherSet`]: the publishers of all shards for one number of shards.
//!
//! When the stream grows, a new set with its own producer id follows the former one, whose publishers retire one by one. A key goes
//! to the first set in which its publisher has not retired. So a shard without a leader holds up only its own keys. The count rises
//! with each set, which bounds their number.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use felix_wire::{Partitioner, ProducerId, ShardId};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::task::TaskTracker;

use super::{Destination, ShardPublisher, SharedStreams, SharedWindow};
use crate::backoff::Backoff;
use crate::error::PublishError;
use crate::layout::Layout;
use crate::link::Links;
use crate::lock::lock;
use crate::outbox::{Limits, Unsent};
use crate::route::Route;
use crate::undelivered::Tally;

/// The settings of a publisher, which are the same for all its sets.
#[derive(Clone)]
pub(crate) struct PublisherParams {
    pub(crate) links: Arc<Links>,
    pub(crate) limits: Limits,
    /// Whether the buffer of `limits` is that of all shards together.
    pub(crate) divides_buffer: bool,
    pub(crate) delivery_timeout: Duration,
    /// For a requester, how long each request waits for its reply.
    pub(crate) request_timeout: Option<Duration>,
    pub(crate) tally: Option<Arc<Tally>>,
}

pub(crate) struct PublisherSet {
    params: PublisherParams,
    pub(crate) producer: ProducerId,
    pub(crate) partitioner: Partitioner,
    pub(crate) shards: Vec<Arc<ShardPublisher>>,
    /// They end when neither this set nor an earlier one holds a record any more.
    tasks: TaskTracker,
    /// The next set is created under this lock, so that it cannot miss the closing.
    is_closed: Mutex<bool>,
    next: OnceLock<Arc<Self>>,
    grown: Notify,
}

impl PublisherSet {
    pub(crate) fn new(params: PublisherParams, layout: Layout) -> Arc<Self> {
        let layout = Arc::new(layout);
        let links = &params.links;
        let producer = ProducerId(rand::random());
        let window = SharedWindow::new(params.delivery_timeout);
        let shared_streams = Arc::new(SharedStreams::default());
        let mut limits = params.limits;
        if params.divides_buffer {
            limits.buffer_bytes /= layout.shards().max(1) as usize;
        }
        let mut shards = Vec::with_capacity(layout.shards() as usize);
        for (shard, route) in (0..).zip(Route::to_shards(links, &layout.metadata)) {
            let destination = Destination {
                stream: layout.metadata.stream.clone(),
                layout: layout.clone(),
                shard: ShardId(shard),
                producer,
                request_timeout: params.request_timeout,
                tally: params.tally.clone(),
            };
            let shard = Arc::new(ShardPublisher::new(
                destination,
                links.clone(),
                route,
                limits,
                window.clone(),
                shared_streams.clone(),
                // A request that is not sent within its timeout is never sent.
                params.request_timeout.unwrap_or(params.delivery_timeout),
            ));
            links.waiting().add(Arc::downgrade(&shard));
            window.add(&shard);
            shards.push(shard);
        }
        Arc::new(Self {
            params,
            producer,
            partitioner: layout.partitioner,
            shards,
            tasks: TaskTracker::new(),
            is_closed: Mutex::new(false),
            next: OnceLock::new(),
            grown: Notify::new(),
        })
    }

    /// Starts the tasks of a publisher's first set, and waits until each shard is open or unavailable.
    pub(crate) async fn open(self: &Arc<Self>) -> Result<(), PublishError> {
        let mut openings = Vec::with_capacity(self.shards.len());
        for shard in &self.shards {
            let (sender, receiver) = oneshot::channel();
            self.tasks.spawn(shard.clone().run(self.clone(), Some(sender)));
            openings.push(receiver);
        }
        self.tasks.close();
        let waited = self.params.delivery_timeout;
        let until = Instant::now() + waited;
        for (shard, opened) in self.shards.iter().zip(openings) {
            match timeout_at(until, opened).await {
                Ok(opened) => opened.map_err(|_| PublishError::Closed)??,
                Err(_) => return Err(shard.not_opened(waited)),
            }
        }
        self.any_open(until, waited).await
    }

    /// Waits until one shard is open. The shards whose leaders are unavailable adopt its limits.
    async fn any_open(&self, until: Instant, waited: Duration) -> Result<(), PublishError> {
        let mut pauses = Backoff::default();
        loop {
            if let Some(limits) = self.all_shards().find_map(|shard| shard.limits()) {
                for shard in self.all_shards() {
                    shard.assume_limits(limits);
                }
                return Ok(());
            }
            let now = Instant::now();
            if now >= until {
                let first = self.newest().shards.first();
                return Err(first.map_or(PublishError::Closed, |shard| shard.not_opened(waited)));
            }
            sleep_until(until.min(now + pauses.next_pause())).await;
        }
    }

    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.shards.len()).unwrap_or(u32::MAX)
    }

    #[inline]
    pub(crate) fn next(&self) -> Option<&Self> {
        self.next.get().map(|next| &**next)
    }

    #[inline]
    pub(crate) fn newest(&self) -> &Self {
        let mut newest = self;
        while let Some(next) = newest.next() {
            newest = next;
        }
        newest
    }

    /// The publishers of this set and of all later ones.
    pub(crate) fn all_shards(&self) -> impl Iterator<Item = &Arc<ShardPublisher>> {
        std::iter::successors(Some(self), |set| set.next()).flat_map(|set| &set.shards)
    }

    /// Closes this set and all later ones.
    pub(crate) fn close(&self) {
        *lock(&self.is_closed) = true;
        for shard in &self.shards {
            shard.close();
        }
        if let Some(next) = self.next() {
            next.close();
        }
    }

    /// Returns the next set, and starts it if no other shard has.
    pub(super) fn grow(&self, layout: Layout) -> &Self {
        let is_closed = lock(&self.is_closed);
        let next = self.next.get_or_init(|| self.start_next(layout));
        if *is_closed {
            next.close();
        }
        self.grown.notify_waiters();
        next
    }

    fn start_next(&self, layout: Layout) -> Arc<Self> {
        tracing::info!(stream = %layout.metadata.stream, shards = layout.shards(), "the publisher follows its stream to more shards");
        let next = Self::new(self.params.clone(), layout);
        for (shard, earlier) in next.shards.iter().zip(self.shards.iter().cycle()) {
            shard.begin_inheriting(earlier);
        }
        for shard in &next.shards {
            next.tasks.spawn(shard.clone().run(next.clone(), None));
        }
        let earlier_tasks = self.tasks.clone();
        let heirs = next.shards.clone();
        next.tasks.spawn(async move {
            earlier_tasks.wait().await;
            heirs.iter().for_each(|shard| shard.end_inheriting());
        });
        next.tasks.close();
        next
    }

    /// Waits for the next set.
    pub(super) async fn until_grown(&self) -> &Self {
        loop {
            let grown = self.grown.notified();
            if let Some(next) = self.next() {
                return next;
            }
            grown.await;
        }
    }

    /// Divides a batch of the former set among the shards.
    pub(super) fn inherit(&self, unsent: Unsent) {
        for (shard, part) in unsent.split(self.partitioner, self.count()) {
            if let Some(part) = self.shards[shard.0 as usize].inherit(part)
                && let Some(next) = self.next()
            {
                next.inherit(part);
            }
        }
    }
}
