//! The work on closed shared files: settling slices, writing footers, erasing dead bytes and removing files. The [index](super::index)
//! decides what is due.
//!
//! To *settle* a slice is to copy it to its segment's own file. It is dead once that is synced.

mod erase;
mod settle;

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_wire::Offset;

use crate::{
    base::{
        fair_mutex::FairMutex,
        lock,
        machine::{Access, if_found, is_out_of_space},
    },
    files::{
        capacity::cost,
        disk::Disk,
        index::{HardStatesIn, Index, SharedFile, Stage, Step},
        state_file::{Loaded, StateFile},
    },
    formats::{
        frame::{FramedBatch, Location},
        journal::header::{PROGRESS_AT, STOPPED, write_position},
        paths::ShardKey,
        shared::{footer::Footer, name::FileName, slice::Slice},
    },
};

/// How long the bytes of deleted records and of settled slices may stay in the shared files. Both happen all the time, so this bounds the
/// extra work.
pub(crate) const ERASURE_DELAY: Duration = Duration::from_secs(10);

/// The segment of each log whose file and format marker are known to be durable.
type Durable = BTreeMap<ShardKey, Offset>;

pub(crate) type Ends = BTreeMap<ShardKey, Offset>;

#[derive(Debug, Default)]
pub(crate) struct Settling {
    /// Held during a step.
    durable: FairMutex<Durable>,
    /// The steps that commits owe.
    owed: Mutex<f64>,
    pub(crate) settled_bytes: AtomicU64,
}

impl Disk {
    /// Does the next step of the work that is due by `now`. Returns whether there was one.
    pub(crate) fn settle_next(&self, now: Duration) -> bool {
        let spare = self.spare_bytes().unwrap_or(u64::MAX);
        self.try_step(|index| index.plan(now, spare, &self.sizes))
    }

    /// Does a step that may free space. Returns whether there was one.
    pub(crate) fn free_next(&self) -> bool {
        self.try_step(Index::plan_freeing)
    }

    /// If the work has fallen behind, does the share of a commit with these batches.
    pub(crate) fn catch_up(&self, batches: &[FramedBatch]) {
        let bytes = batches.iter().map(|framed| cost(framed.batch.len())).sum();
        let mut owed = lock(&self.settling.owed);
        *owed += self.store.index().steps_owed(bytes, batches.len(), &self.sizes);
        while *owed >= 1.0 {
            let has_worked = self.try_step(|index| index.plan_catching_up(&self.sizes));
            *owed = if has_worked { *owed - 1.0 } else { 0.0 };
        }
    }

    /// Settles the slices of a log that reach beyond `from`, in the segments below `below`. Afterwards their files may be changed, because no
    /// start finds those slices again.
    pub(crate) fn take_out(&self, shard: ShardKey, from: Location, below: Offset) -> io::Result<()> {
        let last = self.close_open_file();
        let mut durable = self.settling.durable.lock();
        let index = self.store.index();
        let slices = index.slices(shard, from.segment..below).filter(|(file, slice)| {
            file.name.number <= last && (slice.id.1 > from.segment || slice.positions.end > from.position)
        });
        let slices = Vec::from_iter(slices.map(|(file, slice)| (file.name, slice.id)));
        drop(index);
        for (name, id) in slices {
            self.settle(&mut durable, name, id, true)?;
        }
        drop(durable);
        self.purge(shard, last)
    }

    /// Kills all slices of a log that takes no commits, and erases them.
    pub(crate) fn discard(&self, shard: ShardKey) -> io::Result<()> {
        self.purge(shard, self.kill_logs(|key| key == shard))
    }

    /// Kills all slices of logs that take no commits. Returns the number of the last file that may have any.
    pub(crate) fn kill_logs(&self, is_meant: impl Fn(ShardKey) -> bool) -> u64 {
        let last = self.close_open_file();
        // Wait for a step that writes to the folders of these logs.
        let _durable = self.settling.durable.lock();
        let mut index = self.store.index();
        for shard in Vec::from_iter(index.shards().filter(|shard| is_meant(*shard))) {
            index.kill_below(shard, Offset(u64::MAX), Duration::ZERO);
        }
        last
    }

    fn purge(&self, shard: ShardKey, last: u64) -> io::Result<()> {
        while self.purge_next(last, |key| key == shard)? {}
        Ok(())
    }

    /// Does a step after which no file up to the number `last` has dead bytes or hard states of these logs. Returns whether one was needed.
    pub(crate) fn purge_next(&self, last: u64, is_meant: impl Fn(ShardKey) -> bool) -> io::Result<bool> {
        let mut durable = self.settling.durable.lock();
        let Some((number, step)) = self.store.index().plan_purge(last, &is_meant) else {
            durable.retain(|shard, _| !is_meant(*shard));
            return Ok(false);
        };
        self.step(&mut durable, number, step).map(|()| true)
    }

    /// Work that fails is logged, and tried again after the next tick.
    fn try_step(&self, plan: impl Fn(&Index) -> Option<(u64, Step)>) -> bool {
        // Do not wait for a running step unless there is work.
        if plan(&self.store.index()).is_none() {
            return false;
        }
        let mut durable = self.settling.durable.lock();
        let Some((number, step)) = plan(&self.store.index()) else {
            return false;
        };
        if let Err(error) = self.step(&mut durable, number, step) {
            self.report_retry(&error);
            // A slice that cannot be settled waits by itself, so that its file can still get a footer.
            self.store.index().change(number, |file| {
                file.is_paused = !matches!(step, Step::Settle | Step::SettleAll)
            });
        }
        true
    }

