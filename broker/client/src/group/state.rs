//! [`State`]: all decisions of a member. It is pure: the caller passes in the time, and takes the frames to send.
//!
//! A record that a shard has dispatched is prefetched (`buffer`), then in progress (`in_progress`), and then settled
//! (`settlements`). This file has the program's side of that, `shard` the brokers' side, and `credit` decides how much to ask for.

mod buffer;
mod credit;
mod failures;
mod gaps;
mod handover;
mod in_progress;
mod isolation;
mod key_order;
mod key_queues;
mod order;
mod postponing;
mod settlements;
mod shard;
mod shard_changes;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use bytes::Bytes;
use felix_wire::{Backoff, GroupSettings, Nanos, Offset, Outcome, Reject};

use crate::{
    error::{ConnectError, GroupError, SubscribeError},
    record::{Gap, Received},
};
pub(super) use buffer::Prefetched;
use buffer::{Buffer, Delivery};
use credit::Prefetch;
use gaps::Gaps;
pub(super) use in_progress::JobKey;
use in_progress::{InProgress, Lease};
pub(super) use postponing::Postponing;
pub(super) use shard::Arrival;
use shard::Shard;

/// The interval of [`State::tick`], which is also the longest time that an ack waits for others to share its frame.
const TICK: Duration = Duration::from_millis(50);

/// A record that the program has not begun within this time goes back to the group, because another member may be idle.
const MAX_PREFETCHED_TIME: Duration = Duration::from_millis(200);

/// How long a closing member whose acks are all stored tries to tell the shards that it leaves, unless its session timeout is
/// shorter. It outlasts a failover. A shard that is not told waits until the session expires.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of a member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) is_ordered: bool,
    /// In an ordered group, how many jobs of one shard may be in progress. Otherwise 1.
    pub(super) keys_at_once: usize,
    pub(super) waits_for_deliver_at: bool,
    /// Whether the program is told when the member gains or loses a shard.
    pub(super) reports_shards: bool,
    pub(super) max_in_flight: usize,
    /// What the brokers have last told.
    pub(super) group: GroupSettings,
    pub(super) ack_timeout: Duration,
    pub(super) session_timeout: Duration,
    /// How long a closing member waits for its acks to be stored.
    pub(super) close_timeout: Duration,
}

impl Settings {
    /// A session survives the loss of two heartbeats. They also let the client notice a dead broker, so there is one a second.
    pub(super) fn heartbeat_interval(&self) -> Duration {
        (self.session_timeout / 4).clamp(Duration::from_millis(1), Duration::from_secs(1))
    }

    pub(super) fn tick_interval(&self) -> Duration {
        self.heartbeat_interval().min(TICK)
    }
}

/// What a call of `next` gets.
#[derive(Debug)]
pub(super) enum Next {
    Job(Started),
    /// A job whose record has had all its attempts. The caller passes it to [`State::reject_exhausted`].
    Exhausted(Started),
    Gap(Gap),
    /// The member is closed, or has failed.
    End(Result<(), SubscribeError>),
}

/// A job that is now in progress.
#[derive(Debug)]
pub(super) struct Started {
    pub(super) key: JobKey,
    pub(super) record: Received,
    pub(super) stored_at: Nanos,
    pub(super) attempt: u32,
    pub(super) request: Option<Request>,
}

/// The limits for the reply to a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) max_reply_bytes: u32,
    /// When the requester stops waiting.
    pub(super) deadline: Instant,
}

/// How the program settles a job.
#[derive(Debug)]
pub(super) enum Verdict {
    Ack,
    /// With a delay, or with the group's backoff.
    Nack(Option<Duration>),
    Postpone(Instant),
    Release,
    Reply(Bytes),
    /// The broker is to make a dead letter.
    Reject {
        attempts: u32,
        reason: String,
    },
}

impl Verdict {
    pub(super) fn reject(attempts: u32, reason: &str) -> Self {
        let reason = settlements::shortened(reason);
        Self::Reject { attempts, reason }
    }
}

/// The state of one member.
pub(super) struct State {
    settings: Settings,
    shards: Vec<Shard>,
    /// The shards whose tasks have to be woken, because they have frames to send.
    due: Vec<usize>,
    buffer: Buffer,
    in_progress: InProgress,
    gaps: Gaps,
    /// The number of calls of `next` that wait.
    waiters: usize,
    prefetch: Prefetch,
    /// The sum over all shards of the replies that QUIC has not taken yet.
    unwritten_reply_bytes: usize,
    /// The shard with a backlog that gets credit next.
    next_shard: usize,
    /// The shard that was asked for isolated records and has not answered yet.
    fetching: Option<usize>,
    /// The number of jobs that were settled since all shards last sent their settlements.
    unflushed: usize,
    last_heartbeat: Option<Instant>,
    is_closing: bool,
    /// Since when the closing member has had no job in progress.
    drained_since: Option<Instant>,
    /// How the member's tasks have ended.
    outcome: Option<Result<(), SubscribeError>>,
}

