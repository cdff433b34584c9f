//! A fake group, whose workers finish jobs in any order, delay others, and delete what they have finished.

use std::{collections::BTreeMap, mem};

use felix_admin::{JobRun, ScheduledJobs, UnfinishedJobs};
use jiff::Timestamp;

use super::cluster::{Clusters, Log, Record, SHARDS};
use crate::plan::jobs::all_from;

pub(super) const GROUP: &str = "workers";

/// The state of an unfinished job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Waiting {
    due_ms: u64,
    failures: u32,
    is_scheduled: bool,
}

/// The group in one shard.
#[derive(Clone, Debug, Default)]
pub(super) struct FakeGroup {
    next: u64,
    waiting: BTreeMap<u64, Waiting>,
}

impl FakeGroup {
    pub(super) fn unfinished(&self) -> UnfinishedJobs {
        let mut jobs = all_from(self.next);
        for (&from, job) in &self.waiting {
            let to = from + 1;
            if job.is_scheduled {
                jobs.scheduled.push(ScheduledJobs {
                    from,
                    to,
                    first_due_ms: job.due_ms,
                    ..ScheduledJobs::default()
                });
            } else {
                jobs.runs.push(JobRun {
                    from,
                    to,
                    failures: job.failures,
                    due_ms: job.due_ms,
                    is_postponed: job.failures == 0,
                });
            }
        }
        jobs
    }

    pub(super) fn restored(jobs: &UnfinishedJobs, log: &Log) -> Self {
        let mut waiting = BTreeMap::new();
        for run in &jobs.runs {
            let state = Waiting {
                due_ms: run.due_ms,
                failures: run.failures,
                is_scheduled: false,
            };
            waiting.extend(
                log.records
                    .range(run.from..run.to)
                    .map(|(offset, _)| (*offset, state)),
            );
        }
        for range in &jobs.scheduled {
            let state = Waiting {
                due_ms: range.first_due_ms,
                failures: 0,
                is_scheduled: true,
            };
            waiting.extend(
                log.records
                    .range(range.from..range.to)
                    .map(|(offset, _)| (*offset, state)),
            );
        }
        Self {
            next: jobs.end.min(log.offsets.end),
            waiting,
        }
    }
}

impl Log {
    /// The jobs that the group has yet to finish. A new group begins at the first record.
    pub(super) fn unfinished_jobs(&self) -> BTreeMap<Record, Waiting> {
        let group = self.group.clone().unwrap_or_default();
        let waiting = group
            .waiting
            .iter()
            .map(|(offset, state)| (self.records[offset], *state));
        let new = self
            .records
            .range(group.next..)
            .map(|(_, record)| (*record, Waiting::default()));
        waiting.chain(new).collect()
    }

    /// A job that is due, or else a new one, with its offset and its failures.
    fn take_job(&mut self, now_ms: u64) -> Option<(u64, u32)> {
        let group = self.group.get_or_insert_default();
        if let Some((offset, job)) = group.waiting.extract_if(.., |_, job| job.due_ms <= now_ms).next() {
            return Some((offset, job.failures));
        }
        let offset = self.records.range(group.next..).next().map(|(offset, _)| *offset);
        group.next = offset.map_or(self.offsets.end, |offset| offset + 1);
        Some((offset?, 0))
    }
}

/// What has truly happened to a job.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Job {
    /// `None` once it is finished.
    pub(super) state: Option<Waiting>,
    /// When it has got that state. The end of time if a lost volume has taken the state before a backup had it.
    pub(super) since: Timestamp,
    pub(super) result: Option<Record>,
    pub(super) deleted: Option<Timestamp>,
}

/// The clients of the stream with the jobs.
#[derive(Debug, Default)]
pub(super) struct Queue {
    pub(super) jobs: BTreeMap<Record, Job>,
    /// One in so many jobs is delayed.
    pub(super) delays_one_in: u64,
    /// The workers delete after one in so many jobs.
    pub(super) deletes_one_in: u64,
    pub(super) deletions: usize,
}

impl Queue {
    /// Publishes or handles a few jobs. `jobs` and `done` are the indexes of the streams.
    pub(super) fn work(&mut self, clusters: &Clusters, jobs: usize, done: usize) {
        for _ in 0..clusters.random() % 4 {
            let shard = clusters.random() as usize % SHARDS;
            if clusters.one_in(3) {
                let offset = clusters.publish(jobs, shard);
                let record = clusters.streams.borrow()[jobs].logs[shard].records[&offset];
                self.jobs.insert(
                    record,
                    Job {
                        state: Some(Waiting::default()),
                        since: record,
                        ..Job::default()
                    },
                );
                continue;
            }
            self.handle(clusters, jobs, done, shard);
            if clusters.one_in(self.deletes_one_in) {
                self.delete_finished(
                    &mut clusters.streams.borrow_mut()[jobs].logs[shard],
                    clusters.now(),
                );
            }
        }
    }

    fn handle(&mut self, clusters: &Clusters, jobs: usize, done: usize, shard: usize) {
        let now_ms = clusters.now().as_millisecond() as u64;
        let taken = clusters.streams.borrow_mut()[jobs].logs[shard].take_job(now_ms);
        let Some((offset, failures)) = taken else { return };
        let record = clusters.streams.borrow()[jobs].logs[shard].records[&offset];
        let job = self.jobs.get_mut(&record).unwrap();
        if clusters.one_in(self.delays_one_in) {
            let failures = failures + u32::from(clusters.one_in(3));
            let state = Waiting {
                due_ms: now_ms + clusters.pick(&[5, 200_000, 2_000_000]),
                failures,
                is_scheduled: failures == 0 && clusters.one_in(2),
            };
            let log = &mut clusters.streams.borrow_mut()[jobs].logs[shard];
            log.group.get_or_insert_default().waiting.insert(offset, state);
            job.state = Some(state);
        } else {
            let result = clusters.publish(done, shard);
            job.result = Some(clusters.streams.borrow()[done].logs[shard].records[&result]);
            job.state = None;
        }
        job.since = clusters.now();
    }

    fn delete_finished(&mut self, log: &mut Log, now: Timestamp) {
        let position = log.group.get_or_insert_default().unfinished().position();
        let kept = log.records.split_off(&position);
        let deleted = mem::replace(&mut log.records, kept);
        self.deletions += usize::from(!deleted.is_empty());
        for (offset, record) in deleted {
            log.offsets.start = offset + 1;
            self.jobs.get_mut(&record).unwrap().deleted = Some(now);
        }
    }
}
