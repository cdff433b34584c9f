//! Reads the jobs that groups have not dispatched yet, so that their lags leave out those that are not due.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use felix_core::{CountedJobs, GroupView};
use felix_wire::{ShardId, SubscriptionName};
use tokio::{task, time};

use super::peek::Peek;
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    shards::{shard::ShardHandle, streams::Stream},
};

/// Bytes of one read. Other tasks run between two reads.
const READ_BYTES: u64 = 256 << 10;
/// The task counts for this long, and then pauses for three times as long. So it takes at most a quarter of a thread.
const TURN: Duration = Duration::from_millis(250);
/// A list of groups waits this long for the jobs that were published since the task's last turn.
const BEFORE_LIST: Duration = Duration::from_millis(50);

/// A group in one shard.
struct Uncounted {
    stream: Arc<Stream>,
    number: ShardId,
    shard: Arc<ShardHandle>,
    group: SubscriptionName,
}

/// Runs until the broker stops.
pub(crate) async fn run(context: &BrokerContext) {
    let mut queue = VecDeque::new();
    loop {
        time::sleep(3 * TURN).await;
        // Each group gets a read before any gets its second, also if that takes several turns.
        if queue.is_empty() && context.memory.has_control_state() {
            queue.extend(context.catalogue.streams().all().iter().flat_map(uncounted_in));
        }
        let end = time::Instant::now() + TURN;
        let mut unfinished = count_once(context, &mut queue, end).await;
        while queue.is_empty() && !unfinished.is_empty() && time::Instant::now() < end {
            unfinished = count_once(context, &mut unfinished, end).await;
        }
    }
}

/// Counts a little of one stream at once.
pub(crate) async fn catch_up(context: &BrokerContext, stream: &Arc<Stream>) {
    let mut queue = VecDeque::from(uncounted_in(stream));
    let end = time::Instant::now() + BEFORE_LIST;
    // What is left over stays part of the lag, until the task has counted it.
    time::timeout_at(end, count_once(context, &mut queue, end))
        .await
        .ok();
}

fn uncounted_in(stream: &Arc<Stream>) -> Vec<Uncounted> {
    let mut all = Vec::new();
    for (number, shard) in stream.shards() {
        let groups = shard.read_core(|core| {
            let views = GroupView::all(core.groups());
            let uncounted = views.filter(|view| view.uncounted(core.stable_offset()).is_some());
            Vec::from_iter(uncounted.map(|view| view.name().clone()))
        });
        all.extend(groups.into_iter().map(|group| Uncounted {
            stream: Arc::clone(stream),
            number: ShardId(number as u32),
            shard: Arc::clone(&shard),
            group,
        }));
    }
    all
}

/// Makes one read for each group of the queue, until `end`. Returns those that may have more.
async fn count_once(
    context: &BrokerContext,
    queue: &mut VecDeque<Uncounted>,
    end: time::Instant,
) -> VecDeque<Uncounted> {
    let mut unfinished = VecDeque::new();
    while time::Instant::now() < end
        && let Some(next) = queue.pop_front()
    {
        // A shard that cannot be read keeps the upper limit of its lag, and reports its trouble elsewhere.
        if next.count(context).await.unwrap_or(false) {
            unfinished.push_back(next);
        }
        task::yield_now().await;
    }
    unfinished
}

impl Uncounted {
    /// Returns false if there was nothing to count.
    async fn count(&self, context: &BrokerContext) -> Result<bool, RequestError> {
        let Self {
            stream,
            number,
            shard,
            group,
        } = self;
        super::storage::prepare(context, shard)?;
        let offsets =
            shard.try_read_core(|core| core.groups().view(group)?.uncounted(core.stable_offset()))?;
        let Some(offsets) = offsets else {
            return Ok(false);
        };
        let peek = Peek {
            context,
            stream,
            number: *number,
            shard,
            group,
        };
        let deliveries = peek.read(offsets.start, READ_BYTES).await?;
        let lost_in = |offsets| shard.jumps_for_lags().records_in(offsets);
        let jobs = CountedJobs::new(offsets, &deliveries, context.clock.now(), lost_in);
        shard.with_groups(context.session_clock.now(), |groups| {
            groups.add_counted_jobs(group, jobs)
        })?;
        Ok(!deliveries.is_empty())
    }
}
