//! How a member works on a shard that leaves the order of keys to it.
//!
//! The shard sends each unacknowledged record once, and the member keeps it in [`KeyQueues`] until it is acknowledged. The member reads
//! ahead until it has enough keys that can begin. It never releases a single record, because the shard may have sent later ones of that
//! key. It gives them all back by joining again.

use std::time::{Duration, Instant};

use felix_wire::{BeginJob, Frame, JobTerms, Offset, Reject, StuckKey};

use super::{
    Next, State, Verdict,
    buffer::Prefetched,
    in_progress::Lease,
    key_queues::{Ending, KeyQueues, SLOW},
    shard::Shard,
};

/// The member's shards share this much memory evenly, so that a stuck key stops no other shard. A shard may exceed its share while all
/// together have less, so they take at most twice as much.
const SHARED_BYTES: usize = 32 << 20;
/// A grant of credit is at least this many times `keys_at_once`, because many records may have the same key.
const GRANT_FACTOR: usize = 4;

/// The state of key order on one QUIC stream.
#[derive(Default)]
pub(super) struct KeyOrder {
    /// The shard has agreed to it. Until then the records come in rounds.
    pub(super) is_granted: bool,
    pub(super) queues: KeyQueues,
    /// For the next `jobs` frame.
    terms: Vec<JobTerms>,
    /// They are sent after the settlements.
    pub(super) frames: Vec<Frame>,
    reported: StuckKey,
    /// The time for which the shard has sent nothing.
    pub(super) silence: Duration,
    /// The records were dropped, and the member has to join again.
    pub(super) is_abandoned: bool,
}

impl State {
    /// Handles a `key order` frame.
    pub(in crate::group) fn begin_key_order(&mut self, index: usize) {
        self.release_where(|delivery| delivery.shard == index);
        self.shards[index].stream.keys.is_granted = true;
        self.serve_keys(index);
    }

    pub(in crate::group) fn add_terms(&mut self, index: usize, terms: JobTerms) {
        self.shards[index].stream.keys.terms.push(terms);
    }

    pub(in crate::group) fn confirm_job(&mut self, index: usize, job: BeginJob) {
        self.shards[index].stream.keys.queues.confirm(job);
        self.serve_keys(index);
    }

    /// Whether the shard's task has to end its QUIC stream, and join again.
    pub(in crate::group) fn has_to_rejoin(&self, index: usize) -> bool {
        self.shards[index].stream.keys.is_abandoned
    }

    pub(super) fn enqueue(&mut self, index: usize, records: Vec<Prefetched>, now: Instant) {
        let shard = &mut self.shards[index];
        let keys = &mut shard.stream.keys;
        let special = std::mem::take(&mut keys.terms);
        let usual = JobTerms::default();
        if keys.is_abandoned {
            return;
        }
        for prefetched in records {
            let offset = Offset(prefetched.record.offset);
            let terms = special.iter().find(|terms| terms.offsets.contains(&offset));
            let is_busy = prefetched
                .key_hash
                .is_some_and(|key| shard.busy_keys.contains(&key));
            keys.queues
                .push(prefetched, terms.unwrap_or(&usual), is_busy, now);
        }
        self.check_byte_credit(index);
        self.serve_keys(index);
    }

    /// Whether the member takes jobs of this shard with key order. If the shard is silent, the session there may expire.
    fn works_by_key(&self, shard: &Shard) -> bool {
        let keys = &shard.stream.keys;
        keys.is_granted
            && !keys.is_abandoned
            && keys.silence <= self.settings.session_timeout / 2
            && (shard.is_assigned || shard.handover.is_put_off())
            && !self.is_closing
    }

    /// The next shard in turn that has a key which may begin.
    pub(super) fn shard_with_ready_key(&self) -> Option<usize> {
        if self.settings.keys_at_once == 1
            || self.in_progress.len() >= self.settings.max_in_flight
            || self.is_isolating()
        {
            return None;
        }
        let waits_for_lone_record = self.waits_for_lone_record();
        let mut in_turn = (self.next_shard..self.shards.len()).chain(0..self.next_shard);
        in_turn.find(|index| {
            let shard = &self.shards[*index];
            let queues = &shard.stream.keys.queues;
            let has_job = if waits_for_lone_record {
                queues.has_ready_lone_record() && self.in_progress.allows_lone_job()
            } else {
                queues.has_ready_key()
            };
            has_job
                && shard.in_progress < self.settings.keys_at_once
                && self.works_by_key(shard)
                && self.is_prepared(shard)
        })
    }