impl State {
    pub(super) fn new(settings: Settings, shards: u32) -> Self {
        Self {
            settings,
            shards: (0..shards).map(|_| Shard::new(!settings.is_ordered)).collect(),
            due: Vec::new(),
            buffer: Buffer::default(),
            in_progress: InProgress::default(),
            gaps: Gaps::default(),
            waiters: 0,
            prefetch: Prefetch::new(settings.max_in_flight),
            unwritten_reply_bytes: 0,
            next_shard: 0,
            fetching: None,
            unflushed: 0,
            last_heartbeat: None,
            is_closing: false,
            drained_since: None,
            outcome: None,
        }
    }

    /// Adds the shards that the stream has got.
    pub(super) fn grow(&mut self, shards: u32) {
        let is_assigned = !self.settings.is_ordered;
        let added = self.shards.len()..shards as usize;
        self.shards.extend(added.map(|_| Shard::new(is_assigned)));
    }

    /// Like [`Self::take`]. If there is nothing, the call counts as waiting until it gets something or [stops](Self::stop_waiting).
    pub(super) fn take_or_wait(&mut self, is_waiting: &mut bool, now: Instant) -> Option<Next> {
        let was_waiting = std::mem::take(is_waiting);
        self.waiters -= usize::from(was_waiting);
        let next = self.take(now);
        if next.is_none() {
            *is_waiting = true;
            self.waiters += 1;
            self.grant_credit();
            self.announce_for_waiter();
        }
        next
    }

    pub(super) fn stop_waiting(&mut self) {
        self.waiters -= 1;
    }

    /// Whether a call waits although there is something to take.
    pub(super) fn has_event_for_waiter(&self) -> bool {
        self.waiters > 0
            && (self.is_closing
                || !self.gaps.is_empty()
                || self.next_record().is_some()
                || self.shard_with_ready_key().is_some())
    }

    /// The next event for the program, if there is one.
    pub(super) fn take(&mut self, now: Instant) -> Option<Next> {
        if let Some(gap) = self.take_gap() {
            return Some(Next::Gap(gap));
        }
        if self.is_closing {
            return Some(Next::End(match &self.outcome {
                None | Some(Err(SubscribeError::Connect(ConnectError::Closed))) => Ok(()),
                Some(outcome) => outcome.clone(),
            }));
        }
        loop {
            let Some((index, record)) = self.next_record() else {
                return self.begin_ready_key(now);
            };
            let delivery = self.buffer.deliveries().nth(index)?;
            let shard = delivery.shard;
            let is_isolated = delivery.is_isolated;
            let arrived = delivery.arrived;
            // The process may have been paused, and the shard may have given the record to another member by now.
            if now.saturating_duration_since(arrived) >= MAX_PREFETCHED_TIME {
                self.release_stale(now);
                continue;
            }
            let (prefetched, is_last) = self.buffer.pop(index, record)?;
            self.shards[shard].prefetched -= 1;
            let next = self.start(prefetched, is_isolated, arrived, now);
            if is_last {
                self.grant_credit();
            }
            if next.is_some() {
                return next;
            }
        }
    }

    /// Begins a job, unless it is a request whose requester no longer waits.
    fn start(
        &mut self,
        prefetched: Prefetched,
        is_isolated: bool,
        arrived: Instant,
        now: Instant,
    ) -> Option<Next> {
        let Prefetched {
            record,
            stored_at,
            attempt,
            expires_in_ms,
            key_hash,
            ..
        } = prefetched;
        let index = record.shard as usize;
        let shard = &mut self.shards[index];
        let request = (expires_in_ms > 0).then(|| Request {
            max_reply_bytes: shard.max_reply_bytes,
            deadline: arrived + Duration::from_millis(expires_in_ms.into()),
        });
        if request.is_some_and(|request| request.deadline <= now) {
            shard.settlements.push(Outcome::Ack, record.offset, None);
            return None;
        }
        shard.in_progress += 1;
        shard.busy_keys.extend(key_hash);
        let lease = Lease {
            shard: index,
            epoch: shard.epoch,
            offset: record.offset,
            attempt,
            began: now,
            is_isolated,
            key_hash,
        };
        let started = Started {
            key: self
                .in_progress
                .insert(lease, now.checked_add(self.settings.ack_timeout)),
            record,
            stored_at,
            attempt,
            request,
        };
        Some(match self.settings.group.max_attempts {
            Some(max_attempts) if attempt > max_attempts => Next::Exhausted(started),
            _ => Next::Job(started),
        })
    }

