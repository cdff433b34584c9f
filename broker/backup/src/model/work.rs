//! Histories of a queue, whose group works and deletes all the time, and what a restore promises about its jobs.

use std::{
    cell::{RefCell, RefMut},
    collections::BTreeMap,
    time::Duration,
};

use jiff::Timestamp;

use super::{
    cluster::{Log, NAMES, SHARDS},
    group::{Job, Queue, Waiting},
    world::{Counts, Site, Upload, World},
};
use crate::History;

const STEPS: usize = 50;
const NEVER: u64 = u64::MAX;
/// A run has to catch up with this many deletions.
const TOLERATED_DELETIONS: usize = 4;

/// What the seeds have come across.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WorkCounts {
    silent_restores_after_deletions: usize,
    restores_with_lost_work: usize,
    restores_after_lost_volumes: usize,
    restores_of_restored: usize,
    delayed_jobs: usize,
}

impl WorkCounts {
    pub(super) fn assert_that_every_case_occurred(self) {
        let all = [
            self.silent_restores_after_deletions,
            self.restores_with_lost_work,
            self.restores_after_lost_volumes,
            self.restores_of_restored,
            self.delayed_jobs,
        ];
        assert!(!all.contains(&0), "{self:?}");
    }
}

#[derive(Clone, Copy)]
struct PastRun {
    began: Timestamp,
    is_complete: bool,
    deletions: usize,
}

pub(super) struct QueueWorld {
    world: World,
    /// The one cluster that runs.
    cluster: usize,
    /// The runs of that cluster.
    runs: Vec<PastRun>,
    has_lost_volume: bool,
    counts: WorkCounts,
}

impl QueueWorld {
    pub(super) fn new(seed: u64, is_verbose: bool, counts: WorkCounts) -> Self {
        let mut world = World::new(seed, is_verbose, Counts::default());
        world.keep = Duration::from_hours(24);
        world.clusters.queue = Some(RefCell::new(Queue {
            delays_one_in: world.clusters.pick(&[4, 20, NEVER]),
            deletes_one_in: world.clusters.pick(&[1, 5, NEVER]),
            ..Queue::default()
        }));
        world.create_streams(0);
        Self {
            world,
            cluster: 0,
            runs: Vec::new(),
            has_lost_volume: false,
            counts,
        }
    }

    pub(super) async fn play(mut self) -> WorkCounts {
        for _ in 0..STEPS {
            let clusters = &self.world.clusters;
            clusters.wait(Duration::from_secs(60));
            self.world.pauses.push(clusters.now());
            match clusters.random() % 100 {
                0..30 => (0..5).for_each(|_| clusters.work(self.cluster)),
                30..60 => self.back_up().await,
                60..64 => self.break_shard(),
                _ => self.restore().await,
            }
        }
        self.counts
    }

