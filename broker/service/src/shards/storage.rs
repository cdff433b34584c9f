//! The broker's volume of logs. Its folder, journal and threads are created with the first durable stream.

mod arrival;
mod offset_jump;

use std::{
    collections::{BTreeSet, HashMap},
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use arc_swap::ArcSwap;
use felix_catalogue::{Catalogue, ShardEntry, StreamEntry};
use felix_log::{Machine, RealMachine, ShardKey, Sizes, Space, Volume, VolumeConfig};
use felix_wire::{Incarnation, ShardId};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, oneshot, watch},
    task::spawn_blocking,
};

use super::slot::CreditSignals;
use crate::base::{
    data_dir::{LOGS, NAMES_LOGGED, damage, lock_out_older_releases, offset_jumps::OffsetJumps},
    metrics::LogMetrics,
};

pub(crate) use arrival::Arrival;

pub(crate) struct Storage {
    data_dir: PathBuf,
    /// Bytes that the journal may take in memory.
    journal_memory: u64,
    /// See [`Volume::finalize`].
    is_finalized: Mutex<bool>,
    metrics: Arc<LogMetrics>,
    credit_signals: Arc<CreditSignals>,
    volume: OnceLock<(Volume, Sizes)>,
    /// Held while the volume is made, so that there are never two.
    opening: Mutex<()>,
    arriving: watch::Sender<BTreeSet<ShardKey>>,
    offset_jumps: ArcSwap<OffsetJumps>,
}

