//! What has happened to each job, and what must hold:
//!
//! - Each job is done by a program, or discarded. A group without a limit discards only rejected ones.
//! - No job is delivered after its acceptance was confirmed, and only one acceptance is confirmed.
//! - A job uses up an attempt only if a program fails it, or if a consumer had it and nothing else.
//! - A consumer that holds isolated jobs holds no others.
//! - Without faults, a good job never uses up an attempt, whatever the jobs beside it do.
//! - A leader that delivers a job again says so in the delivery count.

use std::collections::BTreeMap;

use felix_kafka_protocol::share::{Delivery, Reason};
use felix_wire::Term;

/// A partition and an offset.
pub(super) type JobId = (usize, u64);

/// What a program does with a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Good,
    /// It is released at its first delivery.
    Flaky,
    /// It is always released.
    Failing,
    Rejected,
    /// It kills its consumer.
    Poison,
}

#[derive(Debug)]
struct Job {
    kind: Kind,
    /// The most attempts that it may have used up.
    blames: u32,
    delivered_in: Option<Term>,
    is_finished: bool,
    is_confirmed: bool,
}

pub(super) struct History {
    jobs: BTreeMap<JobId, Job>,
    attempts: Option<u32>,
    has_faults: bool,
}

impl History {
    pub(super) const fn new(attempts: Option<u32>, has_faults: bool) -> Self {
        Self {
            jobs: BTreeMap::new(),
            attempts,
            has_faults,
        }
    }

    /// The job is synced.
    pub(super) fn publish(&mut self, id: JobId, kind: Kind) {
        let job = Job {
            kind,
            blames: 0,
            delivered_in: None,
            is_finished: false,
            is_confirmed: false,
        };
        assert!(self.jobs.insert(id, job).is_none());
    }

    pub(super) fn kind(&self, id: JobId) -> Kind {
        self.jobs[&id].kind
    }

    pub(super) fn deliver(&mut self, id: JobId, delivery: &Delivery, term: Term) {
        let has_faults = self.has_faults;
        let job = self.job(id);
        assert!(!job.is_confirmed, "{id:?} comes again after its confirmation");
        assert!(
            delivery.attempt <= job.blames + 1,
            "{id:?} has failed without a cause: {job:?}"
        );
        let is_spared = job.kind == Kind::Good && !has_faults;
        assert!(
            !is_spared || delivery.attempt == 1,
            "{id:?} has failed because of another job"
        );
        assert!(
            job.delivered_in != Some(term) || delivery.count() > 1,
            "{id:?} seems to be new"
        );
        job.delivered_in = Some(term);
    }

    /// A program has failed the job, or a consumer has got it alone.
    pub(super) fn blame(&mut self, id: JobId) {
        self.job(id).blames += 1;
    }

    /// A program has done the job.
    pub(super) fn finish(&mut self, id: JobId) {
        self.job(id).is_finished = true;
    }

    pub(super) fn confirm(&mut self, id: JobId) {
        let job = self.job(id);
        assert!(!job.is_confirmed, "{id:?} is confirmed twice");
        job.is_confirmed = true;
    }

    pub(super) fn discard(&mut self, id: JobId, reason: Reason) {
        let limit = self.attempts;
        let job = self.job(id);
        let has_cause = if reason == Reason::Rejected {
            job.kind == Kind::Rejected
        } else {
            limit.is_some_and(|limit| job.blames >= limit)
        };
        assert!(
            has_cause && !job.is_confirmed,
            "{id:?} is discarded as {reason:?}: {job:?}"
        );
        job.is_finished = true;
    }

    /// The group has no record left.
    pub(super) fn check_finished(&self) {
        for (id, job) in &self.jobs {
            assert!(job.is_finished, "{id:?} is lost: {job:?}");
        }
    }

    fn job(&mut self, id: JobId) -> &mut Job {
        self.jobs.get_mut(&id).expect("only synced records are jobs")
    }
}
