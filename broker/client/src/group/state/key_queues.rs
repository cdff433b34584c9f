//! [`KeyQueues`]: the records that a member with key order holds of one shard, in one queue for each key.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::{Duration, Instant},
};

use felix_wire::{BeginJob, Isolation, JobTerms, Offset, StuckKey};

use super::{buffer::Prefetched, order::KeyHash};

/// What a record takes in memory beside its bytes, with the entries of its key.
const RECORD_OVERHEAD: usize = 1024;
/// A job that takes longer makes its key count as stuck.
pub(super) const SLOW: Duration = Duration::from_secs(5);
/// Half of the unacknowledged records that a shard allows.
const MANY_RECORDS: usize = 5000;

/// What the first record of a key without a job waits for.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Stage {
    /// A delay that begins with the next [`KeyQueues::advance`].
    Delay(Duration),
    Until(Instant),
    /// The record is isolated, and has to be announced.
    Unannounced,
    /// The shard's response to that.
    Announced,
    /// The same stages for a record that goes alone.
    AloneUnannounced,
    AloneAnnounced,
    AloneReady,
    /// Its turn among the records that have had a delay, such as retries. It has ended at this time.
    Due(Instant),
    /// Its turn among the other records. The lowest offset is next.
    Ready(u64),
}

/// How a job has ended.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ending {
    Done,
    Retry { attempt: u32, delay: Duration },
}

struct Queued {
    prefetched: Prefetched,
    stage: Stage,
    isolation: Isolation,
}

impl Queued {
    fn offset(&self) -> u64 {
        self.prefetched.record.offset
    }

    fn bytes(&self) -> usize {
        self.prefetched.record.bytes() + RECORD_OVERHEAD
    }

    fn end_delay(&mut self, turn: Stage) {
        self.stage = match self.isolation {
            Isolation::None => turn,
            Isolation::Announced => Stage::Unannounced,
            Isolation::Alone => Stage::AloneUnannounced,
        };
    }
}

#[derive(Default)]
struct Queue {
    /// Since when the key has a job in progress.
    busy_since: Option<Instant>,
    /// The record of that job. One that began on a former QUIC stream has it only once the shard has sent it again.
    running: Option<Queued>,
    waiting: VecDeque<Queued>,
}

impl Queue {
    fn stage(&self) -> Option<Stage> {
        let first = self.waiting.front().filter(|_| self.busy_since.is_none())?;
        Some(first.stage)
    }

    fn first(&self) -> Option<&Queued> {
        self.running.as_ref().or_else(|| self.waiting.front())
    }

    fn len(&self) -> usize {
        self.waiting.len() + usize::from(self.running.is_some())
    }

    /// Whether the first record has failed, is slow, or is not due yet.
    fn is_stuck(&self, now: Instant) -> bool {
        let is_slow = self
            .busy_since
            .is_some_and(|since| now.saturating_duration_since(since) >= SLOW);
        let is_delayed = |first: &Queued| first.prefetched.attempt > 1 || first.stage < Stage::Unannounced;
        is_slow || self.first().is_some_and(is_delayed)
    }
}

/// How many records are [`Stage::Due`], and how many [`Stage::Ready`].
#[derive(Default)]
struct Counts {
    due: usize,
    ready: usize,
}

impl Counts {
    fn add(&mut self, stage: Option<Stage>) {
        self.due += usize::from(matches!(stage, Some(Stage::Due(_))));
        self.ready += usize::from(matches!(stage, Some(Stage::Ready(_))));
    }

    fn remove(&mut self, stage: Option<Stage>) {
        self.due -= usize::from(matches!(stage, Some(Stage::Due(_))));
        self.ready -= usize::from(matches!(stage, Some(Stage::Ready(_))));
    }
}

#[derive(Default)]
pub(super) struct KeyQueues {
    queues: BTreeMap<KeyHash, Queue>,
    /// The keys that have records and no job.
    stages: BTreeSet<(Stage, KeyHash)>,
    /// Of those keys, and of the jobs in progress.
    staged: Counts,
    running: Counts,
    /// Whether the last job that has begun was [`Stage::Due`].
    was_due: bool,
    bytes: usize,

    /// The offsets of the jobs that the member has claimed, until their records arrive. A job may end before that.
    claimed: BTreeMap<u64, Option<Ending>>,
    /// The announcements without a response.
    announced: VecDeque<KeyHash>,
}

impl KeyQueues {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a job may begin, apart from those that go alone.
    pub(super) fn has_ready_key(&self) -> bool {
        self.staged.due + self.staged.ready > 0
    }

    /// The number of keys that may begin and have had no delay. Retries never run out, so they must not count as work in stock.
    pub(super) fn fresh_keys(&self) -> usize {
        self.staged.ready
    }

    pub(super) fn claim(&mut self, offset: u64) {
        self.claimed.insert(offset, None);
    }

