//! Restores one stream: it begins a restore, uploads each shard, sets the offsets of Kafka's groups, and finishes.

mod shard;

use std::time::Duration;

use felix_admin::{BeginRestore, KAFKA_GROUP_PREFIX, Mode, Restore, StreamClass};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::{
    Backups, Cluster, Error, Store, cluster::RETRY_PAUSE, format::manifest::Entry, plan::history::spec_of,
};
use shard::ShardUpload;

/// How many shards are uploaded at once.
const AT_ONCE: usize = 2;

/// How a restored stream differs from its backup.
#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// Its name.
    pub name: Option<String>,
    /// It has only the records that were appended up to this time. The [`History`](crate::History) must be one for this time.
    pub until: Option<Timestamp>,
    /// Its class.
    pub class: Option<StreamClass>,
    /// Its retention in seconds.
    pub retention_age: Option<u64>,
    /// Damaged and missing objects become gaps.
    pub skip_damaged: bool,
}

/// What [`restore`] has done.
#[derive(Debug)]
pub struct Restored {
    /// The name of the stream.
    pub name: String,
    /// It has all that was acknowledged before this time.
    pub time: Timestamp,
    /// The number of its records.
    pub records: u64,
    /// The number of gaps among them.
    pub gaps: u64,
    /// Its access rules were left out, because the cluster checks no tokens.
    pub lacks_rules: bool,
    /// Whether it was served before the timeout. A quorum shard waits for its copies on two other brokers.
    pub is_served: bool,
}

/// Restores a stream. If that fails, or `interrupted` completes first, the restore is cancelled, and the brokers remove its logs.
///
/// # Errors
/// See [`Error`]. The result is `Ok(None)` after an interruption.
pub async fn restore(
    (cluster, store): (&Cluster, &Store),
    backups: &Backups,
    options: &RestoreOptions,
    interrupted: impl Future<Output = ()>,
) -> Result<Option<Restored>, Error> {
    let (entry, admin) = (backups.to_restore()?, &cluster.admin);
    let time = options.until.map_or(entry.time, |until| until.min(entry.time));
    let mut spec = spec(
        &entry,
        options,
        Timestamp::now().duration_since(time).unsigned_abs(),
    )?;
    let is_open = cluster.retry(async || admin.broker().await).await?.authentication == Some(Mode::None);
    let lacks_rules = is_open
        && spec
            .as_object_mut()
            .and_then(|spec| spec.remove("access"))
            .is_some();
    let request = BeginRestore {
        spec,
        default_retention_bytes: entry.default_retention_bytes,
        ends: backups.extent().1.iter().map(|offsets| offsets.end).collect(),
    };
    let name = options.name.as_deref().unwrap_or(&entry.name);
    let restore = cluster
        .retry(async || admin.begin_restore(name, &request).await)
        .await?;
    let filled = tokio::select! {
        filled = fill((cluster, store), &entry, options, &restore) => filled.map(Some),
        () = interrupted => Ok(None),
    };
    let Ok(Some((records, gaps))) = filled else {
        // If this fails too, the next restore of the name takes over.
        admin.cancel_restore(name, Some(&restore.incarnation)).await.ok();
        return filled.map(|_| None);
    };
    let served = async {
        while !admin
            .shards(name)
            .await
            .is_ok_and(|list| list.shards.iter().all(|shard| shard.state == "open"))
        {
            sleep(RETRY_PAUSE).await;
        }
    };
    Ok(Some(Restored {
        is_served: timeout(cluster.timeout, served).await.is_ok(),
        name: restore.name,
        time,
        records,
        gaps,
        lacks_rules,
    }))
}

/// The spec of the restored stream, whose newest records have this `age`.
fn spec(entry: &Entry, options: &RestoreOptions, age: Duration) -> Result<Value, Error> {
    let retention = options.retention_age.unwrap_or(spec_of(entry)?.retention_age());
    if age.as_secs() >= retention && entry.bytes() > 0 && !entry.is_compacted() {
        let days = age.as_secs().div_ceil(86_400) + retention.div_ceil(86_400).max(1);
        return Err(Error::Permanent(format!(
            "the backup is older than the stream's retention, which would remove all its records at once; add --retention-age {days}d, and raise it in any FelixStream too"
        )));
    }
    let mut spec = entry.spec.clone();
    if let Some(class) = &options.class {
        spec["class"] = json!(class);
    }
    if let Some(seconds) = options.retention_age {
        spec["retention"]["ageSeconds"] = seconds.into();
    }
    Ok(spec)
}

/// Returns the numbers of records and gaps.
async fn fill(
    (cluster, store): (&Cluster, &Store),
    entry: &Entry,
    options: &RestoreOptions,
    restore: &Restore,
) -> Result<(u64, u64), Error> {
    let upload = async |number| {
        let upload = ShardUpload {
            cluster,
            store,
            entry,
            number,
            options,
        };
        upload.run(restore).await
    };
    let uploads = stream::iter(0..entry.shards.len()).map(upload).buffered(AT_ONCE);
    let uploaded: Vec<_> = uploads.try_collect().await?;
    for (name, group) in &entry.groups {
        if let Some(id) = name.strip_prefix(KAFKA_GROUP_PREFIX) {
            let offsets = group.positions.iter().zip(&uploaded);
            let offsets = Vec::from_iter(offsets.map(|(position, shard)| shard.end.min(*position)));
            cluster
                .retry(async || cluster.admin.restore_kafka_group(restore, id, &offsets).await)
                .await?;
        }
    }
    cluster
        .retry(async || cluster.admin.finish_restore(restore).await)
        .await?;
    let sum = |(records, gaps), shard: &shard::Uploaded| (records + shard.records, gaps + shard.gaps);
    Ok(uploaded.iter().fold((0, 0), sum))
}