impl Storage {
    pub(crate) fn new(data_dir: &Path, journal_memory: u64, metrics: Arc<LogMetrics>) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            journal_memory,
            is_finalized: Mutex::default(),
            credit_signals: Arc::new(CreditSignals {
                low: Notify::new(),
                used_up: metrics.compaction.throttled.clone(),
            }),
            metrics,
            volume: OnceLock::new(),
            opening: Mutex::default(),
            arriving: watch::Sender::default(),
            offset_jumps: ArcSwap::default(),
        }
    }

    pub(crate) fn with_offset_jumps(self, offset_jumps: OffsetJumps) -> Self {
        Self {
            offset_jumps: ArcSwap::from_pointee(offset_jumps),
            ..self
        }
    }

    /// `None` as long as no durable stream has needed it.
    pub(crate) fn volume(&self) -> Option<&Volume> {
        self.volume.get().map(|(volume, _)| volume)
    }

    /// See [`Volume::finalize`]. It also holds for a volume that is opened later. After an error the formats are still held.
    pub(crate) async fn finalize(&self) -> io::Result<()> {
        let data_dir = self.data_dir.clone();
        spawn_blocking(move || lock_out_older_releases(&data_dir)).await??;
        *self.is_finalized.lock() = true;
        self.volume().inspect(|volume| volume.finalize());
        Ok(())
    }

    /// The signals that all compacted shards on the volume share.
    pub(crate) const fn credit_signals(&self) -> &Arc<CreditSignals> {
        &self.credit_signals
    }

    /// The size and free space of the file system, or zeros if they are unknown.
    pub(crate) fn space(&self) -> Space {
        RealMachine.space(&self.data_dir).unwrap_or_default()
    }

    /// See [`Volume::kept_bytes`].
    pub(crate) fn kept_bytes(&self, space: Space) -> u64 {
        self.volume().map_or(0, |volume| volume.kept_bytes(space.size))
    }

    /// Whether logs can reserve no more space for records.
    pub(crate) fn is_full(&self) -> bool {
        let space = self.space();
        // Dead bytes are erased before any record is refused.
        let dead = self
            .volume()
            .map_or(0, |volume| volume.journal_status().bytes.dead);
        space.free + dead < self.kept_bytes(space)
    }

    /// Whether records have less space left than the margin, so that a large batch may be refused.
    pub(crate) fn is_nearly_full(&self, space: Space) -> bool {
        self.volume
            .get()
            .is_some_and(|(_, sizes)| space.free < self.kept_bytes(space) + sizes.margin)
    }

    /// Takes over the logs of a former process, if there are any.
    pub(crate) async fn start(self: &Arc<Self>, catalogue: &Catalogue) -> io::Result<()> {
        let this = Arc::clone(self);
        let has_logs = catalogue.has_logs();
        if catalogue.is_finalized() {
            // A full disk must not fail the start. The broker tries again while it runs.
            self.finalize().await.ok();
        }
        spawn_blocking(move || {
            if has_logs || this.data_dir.join(LOGS).is_dir() {
                this.open()?;
            }
            Ok(())
        })
        .await?
    }

    /// Warns of logs that belong to no stream. The catalogue must be up to date, which the stored one of a cluster need not be.
    pub(crate) async fn report_unknown(
        self: &Arc<Self>,
        catalogue: Arc<Catalogue>,
        broker: u64,
    ) -> io::Result<()> {
        if self.volume().is_none() {
            return Ok(());
        }
        let this = Arc::clone(self);
        spawn_blocking(move || {
            let restored = catalogue.restores().values().map(|restore| &restore.stream);
            let live = catalogue
                .durable_streams()
                .map(|(_, entry)| entry)
                .chain(restored);
            let live = live.map(|entry| (&entry.incarnation, entry.shards.len()));
            let deleted = catalogue
                .deleted(broker)
                .iter()
                .map(|incarnation| (incarnation, usize::MAX));
            let shards: HashMap<&String, usize> = live.chain(deleted).collect();
            let is_known = |key: ShardKey| {
                shards
                    .get(&key.incarnation.to_string())
                    .is_some_and(|shards| (key.shard.0 as usize) < *shards)
            };
            if let Err(error) = this.open()?.remove_orphans(is_known) {
                tracing::warn!(%error, "the journal may keep records of streams that no longer exist, until the next start");
            }
            let mut unknown = this.open()?.unknown_names(is_known)?;
            if !unknown.is_empty() {
                let count = unknown.len();
                unknown.truncate(NAMES_LOGGED);
                tracing::warn!(
                    count,
                    ?unknown,
                    "entries of the folder {LOGS} belong to no stream, and are left alone"
                );
            }
            Ok(())
        })
        .await?
    }

    /// Makes the folders for those shards of a stream that are new on this broker.
    pub(crate) async fn create(
        self: &Arc<Self>,
        entry: &StreamEntry,
        is_new: impl Fn(&ShardEntry) -> bool,
    ) -> io::Result<()> {
        let this = Arc::clone(self);
        let incarnation = parse(&entry.incarnation)?;
        let own = (0..).zip(&entry.shards).filter(|(_, shard)| is_new(shard));
        // The replicas of a quorum shard skip offsets together, with loss batches.
        let losses = |shard: &ShardEntry| if shard.replicas.is_none() { shard.losses } else { 0 };
        let shards: Vec<(u32, u32)> = own.map(|(number, shard)| (number, losses(shard))).collect();
        spawn_blocking(move || {
            let volume = this.open()?;
            volume.create(incarnation, shards.iter().map(|(number, _)| *number))?;
            let mut lost = shards.into_iter().filter(|(_, losses)| *losses > 0);
            lost.try_for_each(|(number, losses)| {
                volume.begin_offset_epoch(
                    ShardKey {
                        incarnation,
                        shard: ShardId(number),
                    },
                    losses,
                )
            })
        })
        .await?
    }

    /// Makes the folders for the shards that a stream gains on a broker without peers.
    pub(crate) async fn add_shards(
        self: &Arc<Self>,
        incarnation: &str,
        shards: Range<u32>,
    ) -> io::Result<()> {
        let this = Arc::clone(self);
        let incarnation = parse(incarnation)?;
        spawn_blocking(move || this.open()?.create(incarnation, shards)).await?
    }

    /// Closes the logs of a stream and removes their folders.
    pub(crate) async fn remove(&self, incarnation: &str) -> io::Result<()> {
        self.until_none_arrives(|key| key.incarnation.to_string() == incarnation)
            .await;
        let Some(volume) = self.volume() else {
            return Ok(());
        };
        let (sender, removed) = oneshot::channel();
        volume.remove(parse(incarnation)?, |result| drop(sender.send(result)));
        removed.await.map_err(io::Error::other)?
    }

    /// Closes the log of one shard that has left this broker, and removes its folder.
    pub(crate) async fn remove_shard(&self, incarnation: &str, shard: u32) -> io::Result<()> {
        let key = ShardKey {
            incarnation: parse(incarnation)?,
            shard: ShardId(shard),
        };
        self.until_none_arrives(|arriving| *arriving == key).await;
        let Some(volume) = self.volume() else {
            return Ok(());
        };
        let (sender, removed) = oneshot::channel();
        volume.remove_shard(key, |result| drop(sender.send(result)));
        removed.await.map_err(io::Error::other)?
    }

    /// Opens the volume, unless it is open. Blocks.
    fn open(&self) -> io::Result<&Volume> {
        let _alone = self.opening.lock();
        if let Some(volume) = self.volume() {
            return Ok(volume);
        }
        damage::logs(&self.data_dir).map_err(io::Error::other)?;
        let sizes = Sizes::new(RealMachine.space(&self.data_dir)?.size, self.journal_memory);
        let metrics = Arc::clone(&self.metrics);
        let volume = Volume::new(VolumeConfig {
            machine: Arc::new(RealMachine),
            root: self.data_dir.join(LOGS),
            sizes,
            observer: Box::new(move |commit| metrics.observe_commit(commit)),
        })?;
        volume.start_threads()?;
        let is_finalized = self.is_finalized.lock();
        if *is_finalized {
            volume.finalize();
        }
        Ok(&self.volume.get_or_init(|| (volume, sizes)).0)
    }
}

/// Parses an incarnation from the catalogue.
pub(crate) fn parse(incarnation: &str) -> io::Result<Incarnation> {
    incarnation
        .parse()
        .map_err(|_| io::Error::other(format!("the catalogue has the invalid incarnation {incarnation}")))
}

#[cfg(test)]
impl Storage {
    /// For tests that have only memory streams.
    pub(crate) fn unused() -> Arc<Self> {
        Arc::new(Self::new(Path::new("unused"), 0, Arc::default()))
    }
}
