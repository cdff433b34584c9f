//! One run of a backup: it copies what is new of each stream, writes the manifest, and prunes.

mod compacted;
pub(crate) mod consumers;
mod foreign_lines;
mod jobs;
mod previous;
mod prune;
pub(crate) mod shard;
pub(crate) mod source;
mod streams;
mod transactions;

use std::{collections::BTreeMap, time::Duration};

use backon::{BackoffBuilder as _, ExponentialBuilder};
use felix_client::{Builder, Client};
use jiff::{SignedDuration, Timestamp};
use tokio::time::{Instant, sleep};

use crate::{
    Cluster, Error, Store,
    cluster::RETRY_PAUSE,
    format::manifest::{Manifest, Writer},
    job_lists,
    plan::{
        work,
        writer::{self, DueMaintenance, Identity, ManifestAges},
    },
};
use previous::PreviousBackup;
use source::{Brokers, Source};
use streams::{Outcome, Streams};

/// What a run does beside copying what is new.
#[derive(Clone, Copy, Debug)]
pub struct BackupOptions {
    /// Older backups are deleted.
    pub keep: Duration,
    /// Whether the run copies again what is missing from earlier backups. One run of each day does that anyway.
    pub heals: bool,
}

/// What a run has done.
#[derive(Debug, Default)]
pub struct BackedUp {
    /// The backup has all that was acknowledged before this time.
    pub time: Timestamp,
    /// The id of the cluster in the store.
    pub writer: String,
    /// The number of streams that were backed up.
    pub streams: usize,
    /// What has failed, each with the name of its stream, or of its step. The run has done all the rest.
    pub failures: Vec<(String, Error)>,
    /// What needs attention although it has not failed.
    pub warnings: Vec<String>,
    /// Whether one of the failures is a gap.
    has_gap: bool,
}

/// Makes a client get each batch as the broker stores it. A restored stream could otherwise be many times as large as its original.
#[must_use]
pub fn for_backups(builder: Builder) -> Builder {
    builder.stored_batches(felix_kafka_protocol::unpack_any)
}

/// Backs up all durable and quorum streams, and deletes this cluster's expired backups. The `client` is one [`for_backups`].
///
/// # Errors
/// The streams cannot be listed, or the store fails. No manifest is written then, and the next run goes on with what was copied.
pub async fn back_up(
    cluster: &Cluster,
    client: &Client,
    store: &Store,
    options: BackupOptions,
) -> Result<BackedUp, Error> {
    run(&Brokers::new(cluster, client), store, options).await
}

/// Backs up what is available at once. If streams have failed and come back within the timeout, it makes another backup.
pub(crate) async fn run(
    source: &impl Source,
    store: &Store,
    options: BackupOptions,
) -> Result<BackedUp, Error> {
    let mut done = BackedUp::default();
    let mut failed = attempt(source, store, options, &mut done).await?;
    let began = Instant::now();
    let pauses = ExponentialBuilder::new()
        .with_min_delay(RETRY_PAUSE)
        .without_max_delay();
    let mut pauses = pauses.without_max_times().build();
    let mut pause = pauses.next().unwrap_or_default();
    // No later run can report a gap, so this one must not be stopped while it waits.
    while !done.has_gap && failed.values().any(Error::may_pass) && began.elapsed() + pause < source.timeout()
    {
        sleep(pause).await;
        let streams = match source.streams().await {
            Ok(streams) => streams,
            Err(error) if error.may_pass() => continue,
            Err(_) => break,
        };
        let mut served = streams.iter().filter(|stream| stream.waiting_shards.is_empty());
        if served.any(|stream| failed.get(&stream.name).is_some_and(Error::may_pass)) {
            match attempt(source, store, options, &mut done).await {
                Ok(still_failed) => failed = still_failed,
                // Only this run can report the lost volumes that the earlier attempts have found.
                Err(error) => {
                    done.failures.push(("a further attempt".to_owned(), error));
                    break;
                }
            }
            // Each attempt writes a manifest, so the pauses grow.
            pause = pauses.next().unwrap_or(pause);
        }
    }
    if !failed.is_empty() && done.streams > 0 {
        done.warn(
            "the positions of consumers are not updated; they stay as in the last backup in which no stream failed"
                .to_owned(),
        );
    }
    for (name, error) in failed {
        done.failures.push((format!("stream {name}"), error));
    }
    Ok(done)
}

