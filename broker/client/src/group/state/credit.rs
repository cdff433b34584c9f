//! Decides how many records a member asks for, and of which shards.
//!
//! The member's *capacity* is one record for each waiting call, plus its prefetch. Shards with a backlog get that as credit in turn.
//! What is left is spread over all shards as standing credit, so that a new record needs no round trip. Standing credit may bring
//! more than the member can take, and that excess is released.

use super::{State, shard::Shard};

/// The member asks for nothing while this many bytes are prefetched. All shards together get as much credit.
pub(super) const MAX_PREFETCHED_BYTES: u64 = 16 << 20;

/// A responder prefetches the requests for this many bytes of replies. A shard can hold back only those requests of a slow requester
/// that no responder has yet.
const PREFETCHED_REPLY_BYTES: usize = 4 << 20;
/// For the same reason, it takes no requests while more bytes of replies wait for QUIC.
const MAX_UNWRITTEN_REPLY_BYTES: usize = 2 << 20;

/// After this many ticks without the records that a shard has announced, its credit no longer counts against the capacity.
const MAX_SILENT_TICKS: u8 = 2;

/// The number of records to fetch ahead: about what the program does in one tick. It is 0 for slow jobs, and for quick ones it
/// grows by half with each round trip.
pub(super) struct Prefetch {
    /// The jobs that were done, halved with each tick in which the program was busy.
    recent: usize,
    limit: usize,
    last_reply_bytes: usize,
}

impl Prefetch {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            recent: 0,
            limit,
            last_reply_bytes: 0,
        }
    }

    pub(super) fn records(&self) -> usize {
        (self.recent / 2).min(self.limit)
    }

    pub(super) fn job_done(&mut self) {
        // With this cap, a program that stays quick is still at the limit after a tick.
        self.recent = self.recent.saturating_add(1).min(self.limit.saturating_mul(4));
    }

    pub(super) fn restart(&mut self) {
        self.recent = 0;
    }
}

impl State {
    /// How many records the member may have prefetched, given the number that it wants.
    fn within_limits(&self, wanted: usize) -> usize {
        if self.is_closing || self.unwritten_reply_bytes > MAX_UNWRITTEN_REPLY_BYTES {
            return 0;
        }
        wanted.min(self.settings.max_in_flight.saturating_sub(self.in_progress.len()))
    }

    fn capacity(&self) -> usize {
        let further_keys = if self.waiters > 0 { self.further_keys() } else { 0 };
        self.within_limits(self.waiters + further_keys + self.prefetch.records())
    }

    /// A program may take all its jobs with one loop. The shard of an ordered group would not answer that loop's further calls, so the
    /// first one asks for their records too.
    fn further_keys(&self) -> usize {
        self.settings.keys_at_once - 1
    }

    /// How many more records the member wants.
    fn free(&self) -> usize {
        if self.buffer.bytes() >= MAX_PREFETCHED_BYTES {
            return 0;
        }
        self.capacity().saturating_sub(self.buffer.records())
    }

    /// Whether a shard would use credit now. One of an ordered group does not while the member holds any of its records.
    pub(super) fn takes_credit(&self, shard: &Shard) -> bool {
        // Key order grants its own credit.
        if shard.stream.keys.is_granted {
            return false;
        }
        let is_blocked = self.settings.is_ordered && shard.prefetched + shard.in_progress > 0;
        shard.stream.is_open() && shard.is_assigned && !is_blocked && !shard.settlements.is_full()
    }

    /// How many records are on their way from a shard.
    fn expected(&self, index: usize) -> usize {
        let shard = &self.shards[index];
        if !self.takes_credit(shard) || shard.stream.silent_ticks >= MAX_SILENT_TICKS {
            return 0;
        }
        shard.stream.credit().min(shard.stream.backlog)
    }

    /// Whether a waiting call can expect a record within a round trip, as far as the member knows.
    pub(in crate::group) fn expects_record(&self) -> bool {
        if self.is_isolating() {
            return self.fetching.is_some();
        }
        let has_work = |shard: &Shard| {
            let stream = &shard.stream;
            (stream.is_open() && !stream.has_status)
                || (stream.backlog > 0 && self.takes_credit(shard))
                || (stream.backlog > 0 && stream.keys.is_granted && stream.credit() > 0)
                || stream.keys.queues.announced_keys() > 0
        };
        self.free() > 0 && self.shards.iter().any(has_work)
    }

    /// Turns the free capacity into credit.
    pub(super) fn grant_credit(&mut self) {
        if self.is_isolating() {
            return self.isolate();
        }
        let free = self.free();
        if free == 0 {
            return;
        }
        let shards = self.shards.len();
        let expected: usize = (0..shards).map(|index| self.expected(index)).sum();
        let mut left = free.saturating_sub(expected);
        // Small grants would make small frames, each of which would cause another small grant.
        if left == 0 || left < self.capacity() / 4 {
            return;
        }
        let most = self.max_shard_credit();
        for index in (self.next_shard..shards).chain(0..self.next_shard) {
            let shard = &self.shards[index];
            let credit = shard.stream.credit();
            let more = shard.stream.backlog.min(most).saturating_sub(credit).min(left);
            if more > 0 && self.takes_credit(shard) && shard.stream.silent_ticks < MAX_SILENT_TICKS {
                self.set_credit(index, credit + more);
                self.next_shard = (index + 1) % shards;
                left -= more;
            }
        }
        if left > 0 {
            self.grant_standing_credit(left, most);
        }
    }

