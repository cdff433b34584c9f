//! The rules of an ordered group with key order, and a member's program that follows its protocol. Each key is handled in order, no
//! key has two jobs at once, and no job begins again once its ack was reported as stored. The simulation of replicas uses this file too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use felix_core::{Consumer, GroupAccess, GroupRefusal};
use felix_wire::{Batch, Frame, JobTerms, MemberCredit, MemberOptions, Offset, Outcome, Settlement};

const KEYS_AT_ONCE: usize = 3;
const PREFETCH: u64 = 6;
const RETRY_DELAY_MS: u32 = 200;

/// Records without a key count as one key.
pub(crate) type Key = Option<u8>;

/// How often the cases have occurred that the rules are about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyCounts {
    /// Jobs that were done while an earlier record was stuck.
    passed_stuck_key: usize,
    /// New leaders that have found stored acks behind a stuck record.
    failovers_with_stuck_key: usize,
    redriven_jobs: usize,
    claims: usize,
    /// Jobs that began again, because their acks were lost.
    pub(crate) repeats: usize,
}

impl KeyCounts {
    pub(crate) const fn add(&mut self, other: Self) {
        self.passed_stuck_key += other.passed_stuck_key;
        self.failovers_with_stuck_key += other.failovers_with_stuck_key;
        self.redriven_jobs += other.redriven_jobs;
        self.claims += other.claims;
        self.repeats += other.repeats;
    }

    /// Repeats are left out, because a few seeds of the simulation may have none.
    pub(crate) fn has_each_case(&self) -> bool {
        let cases = [
            self.passed_stuck_key,
            self.failovers_with_stuck_key,
            self.redriven_jobs,
            self.claims,
        ];
        !cases.contains(&0)
    }
}

#[derive(Debug, Default)]
pub(crate) struct KeyModel {
    /// The key of each committed record.
    pub(crate) keys: BTreeMap<Offset, Key>,
    /// All jobs of this key fail.
    pub(crate) stuck: Option<Key>,
    pub(crate) counts: KeyCounts,
    /// The records whose jobs have to be done. When a job begins again, that includes all later ones of its key.
    open: BTreeSet<Offset>,
    running: BTreeSet<Key>,
    /// The acks that were reported as stored.
    stored: BTreeSet<Offset>,
    /// The records that were ever redriven. They have left their key's order.
    redriven: BTreeSet<Offset>,
    /// The job of this redrive may not begin yet. A failover could take the redrive back, and the member's claim with it.
    pub(crate) unstored_redrive: Option<Offset>,
}

impl KeyModel {
    pub(crate) fn publish(&mut self, offset: Offset, key: Key) {
        self.keys.insert(offset, key);
        self.open.insert(offset);
    }

    /// The group has taken a record back.
    pub(crate) fn redrive(&mut self, offset: Offset) {
        self.redriven.insert(offset);
        self.unstored_redrive = Some(offset);
    }

    pub(crate) fn store_redrive(&mut self) {
        self.open.extend(self.unstored_redrive.take());
    }

    pub(crate) fn fail_over(&mut self) {
        self.unstored_redrive = None;
        let first_stuck = self.first_stuck();
        let has_later_acks = first_stuck.is_some_and(|first| self.stored.last() > Some(&first));
        self.counts.failovers_with_stuck_key += usize::from(has_later_acks);
    }

    pub(crate) fn has_job(&self, key: Key) -> bool {
        self.running.contains(&key)
    }

    /// The records that have to be done, apart from those of the stuck key.
    pub(crate) fn unfinished(&self) -> impl Iterator<Item = Offset> {
        let open = self.open.iter().copied();
        open.filter(|offset| Some(self.keys[offset]) != self.stuck)
    }

    fn first_stuck(&self) -> Option<Offset> {
        let mut open = self.open.iter().copied();
        open.find(|offset| Some(self.keys[offset]) == self.stuck)
    }

