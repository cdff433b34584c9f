//! The jobs that concern the whole volume: the start, the work on closed shared files, and opening, truncating and removing logs. One
//! thread does them in the order of their requests. Long work is split into steps, so that it holds up no tick.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use crate::{
    base::machine::{clone_error, if_found, is_resource_exhausted},
    files::{
        disk::{Disk, SAVES_PER_TICK},
        index::TICKS_TO_SAVE_ENDS,
        replay::Failures,
        start::start,
    },
    formats::{markers::LOST_RECORDS, paths::ShardKey},
    log::shard_log::{Done, Job, Queues, Removed, ShardLog, ShardState},
};

pub(super) struct VolumeWorker {
    disk: Arc<Disk>,
    queues: Arc<Queues>,
    logs: BTreeMap<ShardKey, Arc<ShardLog>>,
    /// The result of taking over the files of the previous process. If a resource ran out, the next tick tries again.
    started: Option<io::Result<()>>,
    /// The shards of which the journal of an older release still holds entries.
    unreplayed: Failures,
}

impl VolumeWorker {
    pub(super) const fn new(disk: Arc<Disk>, queues: Arc<Queues>) -> Self {
        Self {
            disk,
            queues,
            logs: BTreeMap::new(),
            started: None,
            unreplayed: Failures::new(),
        }
    }

    pub(super) fn work(&mut self, job: Job) {
        match job {
            Job::Start => drop(self.check_started()),
            Job::Open(log) => self.open(log),
            Job::Settle => {
                if self.disk.settle_next(self.disk.machine.monotonic_time()) {
                    self.queues.request_settling();
                }
            }
            Job::Tick => self.tick(),
            Job::Truncation(log, truncation) => log.begin_truncation(truncation),
            Job::Remove(removed, done) => match self.remove(removed) {
                Ok(last) => self.queues.jobs.push(Job::Purge(removed, last, done)),
                Err(error) => done(Err(error)),
            },
            Job::Purge(removed, last, done) => self.purge(removed, last, done),
        }
    }

    /// Takes over the files of the previous process, unless that was tried before. Fails unless it has succeeded.
    pub(super) fn check_started(&mut self) -> io::Result<()> {
        let started = self.started.get_or_insert_with(|| {
            self.queues.request_settling();
            start(&self.disk, &mut self.unreplayed).map_err(|error| {
                if !is_resource_exhausted(&error) {
                    return io::Error::other(format!("the journal cannot be read: {error}"));
                }
                self.disk.report_retry(&error);
                error
            })
        });
        started.as_ref().copied().map_err(clone_error)
    }

    /// Fails if the log cannot be opened.
    pub(super) fn check_can_open(&mut self, key: ShardKey) -> io::Result<()> {
        self.check_started()?;
        self.unreplayed.get(&key).map(clone_error).map_or(Ok(()), Err)
    }

    fn open(&mut self, log: Arc<ShardLog>) {
        match self.check_can_open(log.key) {
            Ok(()) => log.request_maintenance(),
            Err(error) => log.fail(&error),
        }
        self.logs.insert(log.key, log);
    }

    fn tick(&mut self) {
        let is_exhausted = |started: &mut io::Result<()>| started.as_ref().is_err_and(is_resource_exhausted);
        if self.started.take_if(is_exhausted).is_some() {
            self.unreplayed.retain(|_, error| !is_resource_exhausted(error));
            for log in self.logs.clone().into_values() {
                self.open(log);
            }
        }
        if self.check_started().is_err() {
            return;
        }
        self.disk.store.index().tick();
        self.queues.request_settling();
        self.disk.saves_left.store(SAVES_PER_TICK, Relaxed);
        let ticked = self.logs.values().map(|log| (log.tick(), log));
        let mut quiet: Vec<_> = ticked.filter(|(quiet_for, _)| *quiet_for > 0).collect();
        quiet.sort_by_key(|(quiet_for, _)| Reverse(*quiet_for));
        quiet
            .iter()
            .take(SAVES_PER_TICK)
            .for_each(|(_, log)| log.save_soon());
    }

    /// Closes logs and removes their folders. Returns the number of the last shared file that may have anything of them.
    fn remove(&mut self, removed: Removed) -> io::Result<u64> {
        let logs = self.logs.extract_if(.., |key, _| removed.has(*key));
        for (_, log) in logs {
            log.close(false);
        }
        // That commit may have taken hard states of these logs, which must be in the journal before they are erased from it.
        self.queues.await_commit();
        let last = self.disk.kill_logs(|key| removed.has(key));
        // Remove the folders even if the start has failed, because it may need their space.
        let Disk { machine, root, .. } = &*self.disk;
        let names = machine.list(root)?;
        let shards = names.iter().filter_map(|name| ShardKey::of_folder(name));
        for shard in shards.filter(|shard| removed.has(*shard)) {
            if_found(machine.remove_folder(&shard.folder(root)))?;
        }
        machine.sync_folder(root)?;
        self.check_started().map(|()| last)
    }

    fn purge(&self, removed: Removed, last: u64, done: Done) {
        match self.disk.purge_next(last, |key| removed.has(key)) {
            Ok(true) => self.queues.jobs.push(Job::Purge(removed, last, done)),
            Ok(false) => done(self.disk.hard_states.forget(&self.disk, |key| removed.has(key))),
            Err(error) => done(Err(error)),
        }
    }

    fn are_all_logs_open(&self) -> bool {
        let is_open = |key| {
            self.logs
                .get(&key)
                .is_some_and(|log| matches!(log.state(), ShardState::Open | ShardState::Full))
        };
        let names = self.disk.machine.list(&self.disk.root);
        names.is_ok_and(|names| {
            names
                .iter()
                .filter_map(|name| ShardKey::of_folder(name))
                .all(is_open)
        })
    }

    /// Closes all logs. While `has_time` returns true, it also writes state files and finishes the work on the shared files, which
    /// shortens the next start.
    pub(super) fn stop(&self, has_time: impl Fn() -> bool) {
        let has_searched = self.disk.journal.has_lost_records.load(Relaxed) && self.are_all_logs_open();
        let mut has_new_hard_states = false;
        for log in self.logs.values() {
            has_new_hard_states |= log.close(has_time());
        }
        if has_new_hard_states && let Err(error) = self.disk.hard_states.save(&self.disk) {
            tracing::warn!(%error, "the orderly stop cannot be recorded, so streams with a sync interval may get a gap");
        }
        if has_searched && has_time() {
            // An error is ignored: the next start only reads the replicas again.
            self.disk.machine.remove(&self.disk.root.join(LOST_RECORDS)).ok();
        }
        self.disk.close_open_file();
        // The state files have the ends of the logs now.
        (0..TICKS_TO_SAVE_ENDS).for_each(|_| self.disk.store.index().tick());
        while has_time() && self.disk.settle_next(Duration::MAX) {}
    }
}
