//! Counts which of the jobs that a group has not dispatched yet are due. Only the lag depends on it, so the log does not have it.
//!
//! Dispatch reads headers only while a member asks for jobs. So the broker reads ahead, and the group keeps the counts for a limited
//! number of *spans* of offsets. The number of due jobs is 0 exactly if none is due. Otherwise it may be an estimate.

use alloc::vec::Vec;
use core::ops::Range;

use felix_wire::{Batch, Nanos, Offset, deliver_at};

use crate::cursor::Delivery;

/// Beyond this number of spans, neighbours are joined.
const MAX_SPANS: usize = 32;
/// The same for the periods of a span.
const MAX_PERIODS: usize = 16;
/// A backlog that begins with this many due jobs, and has no other so far, is not counted further. It needs workers in any case.
const ENOUGH_DUE: u64 = 100_000;

/// Jobs whose times lie between `first` and `last`, in milliseconds since 1970 like all times in this file.
#[derive(Clone, Copy, Debug)]
struct Period {
    first: u64,
    last: u64,
    jobs: u64,
}

impl Period {
    /// How many of its jobs are due, if their times are spread evenly.
    fn due(self, now: u64) -> u64 {
        if now < self.first {
            return 0;
        } else if now >= self.last {
            return self.jobs;
        }
        let others = u128::from(self.jobs - 1) * u128::from(now - self.first);
        1 + (others / u128::from(self.last - self.first)) as u64
    }
}

/// The jobs at some consecutive offsets, by the time at which they come due.
#[derive(Clone, Debug)]
pub struct CountedJobs {
    offsets: Range<Offset>,
    /// The jobs that were due when they were counted.
    due: u64,
    /// The others, in the order of their first times.
    later: Vec<Period>,
}

impl CountedJobs {
    /// Counts some offsets, as far as a read from their start has delivered them. `lost_in` says how many records a gap may have had. They count as due,
    /// because a member has to learn of them.
    pub fn new(
        Range { start: from, end }: Range<Offset>,
        deliveries: &[Delivery],
        now: Nanos,
        lost_in: impl Fn(Range<Offset>) -> u64,
    ) -> Self {
        let now = now.0 / 1_000_000;
        let mut counted = Self {
            offsets: from..from,
            due: 0,
            later: Vec::new(),
        };
        for delivery in deliveries {
            let start = counted.offsets.end;
            counted.offsets.end = delivery.end().unwrap_or(start).min(end).max(start);
            match delivery {
                Delivery::Batch { batch, .. } => counted.count(batch, start..counted.offsets.end, now),
                Delivery::Gap(_) => counted.due += lost_in(start..counted.offsets.end),
            }
        }
        counted.join_periods(now);
        counted
    }

    pub(crate) const fn end(&self) -> Offset {
        self.offsets.end
    }

    fn count(&mut self, batch: &Batch, offsets: Range<Offset>, now: u64) {
        if batch.is_control() {
            return;
        }
        let Ok(records) = batch.try_records() else {
            // The format allows no scheduled record in a compressed batch.
            self.due += offsets.start.distance_to(offsets.end);
            return;
        };
        let base = batch.base_offset();
        let records = records.map_while(Result::ok);
        for record in records.filter(|record| offsets.contains(&record.offset(base))) {
            match deliver_at(record.headers).map(|time| time.0 / 1_000_000) {
                Some(time) if time > now => self.later.push(Period {
                    first: time,
                    last: time,
                    jobs: 1,
                }),
                Some(_) | None => self.due += 1,
            }
        }
    }

    /// Joins the periods that lie closest together. Those that come due soon stay finest.
    fn join_periods(&mut self, now: u64) {
        self.later.sort_unstable_by_key(|period| period.first);
        // A joined period lasts at most this many 1024ths of the wait for it.
        let mut width = 1_u128;
        while self.later.len() > MAX_PERIODS {
            self.later.dedup_by(|next, period| {
                let last = period.last.max(next.last);
                let wait = u128::from(period.first.saturating_sub(now)) + 1000;
                let fits = u128::from(last - period.first) * 1024 <= wait * width;
                if fits {
                    period.last = last;
                    period.jobs += next.jobs;
                }
                fits
            });
            width *= 2;
        }
        self.later.shrink_to_fit();
    }

    fn join(&mut self, mut next: Self, now: u64) {
        self.offsets.end = next.offsets.end;
        self.due += next.due;
        self.later.append(&mut next.later);
        self.join_periods(now);
    }

    fn jobs(&self) -> u64 {
        self.due + self.later.iter().map(|period| period.jobs).sum::<u64>()
    }

    fn due_at(&self, now: u64) -> u64 {
        self.due + self.later.iter().map(|period| period.due(now)).sum::<u64>()
    }
}

/// Some unfinished jobs of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JobCounts {
    /// Those that are due, and all offsets that are not counted yet.
    pub(crate) due: u64,
    pub(crate) later: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Backlog {
    /// In the order of their offsets. They do not overlap.
    spans: Vec<CountedJobs>,
    /// The jobs that an ordered group has dispatched. Its member keeps those that are not due, and does not postpone them.
    dispatched: Option<CountedJobs>,
}