    fn begin(&mut self, offset: Offset) {
        let key = self.keys[&offset];
        assert!(self.running.insert(key), "a key has two jobs at once");
        if self.redriven.contains(&offset) {
            self.counts.redriven_jobs += 1;
            return;
        }
        assert!(
            !self.stored.contains(&offset),
            "a job begins again after its ack was stored"
        );
        let is_in_order = |other: &&Offset| self.keys[*other] == key && !self.redriven.contains(*other);
        let overtaken = self.open.range(..offset).find(is_in_order);
        assert_eq!(overtaken, None, "a key is handled out of order");
        self.counts.repeats += usize::from(!self.open.contains(&offset));
        let later = self.keys.range(offset..).map(|(later, _)| later);
        self.open.extend(later.filter(is_in_order));
    }

    /// Returns whether the job has succeeded.
    fn end(&mut self, offset: Offset, fails: bool) -> bool {
        let key = self.keys[&offset];
        self.running.remove(&key);
        if fails || self.stuck == Some(key) {
            return false;
        }
        self.open.remove(&offset);
        self.counts.passed_stuck_key += usize::from(self.first_stuck().is_some_and(|first| first < offset));
        true
    }
}

/// A member's program and its client.
#[derive(Debug, Default)]
pub(crate) struct Worker {
    running: Vec<Offset>,
    /// The acks that were not reported as stored, with the number of their frame.
    unstored: VecDeque<(u64, Offset)>,
    stream: WorkerStream,
}

/// What ends with a QUIC stream.
#[derive(Debug, Default)]
struct WorkerStream {
    has_key_order: bool,
    /// The records in the order of their arrival, each with the end of its delay.
    waiting: VecDeque<(Offset, Duration)>,
    /// The claims whose records have not arrived, and whether their jobs have failed since.
    claimed: BTreeMap<Offset, bool>,
    /// For the next `jobs` frame.
    terms: Vec<JobTerms>,
    received: u64,
    settles: u64,
}

/// The shard's end of a member's QUIC stream.
pub(crate) struct Link<'a, 'b> {
    pub(crate) groups: &'a mut GroupAccess<'b>,
    pub(crate) consumer: &'a Consumer,
}

impl Worker {
    pub(crate) const fn has_jobs(&self) -> bool {
        !self.running.is_empty()
    }

    pub(crate) fn unstored_acks(&self) -> usize {
        self.unstored.len()
    }

    /// Begins a QUIC stream: asks for key order, sends the unstored acks again, and claims the jobs in progress.
    pub(crate) fn resume(
        &mut self,
        mut link: Link<'_, '_>,
        model: &mut KeyModel,
    ) -> Result<(), GroupRefusal> {
        self.stream = WorkerStream::default();
        let options = MemberOptions {
            key_order: true,
            ..MemberOptions::default()
        };
        link.groups.set_options(link.consumer, options)?;
        for (frame, offset) in &mut self.unstored {
            *frame = self.stream.settle(&mut link, Outcome::Ack, *offset)?;
        }
        for offset in &self.running {
            self.stream.settle(&mut link, Outcome::Claim, *offset)?;
            self.stream.claimed.insert(*offset, false);
            model.counts.claims += 1;
        }
        self.give_credit(link)
    }

    /// The member reads ahead, however many records wait behind a stuck key.
    pub(crate) fn give_credit(&self, link: Link<'_, '_>) -> Result<(), GroupRefusal> {
        let credit = MemberCredit {
            records: self.stream.received + PREFETCH,
            bytes: u64::MAX,
        };
        link.groups.credit(link.consumer, credit)
    }