    fn grant_standing_credit(&mut self, left: usize, most: usize) {
        let takers = self.shards.iter().filter(|shard| self.takes_credit(shard));
        let share = left.div_ceil(takers.count().max(1));
        for index in 0..self.shards.len() {
            let shard = &self.shards[index];
            let credit = shard.stream.credit();
            let expected = credit.min(shard.stream.backlog);
            let wanted = (expected + share).min(most);
            // Credit is renewed when half of it is used, and not for every record.
            if self.takes_credit(shard) && credit - expected <= share / 2 && wanted > credit {
                self.set_credit(index, wanted);
            }
        }
    }

    /// In an ordered group, a shard keeps only `keys_at_once` calls busy. So its further records come out of the prefetch alone.
    fn max_shard_credit(&self) -> usize {
        if !self.settings.is_ordered {
            return self.free();
        }
        let has_work = |shard: &&Shard| {
            shard.is_assigned && shard.stream.backlog + shard.prefetched + shard.in_progress > 0
        };
        self.settings.keys_at_once
            + self.prefetch.records() / self.shards.iter().filter(has_work).count().max(1)
    }

    fn shard_bytes(&self) -> u64 {
        MAX_PREFETCHED_BYTES / self.shards.len() as u64
    }

    /// Lets a shard send this many more records.
    pub(super) fn set_credit(&mut self, index: usize, records: usize) {
        let bytes = self.shard_bytes();
        let stream = &mut self.shards[index].stream;
        if stream.credit() != records {
            stream.limit.records = stream.received.records + records as u64;
            if records > 0 {
                stream.limit.bytes = stream.received.bytes + bytes;
            }
            self.send_credit(index);
        }
    }

    /// Takes back the credit of a shard that runs out of bytes, so that the next grant renews both.
    pub(super) fn check_byte_credit(&mut self, index: usize) {
        let stream = &self.shards[index].stream;
        if stream.limit.bytes.saturating_sub(stream.received.bytes) < self.shard_bytes() / 2 {
            self.set_credit(index, 0);
        }
    }

    /// Lowers each shard's credit to what the member can take.
    pub(super) fn revoke_excess_credit(&mut self) {
        let free = self.free();
        for index in 0..self.shards.len() {
            let stream = &self.shards[index].stream;
            if stream.credit() > free && (self.is_closing || !stream.keys.is_granted) {
                self.set_credit(index, free);
            }
        }
    }

    /// Releases the newest records if more have arrived than the program will begin soon.
    pub(super) fn release_excess(&mut self) {
        // A program without a job keeps one, because it may be between two calls with a short timeout.
        let least = usize::from(self.in_progress.len() == 0);
        let wanted = self.waiters + self.further_keys() + 2 * self.prefetch.records();
        let kept = self.within_limits(wanted.max(least));
        // Isolated records stay, because the member could fetch no others while it has a job.
        if self.buffer.records() > kept && !self.buffer.has_isolated() {
            while self.buffer.records() > kept
                && let Some(prefetched) = self.buffer.pop_newest()
            {
                self.release(&prefetched.record);
            }
            self.revoke_excess_credit();
        }
    }

    /// Lowers the prefetch after a reply of this size.
    pub(super) fn count_reply(&mut self, index: usize, bytes: usize) {
        let stream = &mut self.shards[index].stream;
        if stream.is_open() {
            stream.unwritten_reply_bytes += bytes;
            self.unwritten_reply_bytes += bytes;
        }
        // A single large reply says nothing about the next ones.
        let usual_bytes = bytes.min(std::mem::replace(&mut self.prefetch.last_reply_bytes, bytes));
        let most = PREFETCHED_REPLY_BYTES.div_ceil(usual_bytes.max(1));
        if self.prefetch.records() > most || self.unwritten_reply_bytes > MAX_UNWRITTEN_REPLY_BYTES {
            self.prefetch.recent = self.prefetch.recent.min(2 * most);
            self.release_excess();
        }
    }

    /// Records that QUIC has all frames that were taken for a shard.
    pub(in crate::group) fn frames_written(&mut self, index: usize) {
        let was_full = self.unwritten_reply_bytes > MAX_UNWRITTEN_REPLY_BYTES;
        let shard = &mut self.shards[index];
        let left = shard.settlements.unsent_reply_bytes();
        self.unwritten_reply_bytes -= std::mem::replace(&mut shard.stream.unwritten_reply_bytes, left);
        self.unwritten_reply_bytes += left;
        if was_full {
            self.grant_credit();
        }
    }

    /// Adapts prefetch and credit, once in each tick.
    pub(super) fn age_credit(&mut self) {
        // Time in which the program only waits for records says nothing about its speed.
        if self.waiters == 0 || self.in_progress.len() > 0 {
            self.prefetch.recent /= 2;
        }
        for (index, shard) in self.shards.iter_mut().enumerate() {
            let stream = &mut shard.stream;
            let is_awaited = stream.credit().min(stream.backlog) > 0 || self.fetching == Some(index);
            stream.silent_ticks = if is_awaited {
                stream.silent_ticks.saturating_add(1)
            } else {
                0
            };
        }
        self.abandon_silent_fetch();
        self.revoke_excess_credit();
        self.grant_credit();
    }
}