    pub(super) fn extend(&mut self, key: &JobKey, time: Duration, now: Instant) {
        self.in_progress.extend(key, now.checked_add(time));
    }

    /// The age at which a job's shard removes records; `None` if it has none, or has not told it.
    pub(super) fn retention_of(&self, key: &JobKey) -> Option<Duration> {
        self.shards[self.in_progress.lease(key).shard].retention
    }

    pub(super) fn settle(&mut self, key: JobKey, verdict: Verdict) {
        let (lease, has_timed_out) = self.in_progress.remove(key);
        if !has_timed_out {
            if !matches!(verdict, Verdict::Release) {
                self.prefetch.job_done();
            }
            if let Verdict::Reply(value) = &verdict {
                self.count_reply(lease.shard, value.len());
            }
            self.end_lease(lease, verdict);
        } else if matches!(verdict, Verdict::Ack | Verdict::Reply(_)) && self.accept_late_ack(lease) {
            self.record_verdict(lease, verdict);
            self.wake(lease.shard);
        }
    }

    /// Ends a job in progress, and decides when its settlement is sent.
    fn end_lease(&mut self, lease: Lease, verdict: Verdict) {
        let is_ack = matches!(verdict, Verdict::Ack);
        let shard = &mut self.shards[lease.shard];
        shard.in_progress -= 1;
        shard.check_loss();
        // The shard of an ordered group dispatches nothing more until it hears of its last record.
        let blocks_shard = self.settings.is_ordered
            && shard.prefetched + shard.in_progress + shard.stream.keys.queues.bytes() == 0;
        self.end_job_of_key(lease, &verdict);
        let has_ready_key = self.shards[lease.shard].stream.keys.queues.has_ready_key();
        if self.settings.is_ordered && !is_ack {
            self.release_where(|delivery| delivery.shard == lease.shard);
        }
        self.record_verdict(lease, verdict);
        self.unflushed += 1;
        // Acks wait for each other only while further ones are about to follow.
        let is_last = !has_ready_key && self.buffer.records() == 0 && self.in_progress.len() == 0;
        if is_last || self.unflushed >= self.prefetch.records() / 4 {
            self.flush();
        } else if !is_ack || blocks_shard || lease.is_isolated {
            self.wake(lease.shard);
        }
        if self.unflushed == 0 || blocks_shard || (self.waiters > 0 && self.buffer.records() == 0) {
            self.grant_credit();
        }
        if self.is_closing {
            self.wake(lease.shard);
        }
    }

    fn record_verdict(&mut self, lease: Lease, verdict: Verdict) {
        let shard = &mut self.shards[lease.shard];
        // In another incarnation of the shard, the offset belongs to another record.
        if shard.epoch != lease.epoch {
            return;
        }
        let settlements = &mut shard.settlements;
        match verdict {
            Verdict::Ack => settlements.push(Outcome::Ack, lease.offset, None),
            Verdict::Release => settlements.push(Outcome::Release, lease.offset, None),
            Verdict::Postpone(until) => settlements.push_until(Outcome::Postpone, lease.offset, until),
            Verdict::Reply(value) => settlements.push_reply(lease.offset, value),
            Verdict::Reject { attempts, reason } => settlements.push_reject(Reject {
                offset: Offset(lease.offset),
                attempts,
                reason,
            }),
            Verdict::Nack(delay) => {
                let delay_ms = self.nack_delay_ms(lease, delay);
                self.shards[lease.shard]
                    .settlements
                    .push(Outcome::Nack, lease.offset, delay_ms);
            }
        }
    }

    /// `None` stands for the default backoff. Another one is written out, so that a nack which is sent again has what is left of it.
    fn nack_delay_ms(&self, lease: Lease, delay: Option<Duration>) -> Option<u32> {
        let backoff = self.settings.group.backoff;
        let delay = delay.or_else(|| (backoff != Backoff::DEFAULT).then(|| backoff.after(lease.attempt)));
        delay.map(|delay| u32::try_from(delay.as_millis()).unwrap_or(u32::MAX))
    }