/// Makes one backup. Returns the errors of the streams that have failed, by name.
async fn attempt(
    source: &impl Source,
    store: &Store,
    options: BackupOptions,
    done: &mut BackedUp,
) -> Result<BTreeMap<String, Error>, Error> {
    let identity = source.identity().await?;
    let mut previous = PreviousBackup::find(store, &identity).await?;
    for damaged in previous.damaged.drain(..) {
        done.failures.push(("the last backup".to_owned(), damaged));
    }
    for what in &previous.damaged_lists {
        done.warn(format!("{what}; this run writes it again if its jobs are unchanged, so check the earlier backups with `backup verify`"));
    }
    let last = previous.manifest.as_ref();
    let clock_offset = clock_offset(source).await?;
    let mut due = DueMaintenance::at(source.now() + clock_offset, last, options.keep);
    due.pruning |= !previous.is_finished;
    due.healing |= options.heals;
    let streams = Streams {
        source,
        store,
        previous: last,
        clock_offset,
        heals: due.healing,
        markers: source.markers().await?,
    };
    let outcome = streams.back_up().await?;
    check_deletions(source, &identity, last, &outcome).await?;
    let mut writer = writer::next(&identity, last, previous.others.clone(), outcome.time, due);
    // The last manifest has no writer's id if release 0.4.0 wrote it, so the id comes from an earlier one.
    writer.id = previous.writer.clone().unwrap_or(writer.id);
    let time = writer::manifest_time(outcome.time, last);
    let mut manifest = Manifest::new(identity.cluster_id, time, outcome.entries);
    done.writer.clone_from(&writer.id);
    for warning in warnings(&manifest, &writer, outcome.began, clock_offset) {
        done.warn(warning);
    }
    // A failure is reported by itself, and the next attempt may replace this backup.
    if outcome.failures.is_empty() {
        for entry in &manifest.streams {
            for warning in work::warnings(entry) {
                done.warn(format!("stream {}: {warning}", entry.name));
            }
        }
    }
    manifest.writer = Some(writer);
    if let Some(warning) = foreign_lines::check(store, &mut manifest, due.healing).await {
        done.warn(warning);
    }
    job_lists::write(store, &mut manifest, last, &previous.intact_lists).await?;
    let name = store.put_manifest(&manifest).await?;
    done.time = outcome.time;
    done.streams = outcome.complete;
    done.has_gap = !outcome.gaps.is_empty();
    for (name, gap) in outcome.gaps {
        done.failures.push((format!("stream {name}"), gap));
    }
    if due.pruning {
        let now = writer::pruning_time(outcome.time - clock_offset.max(SignedDuration::ZERO), last);
        let pruned = async {
            let ages = ManifestAges::at(&name, source.manifest_times(store).await?);
            prune::prune(store, &manifest, &ages, now, options.keep).await
        };
        if let Err(error) = pruned.await {
            // Without the marker, the next run prunes again.
            done.failures.push(("pruning".to_owned(), error));
            return Ok(outcome.failures);
        }
    }
    if let Err(error) = previous.mark(store, &name).await {
        done.failures
            .push(("marking the backup as the latest".to_owned(), error));
    }
    Ok(outcome.failures)
}

/// A manifest that lacks a stream records its deletion. So if one has vanished during the run, the cluster must still be the one
/// with this `identity`, and not a new one on empty volumes.
async fn check_deletions(
    source: &impl Source,
    identity: &Identity,
    last: Option<&Manifest>,
    outcome: &Outcome,
) -> Result<(), Error> {
    let mut vanished = identity.incarnations.clone();
    for entry in &outcome.entries {
        vanished.remove(&entry.incarnation);
    }
    if vanished.is_empty() {
        return Ok(());
    }
    let now = source.identity().await?;
    // An identity takes several requests. The first one may have the streams of the old cluster and the brokers of the new one.
    if !now.is_same_cluster(identity) || last.is_some_and(|last| !now.has_written(last)) {
        return Err(Error::Permanent(
            "another cluster has taken the place of the brokers during the run, and lacks their streams; check their volumes, or restore the streams"
                .to_owned(),
        ));
    }
    Ok(())
}

async fn clock_offset(source: &impl Source) -> Result<SignedDuration, Error> {
    let before = source.now();
    let time = source.broker_time().await?;
    Ok(time.map_or(SignedDuration::ZERO, |time| {
        writer::clock_offset(before..source.now(), time)
    }))
}

fn warnings(
    manifest: &Manifest,
    writer: &Writer,
    began: Timestamp,
    clock_offset: SignedDuration,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if writer.shared.is_some() {
        warnings.push(format!(
            "another cluster writes to this prefix too, so a restore may need --writer {}; give each cluster a prefix of its own",
            writer.id
        ));
    }
    if !clock_offset.is_zero() {
        let direction = if clock_offset.is_negative() {
            "ahead of"
        } else {
            "behind"
        };
        warnings.push(format!(
            "this machine's clock is about {:#} {direction} that of the brokers; the backup uses the brokers' time, but correct the \
             clocks",
            clock_offset.abs()
        ));
    }
    for entry in &manifest.streams {
        let mut losses = entry.shards.iter().filter_map(|shard| shard.loss);
        if losses.any(|loss| (began..=writer.clock).contains(&loss.time)) {
            warnings.push(format!(
                "stream {} has lost a volume, and may lack records that its backup keeps; restore it to get them back",
                entry.name
            ));
        }
    }
    warnings
}

impl BackedUp {
    fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }
}
