//! [`Member`]: the public interface for taking jobs from a consumer group.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    job::Job,
    shard_change::ShardChange,
    shared::Shared,
    state::{Next, State},
};
use crate::{error::SubscribeError, record::Gap};

/// How long [`Member::try_next`] waits for a record that a shard has announced. It is more than the round trip of any usual path.
const MAX_POLL_TIME: Duration = Duration::from_millis(500);
/// At this interval it checks whether the record is still to be expected. Another member may have got it.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// What a [`Member`] yields.
#[derive(Debug)]
pub enum GroupEvent {
    /// A record to process.
    Job(Job),
    /// Records that no member of the group will get. Only one member is told.
    Gap(Gap),
}

/// A member of a consumer group. Each record of the stream goes to one member, and is redelivered until it is acknowledged.
///
/// Clones are the same member, and several tasks may wait in [`next`](Self::next) at once. The client's own tasks send the
/// heartbeats, so a handler may take as long as the ack timeout, but must not block the threads of the runtime.
///
/// When all clones are dropped, the member closes in the background, as long as the runtime runs. So call [`close`](Self::close)
/// before a program ends.
///
/// ```no_run
/// # use felix_client::{Client, GroupEvent, SubscribeError};
/// # async fn example(client: Client) -> Result<(), SubscribeError> {
/// let member = client.subscribe("orders").group("billing").open().await?;
/// while let Some(event) = member.next().await? {
///     match event {
///         GroupEvent::Job(job) => {
///             println!("{:?}", job.record().value);
///             job.ack();
///         }
///         GroupEvent::Gap(gap) => eprintln!("{gap}"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Member {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
}

impl Member {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        let inner = Arc::new(Inner { shared });
        Self { inner }
    }

    /// The next job or gap. Returns `None` once the member or its client is closed. Dropping the future loses nothing.
    ///
    /// The member reconnects and follows shards to new leaders by itself. So an error is final, for example when the group was
    /// deleted, and every later call returns it too.
    pub async fn next(&self) -> Result<Option<GroupEvent>, SubscribeError> {
        // A loop over prefetched jobs never waits, and would keep the member's tasks from running on its thread.
        tokio::task::consume_budget().await;
        let shared = &*self.inner.shared;
        let mut call = Call {
            shared,
            is_waiting: false,
        };
        loop {
            let now = Instant::now();
            let Some(next) = shared.update(|state| state.take_or_wait(&mut call.is_waiting, now)) else {
                shared.available().await;
                continue;
            };
            if let Next::End(outcome) = next {
                return outcome.map(|()| None);
            }
            if let Some(event) = self.event(next) {
                return Ok(Some(event));
            }
        }
    }

    /// Like [`next`](Self::next), but returns `None` if no record waits for this member. Use it to poll, at any interval.
    ///
    /// A member prefetches only while it is busy. So if a shard has a backlog, this waits for the round trip, and for 500 ms at most.
    pub async fn try_next(&self) -> Result<Option<GroupEvent>, SubscribeError> {
        let nothing_comes = async {
            let ends_at = Instant::now() + MAX_POLL_TIME;
            // A record may arrive just after `next` was polled.
            let may_come = |state: &mut State| state.expects_record() || state.has_event_for_waiter();
            while self.inner.shared.update(may_come) && Instant::now() < ends_at {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        // Without the task's budget, the first poll of `next` always asks for a record.
        tokio::task::consume_budget().await;
        tokio::select! {
            biased;
            event = tokio::task::unconstrained(self.next()) => event,
            () = nothing_comes => Ok(None),
        }
    }

    /// The next job or gap that has already arrived. It neither asks the broker for more, nor reports errors.
    pub fn next_buffered(&self) -> Option<GroupEvent> {
        loop {
            let now = Instant::now();
            let next = self.inner.shared.update(|state| state.take(now))?;
            if matches!(next, Next::End(_)) {
                return None;
            }
            if let Some(event) = self.event(next) {
                return Some(event);
            }
        }
    }

    /// The next shard that the member has gained or lost. Returns `None` once the member is closing, and without
    /// [`shard_changes`](crate::GroupBuilder::shard_changes). Call it beside [`next`](Self::next). Dropping the future loses nothing.
    pub async fn next_shard_change(&self) -> Option<ShardChange> {
        ShardChange::next(&self.inner.shared).await
    }

    /// The event for the program. A job without an attempt left is rejected instead.
    fn event(&self, next: Next) -> Option<GroupEvent> {
        let shared = &self.inner.shared;
        match next {
            Next::Job(started) => Some(GroupEvent::Job(Job::new(shared.clone(), started))),
            Next::Gap(gap) => Some(GroupEvent::Gap(gap)),
            Next::Exhausted(started) => {
                shared.update(|state| state.reject_exhausted(started.key));
                None
            }
            Next::End(_) => None,
        }
    }

    /// Leaves the group. [`next`](Self::next) yields no more jobs, and prefetched records go back to the group at once. Then this
    /// waits until the jobs in progress are settled or have timed out, so the caller must not hold one itself.
    ///
    /// `Ok` means that the broker has stored all acks. The member closes even if the future is dropped.
    pub async fn close(&self) -> Result<(), SubscribeError> {
        self.begin_close();
        self.inner.shared.ended().await
    }

    /// Begins to [`close`](Self::close), and returns at once.
    pub fn begin_close(&self) {
        self.inner.shared.close();
    }

    /// Like [`begin_close`](Self::begin_close), but also [releases](Job::release) the jobs in progress, so that
    /// [`close`](Self::close) does not wait for them. Other members get their records, even if the handlers still run.
    pub fn leave(&self) {
        self.inner.shared.update(|state| state.leave());
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.shared.close();
        for gap in self.shared.update(|state| state.take_gaps()) {
            tracing::warn!(%gap, "a member was dropped before it yielded a gap");
        }
    }
}

/// One call of [`Member::next`]. While it waits, it counts in the member's capacity.
struct Call<'a> {
    shared: &'a Shared,
    is_waiting: bool,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if self.is_waiting {
            self.shared.update(|state| state.stop_waiting());
        }
    }
}

impl std::fmt::Debug for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Member").finish_non_exhaustive()
    }
}