    /// Makes every shard send its settlements.
    fn flush(&mut self) {
        self.unflushed = 0;
        for shard in 0..self.shards.len() {
            if self.shards[shard].settlements.has_unsent() {
                self.wake(shard);
            }
        }
    }

    /// Returns a prefetched record to its shard.
    fn release(&mut self, record: &Received) {
        let index = record.shard as usize;
        let shard = &mut self.shards[index];
        shard.prefetched -= 1;
        shard.settlements.push(Outcome::Release, record.offset, None);
        self.wake(index);
    }

    /// Releases the rest of the chosen deliveries, and returns whether there were any.
    fn release_where(&mut self, is_chosen: impl Fn(&Delivery) -> bool) -> bool {
        let released = self.buffer.remove_where(is_chosen);
        for prefetched in &released {
            self.release(&prefetched.record);
        }
        !released.is_empty()
    }

    fn release_stale(&mut self, now: Instant) {
        if self
            .release_where(|delivery| now.saturating_duration_since(delivery.arrived) >= MAX_PREFETCHED_TIME)
        {
            self.prefetch.restart();
            self.revoke_excess_credit();
        }
    }

    /// Runs the timers. Returns the outcome of a closing member that gives up waiting for its shards.
    pub(super) fn tick(&mut self, now: Instant) -> Option<Result<(), SubscribeError>> {
        for lease in self.in_progress.time_out(now) {
            self.time_out(lease);
        }
        self.release_stale(now);
        self.release_due_records(now);
        self.age_credit();
        self.tick_keys(now);
        for shard in self.shards.iter_mut().filter(|shard| !shard.stream.is_open()) {
            shard.settlements.age_unsent(self.settings.tick_interval());
        }
        self.flush();
        let interval = self.settings.heartbeat_interval();
        if self
            .last_heartbeat
            .is_none_or(|last| now.saturating_duration_since(last) >= interval)
        {
            self.last_heartbeat = Some(now);
            for shard in 0..self.shards.len() {
                self.report_stuck_key(shard, now);
                self.send_credit(shard);
            }
        }
        if !self.is_closing || self.in_progress.len() > 0 {
            return None;
        }
        let waited = now.saturating_duration_since(*self.drained_since.get_or_insert(now));
        if self.shards.iter().all(|shard| shard.settlements.is_stored()) {
            return (waited >= LEAVE_TIMEOUT.min(self.settings.session_timeout)).then_some(Ok(()));
        }
        let timeout = self.settings.close_timeout;
        (waited >= timeout).then(|| Err(GroupError::AcksNotStored { waited: timeout }.into()))
    }

    /// Takes no more jobs. The member leaves each shard once it has no job of that shard in progress.
    pub(super) fn close(&mut self) {
        self.is_closing = true;
        self.release_where(|_| true);
        self.revoke_excess_credit();
        (0..self.shards.len()).for_each(|shard| self.wake(shard));
    }

    /// Like [`Self::close`], but returns the jobs in progress to the group instead of waiting for them.
    pub(super) fn leave(&mut self) {
        self.close();
        for lease in self.in_progress.stop_all() {
            self.end_lease(lease, Verdict::Release);
        }
    }

    /// Records that the member's tasks have ended. Only the first outcome counts.
    pub(super) fn end(&mut self, outcome: Result<(), SubscribeError>) {
        self.close();
        self.outcome.get_or_insert(outcome);
    }

    pub(super) fn outcome(&self) -> Option<Result<(), SubscribeError>> {
        self.outcome.clone()
    }

    /// Keeps a gap for the program.
    pub(super) fn gap(&mut self, gap: Gap) {
        let stream = &mut self.shards[gap.shard as usize].stream;
        self.gaps.push(gap, stream.gaps);
        stream.gaps += 1;
    }

    /// Takes the next gap for the program, and confirms it. Until then the shard would send it to another member if this one is lost.
    fn take_gap(&mut self) -> Option<Gap> {
        let (gap, number) = self.gaps.pop()?;
        let index = gap.shard as usize;
        let shard = &mut self.shards[index];
        if let Some(number) = number {
            shard.settlements.push(Outcome::ConfirmGaps, number, None);
            self.wake(index);
        }
        Some(gap)
    }

    /// Takes the gaps that the program has not got yet.
    pub(super) fn take_gaps(&mut self) -> Vec<Gap> {
        std::iter::from_fn(|| self.gaps.pop())
            .map(|(gap, _)| gap)
            .collect()
    }
}