    pub(crate) fn receive(&mut self, frame: &Frame, model: &mut KeyModel, now: Duration) {
        if let Frame::KeyOrder = frame {
            self.stream.has_key_order = true;
        } else if let Frame::JobTerms(terms) = frame {
            self.stream.terms.push(terms.clone());
        } else if let Frame::Jobs(jobs) = frame {
            assert!(self.stream.has_key_order, "the records come in rounds");
            for entry in &jobs.batches {
                let batch = Batch::check(entry.batch.clone()).unwrap();
                for record in batch.try_records().unwrap() {
                    self.stream.push(record.unwrap().offset(batch.base_offset()), now);
                }
            }
            self.stream.terms.clear();
        } else if let Frame::GroupStatus(status) = frame {
            while let Some((_, offset)) = self.unstored.pop_front_if(|(frame, _)| *frame <= status.stored) {
                model.stored.insert(offset);
            }
        }
    }

    /// Begins the jobs that are first in their keys, and due.
    pub(crate) fn begin_jobs(&mut self, model: &mut KeyModel, now: Duration) {
        let mut busy = BTreeSet::from_iter(self.running.iter().map(|offset| model.keys[offset]));
        let mut index = 0;
        while self.running.len() < KEYS_AT_ONCE
            && let Some(&(offset, due_at)) = self.stream.waiting.get(index)
            && let Some(&key) = model.keys.get(&offset)
        {
            if busy.insert(key) && due_at <= now && model.unstored_redrive != Some(offset) {
                self.stream.waiting.remove(index);
                self.running.push(offset);
                model.begin(offset);
            } else {
                index += 1;
            }
        }
    }

    /// Ends the job that `choice` stands for, if there is any. Returns its offset if it has succeeded.
    pub(crate) fn end_job(
        &mut self,
        (choice, fails): (usize, bool),
        mut link: Link<'_, '_>,
        model: &mut KeyModel,
        now: Duration,
    ) -> Result<Option<Offset>, GroupRefusal> {
        let Some(index) = choice.checked_rem(self.running.len()) else {
            return Ok(None);
        };
        // A member whose session has expired does not get further.
        link.groups.heartbeat(link.consumer)?;
        let offset = self.running.remove(index);
        if model.end(offset, fails) {
            let frame = self.stream.settle(&mut link, Outcome::Ack, offset)?;
            self.unstored.push_back((frame, offset));
            return Ok(Some(offset));
        }
        self.stream.settle(&mut link, Outcome::Nack, offset)?;
        match self.stream.claimed.get_mut(&offset) {
            Some(has_failed) => *has_failed = true,
            None => self.stream.retry(offset, now),
        }
        Ok(None)
    }

    /// The process ends, and its jobs with it.
    pub(crate) fn die(self, model: &mut KeyModel) {
        for offset in self.running {
            model.end(offset, true);
        }
    }
}

impl WorkerStream {
    fn push(&mut self, offset: Offset, now: Duration) {
        self.received += 1;
        let terms = self.terms.iter().find(|terms| terms.offsets.contains(&offset));
        let terms = terms.cloned().unwrap_or_default();
        match self.claimed.remove(&offset).filter(|_| terms.is_claimed) {
            Some(true) => self.retry(offset, now),
            Some(false) => {}
            None => {
                let due_at = now + Duration::from_millis(terms.delay_ms.into());
                self.waiting.push_back((offset, due_at));
            }
        }
    }

    fn retry(&mut self, offset: Offset, now: Duration) {
        let due_at = now + Duration::from_millis(RETRY_DELAY_MS.into());
        self.waiting.push_front((offset, due_at));
    }

    /// Returns the number of the frame.
    fn settle(
        &mut self,
        link: &mut Link<'_, '_>,
        outcome: Outcome,
        from: Offset,
    ) -> Result<u64, GroupRefusal> {
        let settlement = Settlement {
            outcome,
            from,
            count: 1,
            delay_ms: (outcome == Outcome::Nack).then_some(RETRY_DELAY_MS),
        };
        link.groups.settle(link.consumer, &[settlement])?;
        self.settles += 1;
        Ok(self.settles)
    }
}