    /// Whether the next job has to be one that goes alone. Two of those never overlap, because a loss would count against both.
    fn waits_for_lone_record(&self) -> bool {
        self.any_queues(KeyQueues::has_lone_record) && !self.in_progress.has_lone_job()
    }

    fn any_queues(&self, applies: fn(&KeyQueues) -> bool) -> bool {
        self.shards
            .iter()
            .any(|shard| self.works_by_key(shard) && applies(&shard.stream.keys.queues))
    }

    pub(super) fn begin_ready_key(&mut self, now: Instant) -> Option<Next> {
        if self.settings.keys_at_once == 1 {
            return None;
        }
        self.abandon_after_pause(now);
        for shard in &mut self.shards {
            shard.stream.keys.queues.advance(now);
        }
        let index = self.shard_with_ready_key()?;
        self.next_shard = (index + 1) % self.shards.len();
        let is_alone = self.waits_for_lone_record();
        let prefetched = self.shards[index].stream.keys.queues.begin(is_alone, now)?;
        let next = self.start(prefetched, is_alone, now, now);
        self.serve_keys(index);
        next
    }

    /// Lets the key of a job go on, with its next record or with a retry.
    pub(super) fn end_job_of_key(&mut self, lease: Lease, verdict: &Verdict) {
        let Some(key) = lease.key_hash else {
            return;
        };
        let ending = match verdict {
            Verdict::Ack | Verdict::Reply(_) => Ending::Done,
            Verdict::Release | Verdict::Postpone(_) => Ending::Retry {
                attempt: lease.attempt,
                delay: Duration::ZERO,
            },
            Verdict::Nack(delay) => Ending::Retry {
                attempt: lease.attempt.saturating_add(1),
                delay: self.nack_delay_ms(lease, *delay).map_or_else(
                    || self.settings.group.backoff.after(lease.attempt),
                    |millis| Duration::from_millis(millis.into()),
                ),
            },
            // The key waits until the shard says that it has stored the dead letter.
            Verdict::Reject { .. } => Ending::Retry {
                attempt: lease.attempt.saturating_add(1),
                delay: Reject::DELAY,
            },
        };
        let shard = &mut self.shards[lease.shard];
        let offset = (shard.epoch == lease.epoch).then_some(lease.offset);
        shard.busy_keys.remove(&key);
        shard.handover.end_job(key);
        shard.stream.keys.queues.end(key, offset, ending);
        self.serve_keys(lease.shard);
    }

    /// Whether the ack of a job that has timed out is to be sent. With key order, a retry that has begun decides instead.
    pub(super) fn accept_late_ack(&mut self, lease: Lease) -> bool {
        let shard = &mut self.shards[lease.shard];
        let keys = &mut shard.stream.keys;
        !keys.is_granted
            || (shard.epoch == lease.epoch
                && keys
                    .queues
                    .end_late(lease.key_hash.unwrap_or_default(), lease.offset))
    }

    /// Asks a shard with key order for what the member needs next, or gives the shard back.
    pub(super) fn serve_keys(&mut self, index: usize) {
        let shard = &self.shards[index];
        if !shard.stream.keys.is_granted {
            return;
        }
        if !shard.is_assigned && shard.in_progress == 0 {
            self.abandon(index);
        }
        if !self.works_by_key(&self.shards[index])
            || self.is_isolating()
            || self.shards[index].settlements.is_full()
        {
            return self.set_credit(index, 0);
        }
        self.announce(index);
        let stream = &self.shards[index].stream;
        let queues = &stream.keys.queues;
        let wanted = (self.settings.keys_at_once + self.prefetch.records()).min(self.settings.max_in_flight);
        let grant = wanted.max(GRANT_FACTOR * self.settings.keys_at_once);
        if queues.fresh_keys() < wanted
            && stream.credit() <= grant / 2
            && !queues.has_unannounced()
            && !self.is_full(queues)
        {
            self.set_credit(index, grant);
        }
    }