    fn step(&self, durable: &mut Durable, number: u64, step: Step) -> io::Result<()> {
        let Some(name) = self.inspect(number, |file| file.name) else {
            return Ok(());
        };
        let path = name.path(&self.root);
        let done = match step {
            Step::Close => {
                self.close_open_file();
                Ok(())
            }
            Step::SettleAll => {
                self.store.index().change(number, SharedFile::settle_all);
                self.settle_some(durable, name)
            }
            Step::Settle => self.settle_some(durable, name),
            Step::WriteFooter => self.write_footer(name),
            Step::Erase => self.erase(name),
            Step::Remove => self.remove_file(name),
            Step::MarkLate => self.mark_late_if_ends_are_saved(name),
        };
        if done.is_err() && matches!(if_found(self.machine.info(&path)), Ok(None)) && step != Step::Remove {
            tracing::error!(file = %path.display(), "a shared file is missing, so its records are lost");
            self.store.index().remove(number);
            return Ok(());
        }
        done
    }

    /// A log that is not open saves no end. It would not notice if it lost its last batches with a file that has a late marker.
    fn mark_late_if_ends_are_saved(&self, name: FileName) -> io::Result<()> {
        let retry_at = if self.are_saved(&self.ends_in(name))? {
            self.mark_late(&name.path(&self.root))?;
            None
        } else {
            Some(self.store.index().ends_saved_at())
        };
        self.store
            .index()
            .change(name.number, |file| file.mark_late_at = retry_at);
        Ok(())
    }

    /// The offset at which each log's live batches in this file end.
    pub(crate) fn ends_in(&self, name: FileName) -> Ends {
        let mut ends = Ends::new();
        self.inspect(name.number, |file| {
            for slice in file.live() {
                let end = ends.entry(slice.id.0).or_default();
                *end = slice.offsets.end.max(*end);
            }
        });
        ends
    }

    /// A running log saves its end in its hard state, and one that stops saves it in its state file.
    pub(crate) fn are_saved(&self, ends: &Ends) -> io::Result<bool> {
        for (&shard, &end) in ends {
            if self.hard_states.of(shard).synced_to < end {
                let state = StateFile::load(&*self.machine, &self.root, shard)?;
                if !matches!(state, Loaded::Good(state) if state.end.offset >= end) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn write_footer(&self, name: FileName) -> io::Result<()> {
        if self.inspect(name.number, |file| file.stage) == Some(Stage::Closed) {
            self.append_footer(name)?;
        }
        let Some(Stage::FooterPending(states)) = self.inspect(name.number, |file| file.stage) else {
            return Ok(());
        };
        // A start trusts a footer with which the file ends, so this must not overtake the footer's sync.
        let file = self.machine.open(&name.path(&self.root), Access::Write)?;
        file.truncate(states.footer_end())?;
        file.sync()?;
        // If the footer is damaged later, this tells a scan that holes may have been punched.
        write_position(&*file, PROGRESS_AT, name.salt, STOPPED)?;
        file.sync()?;
        self.count_sync();
        self.store.index().change(name.number, SharedFile::finish_footer);
        Ok(())
    }

    fn append_footer(&self, name: FileName) -> io::Result<()> {
        self.save_hard_states_of(name)?;
        let found = self.inspect(name.number, |file| {
            (
                file.end,
                Vec::from_iter(file.live().cloned()),
                file.erase_at.is_some(),
            )
        });
        let Some((end, live, has_unerased)) = found else {
            return Ok(());
        };
        let with_table = |slice: Slice| {
            self.store
                .table(name, slice.id)
                .map(|table| (slice, table.into()))
        };
        let tables = live.into_iter().map(with_table);
        let (footer, bytes) =
            Footer::encode(name.salt, end, tables.collect::<io::Result<_>>()?, has_unerased);
        let file = self.machine.open(&name.path(&self.root), Access::Write)?;
        file.write_at(end, &mut [IoSlice::new(&bytes)])?;
        file.sync()?;
        self.store
            .index()
            .change(name.number, |file| file.take_footer(footer));
        Ok(())
    }

    fn remove_file(&self, name: FileName) -> io::Result<()> {
        self.save_hard_states_of(name)?;
        self.remove_marked(&name.path(&self.root))?;
        self.machine.sync_folder(&self.root)?;
        self.count_sync();
        self.store.index().remove(name.number);
        Ok(())
    }

    /// Writes `notes`, because a start reads only the hard states of files without a footer.
    fn save_hard_states_of(&self, name: FileName) -> io::Result<()> {
        match self.inspect(name.number, |file| file.hard_states) {
            Some(HardStatesIn::None) | None => Ok(()),
            Some(kind) => match self.hard_states.save(self) {
                // Logs without replicas must be able to free a full disk.
                Err(error) if is_out_of_space(&error) && kind == HardStatesIn::Optional => Ok(()),
                saved => saved,
            },
        }
    }

    fn inspect<T>(&self, number: u64, inspect: impl FnOnce(&SharedFile) -> T) -> Option<T> {
        self.store.index().file(number).map(inspect)
    }

    /// The bytes that settling has copied since the start.
    pub(crate) fn settled_bytes(&self) -> u64 {
        self.settling.settled_bytes.load(Relaxed)
    }
}