impl Backlog {
    /// Where counting goes on, if the group has dispatched the offsets below `next`.
    pub(crate) fn end(&self, next: Offset) -> Offset {
        self.spans.last().map_or(next, |last| last.offsets.end.max(next))
    }

    pub(crate) fn is_worth_counting(&self, now: u64) -> bool {
        let due: u64 = self.spans.iter().map(|span| span.due_at(now)).sum();
        due < ENOUGH_DUE || due < self.spans.iter().map(CountedJobs::jobs).sum()
    }

    /// Does nothing if some of these offsets are counted already.
    pub(crate) fn add(&mut self, counted: CountedJobs, now: u64) {
        if counted.offsets.is_empty() || counted.offsets.start < self.end(Offset::ZERO) {
            return;
        }
        self.spans.push(counted);
        if self.spans.len() <= MAX_SPANS {
            return;
        }
        let spans = &self.spans;
        let adjacent = (1..spans.len()).filter(|at| spans[at - 1].offsets.end == spans[*at].offsets.start);
        let smallest = adjacent.min_by_key(|at| spans[at - 1].jobs() + spans[*at].jobs());
        let removed = self.spans.remove(smallest.unwrap_or(0));
        if let Some(at) = smallest {
            self.spans[at - 1].join(removed, now);
        }
    }

    /// Where counting the dispatched jobs goes on, if the group has finished the offsets below `position`.
    pub(crate) fn dispatched_end(&self, position: Offset) -> Offset {
        let counted = self.dispatched.as_ref();
        counted.map_or(position, |counted| counted.offsets.end.max(position))
    }

    pub(crate) fn add_dispatched(&mut self, counted: CountedJobs, now: u64) {
        match &mut self.dispatched {
            Some(earlier) if earlier.offsets.end == counted.offsets.start => earlier.join(counted, now),
            Some(earlier) if earlier.offsets.end > counted.offsets.start => {}
            Some(_) | None => self.dispatched = Some(counted),
        }
    }

    /// A job was finished that may have been counted as not due.
    pub(crate) fn forget_dispatched(&mut self) {
        self.dispatched = None;
    }

    /// How many of the dispatched jobs are known not to be due.
    pub(crate) fn dispatched_for_later(&self, position: Offset, now: u64) -> u64 {
        let counted = self
            .dispatched
            .as_ref()
            .filter(|counted| counted.offsets.end > position);
        counted.map_or(0, |counted| counted.jobs() - counted.due_at(now))
    }

    /// Frees the spans that the group has dispatched.
    pub(crate) fn forget_below(&mut self, next: Offset) {
        self.spans.retain(|span| span.offsets.end > next);
        self.spans.shrink_to_fit();
    }

    /// The jobs at the offsets from the group's `next` to the shard's tail.
    pub(crate) fn count(&self, offsets: Range<Offset>, now: u64) -> JobCounts {
        let mut jobs = JobCounts {
            due: offsets.start.distance_to(offsets.end),
            later: 0,
        };
        for span in &self.spans {
            let start = span.offsets.start.max(offsets.start);
            let left = start.distance_to(span.offsets.end.min(offsets.end));
            // It is unknown which jobs of a span were dispatched, so the due ones count as long as they can.
            let due = span.due_at(now).min(left);
            jobs.due -= left - due;
            jobs.later += span.jobs().min(left) - due;
        }
        jobs
    }

    /// Bytes of memory.
    pub(crate) fn bytes(&self) -> u64 {
        let periods: usize = self.spans.iter().map(|span| span.later.len()).sum();
        (self.spans.len() * size_of::<CountedJobs>() + periods * size_of::<Period>()) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    /// One job at each offset from `from` on, with these times.
    fn span(from: u64, times: impl Iterator<Item = u64>) -> CountedJobs {
        let later = Vec::from_iter(times.map(|time| Period {
            first: time,
            last: time,
            jobs: 1,
        }));
        let mut span = CountedJobs {
            offsets: Offset(from)..Offset(from + later.len() as u64),
            due: 0,
            later,
        };
        span.join_periods(0);
        span
    }

    #[test]
    fn many_jobs_take_little_memory_and_the_first_is_due_on_time() {
        let mut backlog = Backlog::default();
        for from in (0..200_000).step_by(500) {
            let times = (from..from + 500).map(|job| HOUR + job * 7919 % 200_000 * 18);
            backlog.add(span(from, times), 0);
        }
        assert!(backlog.bytes() < 16 << 10);
        let due = |now| backlog.count(Offset(0)..Offset(200_000), now).due;
        assert_eq!([due(HOUR - 1), due(HOUR), due(2 * HOUR)], [0, 1, 200_000]);
        assert!(due(HOUR + HOUR / 2).abs_diff(100_000) < 2000);
    }

    #[test]
    fn one_late_job_does_not_hide_many_early_ones() {
        let mut backlog = Backlog::default();
        backlog.add(span(0, (1000..1099).chain([HOUR])), 0);
        let jobs = backlog.count(Offset(0)..Offset(105), 2000);
        assert_eq!(jobs, JobCounts { due: 104, later: 1 });
    }
}