    /// Takes a record from the shard. `is_busy` says whether its key has a job in progress.
    pub(super) fn push(&mut self, mut prefetched: Prefetched, terms: &JobTerms, is_busy: bool, now: Instant) {
        let key = prefetched.key_hash.unwrap_or_default();
        let offset = prefetched.record.offset;
        prefetched.record.detach();
        let delayed_until = now + Duration::from_millis(terms.delay_ms.into());
        let due_at = delayed_until.max(prefetched.due_at.unwrap_or(now));
        let mut queued = Queued {
            prefetched,
            stage: Stage::Until(due_at),
            isolation: terms.isolation,
        };
        if due_at <= now {
            let is_retry = queued.prefetched.attempt > 1;
            queued.end_delay(if is_retry {
                Stage::Due(now)
            } else {
                Stage::Ready(offset)
            });
        }
        self.bytes += queued.bytes();

        let claim = self.claimed.remove(&offset).filter(|_| terms.is_claimed);
        self.change(key, |queue| {
            queue.busy_since = queue.busy_since.or_else(|| is_busy.then_some(now));
        });
        match claim {
            None => self.change(key, |queue| queue.waiting.push_back(queued)),
            Some(None) => self.change(key, |queue| queue.running = Some(queued)),
            Some(Some(ending)) => self.apply(key, queued, ending),
        }
    }

    /// Whether a record waits to go alone. No other job may begin meanwhile.
    pub(super) fn has_lone_record(&self) -> bool {
        self.first_from(Stage::AloneUnannounced)
            .is_some_and(|(stage, _)| stage <= Stage::AloneReady)
    }

    /// Whether such a record has been announced.
    pub(super) fn has_announced_lone_record(&self) -> bool {
        self.first_from(Stage::AloneAnnounced)
            .is_some_and(|(stage, _)| stage <= Stage::AloneReady)
    }

    pub(super) fn has_ready_lone_record(&self) -> bool {
        self.first_at(Stage::AloneReady).is_some()
    }

    pub(super) fn has_unannounced(&self) -> bool {
        self.first_at(Stage::Unannounced).is_some()
    }

    /// The number of keys that will be fresh when the shard has responded.
    pub(super) fn announced_keys(&self) -> usize {
        self.announced.len()
    }

    /// Retries and fresh keys get even shares of the jobs in progress, so that neither can starve the other.
    fn next_in_turn(&mut self) -> Option<KeyHash> {
        let has_turn = (self.running.due, self.was_due) < (self.running.ready, true);
        self.was_due = self.staged.due > 0 && (has_turn || self.staged.ready == 0);
        let (_, key) = if self.was_due {
            let mut stages = self.stages.range((Stage::AloneReady, KeyHash::default())..);
            *stages.find(|(stage, _)| *stage != Stage::AloneReady)?
        } else {
            self.first_from(Stage::Ready(0))?
        };
        Some(key)
    }

    /// Begins the next job, or the next of those that go alone.
    pub(super) fn begin(&mut self, is_alone: bool, now: Instant) -> Option<Prefetched> {
        let key = if is_alone {
            self.first_at(Stage::AloneReady)?
        } else {
            self.next_in_turn()?
        };
        self.change(key, |queue| {
            let first = queue.running.insert(queue.waiting.pop_front()?);
            queue.busy_since = Some(now);
            Some(first.prefetched.clone())
        })
    }

    /// Ends the job of a key. It has no offset if it belongs to a former incarnation of the shard.
    pub(super) fn end(&mut self, key: KeyHash, offset: Option<u64>, ending: Ending) {
        let running = self.change(key, |queue| {
            queue.busy_since = None;
            queue.running.take()
        });
        if let Some(queued) = running {
            self.apply(key, queued, ending);
        } else if let Some(claim) = offset.and_then(|offset| self.claimed.get_mut(&offset)) {
            *claim = Some(ending);
        }
    }

    /// Drops a record whose job was acknowledged after its timeout. Returns false unless the record is waiting for its retry.
    pub(super) fn end_late(&mut self, key: KeyHash, offset: u64) -> bool {
        let acknowledged = self.change(key, |queue| {
            queue.waiting.pop_front_if(|first| first.offset() == offset)
        });
        self.bytes -= acknowledged.as_ref().map_or(0, Queued::bytes);
        acknowledged.is_some()
    }

    /// Drops a record that the shard has finished.
    pub(super) fn remove_waiting(&mut self, offset: u64) {
        // The job may have ended before the shard has sent its record again.
        if let Some(claim) = self.claimed.get_mut(&offset) {
            *claim = Some(Ending::Done);
        }
        if let Some((key, place)) = self.find_waiting(offset) {
            let removed = self.change(key, |queue| queue.waiting.remove(place));
            self.bytes -= removed.as_ref().map_or(0, Queued::bytes);
        }
    }

    /// Gives a record another delay, if it waits for one.
    pub(super) fn replace_delay(&mut self, offset: u64, delay: Duration) {
        if let Some((key, place)) = self.find_waiting(offset) {
            self.change(key, |queue| {
                let queued = &mut queue.waiting[place];
                if queued.stage < Stage::Unannounced {
                    queued.stage = Stage::Delay(delay);
                }
            });
        }
    }