    fn queue(&self) -> RefMut<'_, Queue> {
        self.world.clusters.queue.as_ref().unwrap().borrow_mut()
    }

    async fn back_up(&mut self) {
        let began = self.world.clusters.now();
        self.queue().deletions = 0;
        let done = self.world.back_up(self.cluster).await;
        let deletions = self.queue().deletions;
        self.runs.push(PastRun {
            began,
            is_complete: done.failures.is_empty(),
            deletions,
        });
    }

    /// The last run without a failure up to this time.
    fn complete_run(&self, until: Option<Timestamp>) -> Option<PastRun> {
        let is_meant = |run: &&PastRun| run.is_complete && until.is_none_or(|until| run.began < until);
        self.runs.iter().rfind(is_meant).copied()
    }

    fn break_shard(&mut self) {
        let clusters = &self.world.clusters;
        let index = clusters.find(self.cluster, clusters.pick(&NAMES)).unwrap();
        let shard = clusters.random() as usize % SHARDS;
        let stream = &mut clusters.streams.borrow_mut()[index];
        // A first backup cannot tell that a volume was lost if records were deleted after that.
        let may_hide_loss = self.complete_run(None).is_none()
            && self.queue().deletes_one_in != NEVER
            && stream.name == NAMES[0];
        if clusters.one_in(2) || may_hide_loss {
            stream.logs[shard].is_down = true;
            return;
        }
        self.world.say(
            self.cluster,
            &format!("{} ({shard}) loses its volume", stream.name),
        );
        stream.lose_volume(shard);
        self.has_lost_volume = true;
        let backed_up = self.complete_run(None).map(|run| run.began);
        for job in self.queue().jobs.values_mut() {
            if Some(job.since) > backed_up {
                job.since = Timestamp::MAX;
            }
        }
    }

    async fn restore(&mut self) {
        let world = &self.world;
        let until = world
            .clusters
            .one_in(3)
            .then(|| world.clusters.pick(&world.pauses));
        let Some(run) = self.complete_run(until) else {
            return;
        };
        let history = crate::history(&world.store, until).await.unwrap();
        let mut uploads = Vec::new();
        for name in NAMES {
            let index = world.clusters.find(self.cluster, name).unwrap();
            let incarnation = world.clusters.streams.borrow()[index].incarnation.clone();
            let backups = history.find(name, &incarnation)[0];
            uploads.push(world.upload(&history, backups, until).await.unwrap());
        }
        let warnings = Vec::from_iter(uploads.iter().flat_map(|upload| &upload.notes));
        world.say(
            self.cluster,
            &format!("is restored until {until:?}: {warnings:?}"),
        );
        self.check_no_work_is_lost(&uploads[0], &uploads[1], !warnings.is_empty());
        self.check_states(&uploads[0], run);
        if self.lacks_nothing(&uploads[0], run, until) {
            assert!(
                warnings.is_empty(),
                "a restore that lacks nothing does not warn: {warnings:?}"
            );
            self.counts.silent_restores_after_deletions += usize::from(run.deletions > 0);
        }
        self.counts.restores_after_lost_volumes += usize::from(self.has_lost_volume);
        self.counts.restores_of_restored += usize::from(self.cluster > 0);
        if until.is_none() && warnings.is_empty() && self.world.clusters.one_in(10) {
            self.replace_cluster(uploads, &history);
        }
    }

    fn check_no_work_is_lost(&mut self, jobs: &Upload, done: &Upload, has_warned: bool) {
        let again = BTreeMap::from_iter(jobs.logs.iter().flat_map(Log::unfinished_jobs));
        let results = done.records();
        let mut lost = self.queue().jobs.clone();
        lost.retain(|record, job| {
            *record <= jobs.time
                && !again.contains_key(record)
                && job.result.is_none_or(|result| !results.contains(&result))
        });
        assert!(
            lost.is_empty() || has_warned,
            "each job has its result, or comes again, or the restore warns: {lost:?}"
        );
        self.counts.restores_with_lost_work += usize::from(!lost.is_empty());
        for record in jobs.records() {
            assert!(
                lost.get(&record).is_none_or(|job| job.state.is_none()),
                "a restored job that nobody has finished comes again: {record}"
            );
        }
    }

    fn check_states(&mut self, jobs: &Upload, run: PastRun) {
        for (record, state) in jobs.logs.iter().flat_map(Log::unfinished_jobs) {
            let job = self.queue().jobs[&record];
            if job.since < run.began {
                assert!(
                    job.state.is_some(),
                    "no job that was finished before the run comes again: {record}"
                );
                assert_eq!(
                    job.state,
                    Some(state),
                    "a job keeps its due time and its attempts: {record}"
                );
                self.counts.delayed_jobs += usize::from(state != Waiting::default());
            }
        }
    }

    /// Whether the runs have had their chance to copy all that this restore needs.
    fn lacks_nothing(&self, jobs: &Upload, run: PastRun, until: Option<Timestamp>) -> bool {
        let mut runs = self.runs.iter().filter(|other| other.began >= run.began).take(2);
        let were_able = runs.all(|run| run.is_complete && run.deletions <= TOLERATED_DELETIONS);
        // No backup knows whether a record that it has never seen was stored before `until`.
        let given = &self.world.clusters.streams.borrow()[jobs.origin].given;
        let is_unseen = |(record, job): (_, &Job)| job.deleted > Some(run.began) && !given.contains(record);
        were_able && !self.has_lost_volume && (until.is_none() || !self.queue().jobs.iter().any(is_unseen))
    }

    /// The cluster is lost, and a new one goes on with the restored streams.
    fn replace_cluster(&mut self, uploads: Vec<Upload>, history: &History) {
        let restored = uploads[0].records();
        let again = BTreeMap::from_iter(uploads[0].logs.iter().flat_map(Log::unfinished_jobs));
        let now = self.world.clusters.now();
        self.queue().jobs.retain(|record, _| restored.contains(record));
        for (record, job) in &mut self.queue().jobs {
            job.state = again.get(record).copied();
            job.since = now;
            job.deleted = None;
        }
        self.cluster += 1;
        self.runs.clear();
        self.world.sites.push(Site::default());
        for upload in uploads {
            self.world.finish_restore(self.cluster, upload, history);
        }
    }
}
