//! Helpers for the tests of consumer groups: members that take single jobs, and workers that acknowledge all and keep a history.

use std::{collections::BTreeMap, time::Duration};

use felix_client::{Client, GroupBuilder, GroupEvent, Job, Member, Start};
use tokio::{sync::watch, task::JoinHandle};

use crate::support::{STREAM, TIMEOUT, number_of, within};

/// A member whose session does not expire on a busy machine. A new group gets only later records.
pub(crate) fn member_of(client: &Client, group: &str) -> GroupBuilder {
    client
        .subscribe(STREAM)
        .group(group)
        .start(Start::Latest)
        .session_timeout(TIMEOUT)
}

pub(crate) async fn open(builder: GroupBuilder) -> Member {
    within(builder.open()).await.unwrap()
}

/// The next job; a gap is a failure.
pub(crate) async fn next_job(member: &Member) -> Job {
    match within(member.next()).await.unwrap().unwrap() {
        GroupEvent::Job(job) => job,
        GroupEvent::Gap(gap) => panic!("a gap where a job is expected: {gap}"),
    }
}

/// The number of a job's record, and its attempt.
pub(crate) fn number_and_attempt(job: &Job) -> (u64, u32) {
    (number_of(&job.record().value), job.attempt())
}

/// One job in the history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Handled {
    pub(crate) worker: usize,
    pub(crate) number: u64,
    pub(crate) shard: u32,
    pub(crate) offset: u64,
    /// The length of the history when the job ended; `None` while it is in progress.
    pub(crate) ended_at: Option<usize>,
}

/// Tasks that each acknowledge the jobs of one member.
#[derive(Default)]
pub(crate) struct Workers {
    /// The jobs in the order in which they began.
    history: watch::Sender<Vec<Handled>>,
    running: BTreeMap<usize, (Member, JoinHandle<()>)>,
    added: usize,
}

impl Workers {
    /// Adds a worker that takes this long for each job, and returns its number.
    pub(crate) async fn add(&mut self, builder: GroupBuilder, duration: Duration) -> usize {
        let member = open(builder).await;
        let history = self.history.clone();
        let worker = self.added;
        let task = tokio::spawn(work(member.clone(), worker, duration, history));
        self.running.insert(worker, (member, task));
        self.added += 1;
        worker
    }

    pub(crate) async fn close(&mut self, worker: usize) {
        let (member, task) = self.running.remove(&worker).unwrap();
        within(member.close()).await.unwrap();
        within(task).await.unwrap();
    }

    /// Ends a worker with its client, so that its member cannot leave the group.
    pub(crate) async fn kill(&mut self, worker: usize, client: Client) {
        let (_member, task) = self.running.remove(&worker).unwrap();
        client.abort().await;
        within(task).await.unwrap();
    }

    /// Waits until the history is as wanted.
    pub(crate) async fn until(&self, holds: impl Fn(&[Handled]) -> bool) {
        let mut history = self.history.subscribe();
        let seen = tokio::time::timeout(TIMEOUT, history.wait_for(|history| holds(history))).await;
        assert!(seen.is_ok(), "it stays at {} jobs", self.begun());
    }

    pub(crate) fn begun(&self) -> usize {
        self.history.borrow().len()
    }

    /// The jobs that began last.
    pub(crate) fn latest(&self, jobs: usize) -> Vec<Handled> {
        self.history.borrow().iter().rev().take(jobs).copied().collect()
    }

    pub(crate) async fn until_begun(&self, jobs: usize) {
        self.until(|history| history.len() >= jobs).await;
    }

    /// Closes all workers, and returns the history.
    pub(crate) async fn finish(mut self) -> Vec<Handled> {
        self.running.values().for_each(|(member, _)| member.begin_close());
        while let Some(worker) = self.running.keys().next() {
            self.close(*worker).await;
        }
        self.history.send_replace(Vec::new())
    }

    /// Waits for the records with the numbers below `records`, closes all workers, and checks that each was handled once.
    pub(crate) async fn finish_once_each(self, records: u64) -> Vec<Handled> {
        self.until_begun(records as usize).await;
        let history = self.finish().await;
        let mut numbers: Vec<_> = history.iter().map(|job| job.number).collect();
        numbers.sort_unstable();
        let repeated: Vec<_> = numbers.windows(2).filter(|pair| pair[0] == pair[1]).collect();
        assert!(repeated.is_empty(), "repeated: {repeated:?}");
        assert!(numbers.into_iter().eq(0..records));
        history
    }
}

async fn work(member: Member, worker: usize, duration: Duration, history: watch::Sender<Vec<Handled>>) {
    while let Some(event) = member.next().await.unwrap() {
        let GroupEvent::Job(job) = event else {
            panic!("{event:?}")
        };
        let mut index = 0;
        history.send_modify(|history| {
            index = history.len();
            history.push(Handled {
                worker,
                number: number_of(&job.record().value),
                shard: job.shard(),
                offset: job.offset(),
                ended_at: None,
            });
        });
        if !duration.is_zero() {
            tokio::time::sleep(duration).await;
        }
        history.send_modify(|history| history[index].ended_at = Some(history.len()));
        job.ack();
    }
}

/// Checks that the jobs of each shard began in the order of their offsets, each after the end of the one before.
pub(crate) fn assert_ordered(history: &[Handled], counts: impl Fn(&Handled) -> bool) {
    let mut last = BTreeMap::<u32, Handled>::new();
    for (index, job) in history.iter().enumerate().filter(|(_, job)| counts(job)) {
        if let Some(before) = last.insert(job.shard, *job) {
            assert!(before.offset < job.offset, "{job:?} after {before:?}");
            assert!(before.ended_at.unwrap() <= index, "{job:?} during {before:?}");
        }
    }
}