    /// The key of a record, and its place among the waiting ones.
    fn find_waiting(&self, offset: u64) -> Option<(KeyHash, usize)> {
        self.queues.iter().find_map(|(key, queue)| {
            let mut waiting = queue.waiting.iter();
            Some((*key, waiting.position(|queued| queued.offset() == offset)?))
        })
    }

    fn apply(&mut self, key: KeyHash, mut queued: Queued, ending: Ending) {
        let Ending::Retry { attempt, delay } = ending else {
            self.bytes -= queued.bytes();
            return;
        };
        queued.prefetched.attempt = attempt;
        queued.isolation = Isolation::None;
        queued.stage = Stage::Delay(delay);
        self.change(key, |queue| queue.waiting.push_front(queued));
    }

    /// Runs the timers.
    pub(super) fn advance(&mut self, now: Instant) {
        while let Some(&(stage, key)) = self.stages.first()
            && stage <= Stage::Until(now)
        {
            self.change_first(key, |first| {
                if let Stage::Delay(delay) = stage {
                    first.stage = Stage::Until(now + delay);
                } else {
                    first.end_delay(Stage::Due(now));
                }
            });
        }
    }

    /// Announces the next isolated record, or the next of those that go alone.
    pub(super) fn announce(&mut self, is_alone: bool) -> Option<BeginJob> {
        let (before, after) = if is_alone {
            (Stage::AloneUnannounced, Stage::AloneAnnounced)
        } else {
            (Stage::Unannounced, Stage::Announced)
        };
        let key = self
            .first_at(before)
            .filter(|_| self.announced.len() < BeginJob::MAX_UNANSWERED)?;
        self.announced.push_back(key);
        self.change_first(key, |first| {
            first.stage = after;
            BeginJob {
                offset: Offset(first.offset()),
            }
        })
    }

    /// Takes the shard's response to the oldest announcement.
    pub(super) fn confirm(&mut self, job: BeginJob) {
        let Some(key) = self.announced.pop_front() else {
            return;
        };
        self.change(key, |queue| {
            if let Some(queued) = queue
                .waiting
                .iter_mut()
                .find(|queued| queued.offset() == job.offset.0)
            {
                let is_alone = queued.isolation == Isolation::Alone;
                queued.stage = if is_alone {
                    Stage::AloneReady
                } else {
                    Stage::Ready(job.offset.0)
                };
            }
        });
    }

    /// The stuck key with the most records. If many records give the member too few keys to work on, a key with over three quarters of
    /// them counts as stuck too. Keys that share a backlog evenly hold up nothing, even if they are only two.
    pub(super) fn stuck_key(&self, is_full: bool, keys_at_once: usize, now: Instant) -> StuckKey {
        let queues = self.queues.values();
        let is_idle = queues.clone().filter(|queue| !queue.is_stuck(now)).count() < keys_at_once;
        let total: usize = queues.clone().map(Queue::len).sum();
        let is_crowded = is_idle && (is_full || total >= MANY_RECORDS);
        let stuck = queues
            .filter(|queue| queue.is_stuck(now) || (is_crowded && 4 * queue.len() > 3 * total))
            .filter_map(|queue| Some((queue.len(), queue.first()?)));
        let Some((records, first)) = stuck.max_by_key(|(records, _)| *records) else {
            return StuckKey::default();
        };
        StuckKey {
            offset: Offset(first.offset()),
            records: u32::try_from(records).unwrap_or(u32::MAX),
            is_idle,
            is_full,
            key: first.prefetched.record.key.clone().unwrap_or_default(),
        }
    }

    fn first_from(&self, stage: Stage) -> Option<(Stage, KeyHash)> {
        self.stages.range((stage, KeyHash::default())..).next().copied()
    }

    fn first_at(&self, stage: Stage) -> Option<KeyHash> {
        let (found, key) = self.first_from(stage)?;
        (found == stage).then_some(key)
    }

    fn change_first<T>(&mut self, key: KeyHash, change: impl FnOnce(&mut Queued) -> T) -> Option<T> {
        self.change(key, |queue| queue.waiting.front_mut().map(change))
    }

    /// Every change of a queue goes through here, which keeps [`Self::stages`] right.
    fn change<T>(&mut self, key: KeyHash, change: impl FnOnce(&mut Queue) -> T) -> T {
        let queue = self.queues.entry(key).or_default();
        if let Some(stage) = queue.stage() {
            self.stages.remove(&(stage, key));
        }
        self.staged.remove(queue.stage());
        self.running.remove(queue.running.as_ref().map(|job| job.stage));
        let result = change(queue);
        self.staged.add(queue.stage());
        self.running.add(queue.running.as_ref().map(|job| job.stage));
        if let Some(stage) = queue.stage() {
            self.stages.insert((stage, key));
        }
        if queue.len() == 0 && queue.busy_since.is_none() {
            self.queues.remove(&key);
        } else if queue.waiting.len() < queue.waiting.capacity() / 4 {
            queue.waiting.shrink_to_fit();
        }
        result
    }
}