    fn is_full(&self, queues: &KeyQueues) -> bool {
        let assigned = self.shards.iter().filter(|shard| shard.is_assigned).count();
        let total: usize = self
            .shards
            .iter()
            .map(|shard| shard.stream.keys.queues.bytes())
            .sum();
        total >= SHARED_BYTES && queues.bytes() >= SHARED_BYTES / assigned.max(1)
    }

    /// Announces only the isolated records that the program is about to begin, because each would be blamed for a loss.
    fn announce(&mut self, index: usize) {
        if self.waiters == 0 {
            return;
        }
        let may_go_alone = self.shards[index].stream.keys.queues.has_lone_record()
            && self.shards[index].in_progress < self.settings.keys_at_once
            && self.in_progress.allows_lone_job()
            && !self.any_queues(KeyQueues::has_announced_lone_record);
        let shard = &mut self.shards[index];
        let keys = &mut shard.stream.keys;
        if may_go_alone {
            keys.frames
                .extend(keys.queues.announce(true).map(Frame::BeginJob));
        }
        let free = self
            .waiters
            .min(self.settings.keys_at_once.saturating_sub(shard.in_progress));
        while keys.queues.fresh_keys() + keys.queues.announced_keys() < free
            && let Some(job) = keys.queues.announce(false)
        {
            keys.frames.push(Frame::BeginJob(job));
        }
        if !keys.frames.is_empty() {
            self.wake(index);
        }
    }

    /// A call has begun to wait.
    pub(super) fn announce_for_waiter(&mut self) {
        for index in 0..self.shards.len() {
            if self.works_by_key(&self.shards[index]) {
                self.announce(index);
            }
        }
    }

    /// Drops the records of a shard, if the member has any.
    fn abandon(&mut self, index: usize) {
        let keys = &mut self.shards[index].stream.keys;
        if keys.queues.bytes() > 0 && !self.is_closing {
            keys.queues = KeyQueues::default();
            keys.is_abandoned = true;
            self.wake(index);
        }
    }

    /// If the process was paused, the shards may have given its records to other members by now.
    fn abandon_after_pause(&mut self, now: Instant) {
        let limit = self.settings.session_timeout;
        if self
            .last_heartbeat
            .is_some_and(|last| now.saturating_duration_since(last) >= limit - limit / 8)
        {
            (0..self.shards.len()).for_each(|index| self.abandon(index));
        }
    }

    /// Runs the timers of key order. Has to precede the heartbeat.
    pub(super) fn tick_keys(&mut self, now: Instant) {
        self.abandon_after_pause(now);
        // Isolation has to end, or one slow job would stop all keys.
        self.in_progress.mark_survivors(|lease| {
            self.shards[lease.shard].stream.keys.is_granted
                && now.saturating_duration_since(lease.began) >= SLOW
        });
        for index in 0..self.shards.len() {
            let shard = &mut self.shards[index];
            if shard.stream.keys.is_granted {
                shard.stream.keys.silence += self.settings.tick_interval();
                shard.stream.keys.queues.advance(now);
                shard.handover.tick(shard.is_assigned, &shard.busy_keys, now);
                self.serve_keys(index);
            }
        }
    }

    /// Adds a `stuck key` frame to the heartbeat if that has changed.
    pub(super) fn report_stuck_key(&mut self, index: usize, now: Instant) {
        let keys = &self.shards[index].stream.keys;
        if !keys.is_granted || !keys.frames.is_empty() {
            return;
        }
        let stuck = keys
            .queues
            .stuck_key(self.is_full(&keys.queues), self.settings.keys_at_once, now);
        let keys = &mut self.shards[index].stream.keys;
        if stuck != keys.reported {
            keys.reported = stuck.clone();
            keys.frames.push(Frame::StuckKey(stuck));
        }
    }
}
