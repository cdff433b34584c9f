//! One run of a backup: it copies what is new of each stream, writes the manifest, and prunes.

mod compacted;
mod prune;
mod shard;

use std::time::Duration;

use felix_admin::{GroupKind, Stream, StreamList, paths};
use felix_client::{Client, Start};
use felix_wire::StreamName;
use futures::{StreamExt as _, future::try_join_all, stream};
use jiff::Timestamp;
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::{
    Cluster, Error, Store,
    format::manifest::{Entry, Group, Manifest, Shard},
    plan::listing,
};
use shard::ShardCopy;

/// How many shards are copied at once, and how many streams are looked at. Each copy holds two objects in memory.
const AT_ONCE: usize = 4;

/// What a run has done.
#[derive(Debug)]
pub struct BackedUp {
    /// The backup has all that was acknowledged before this time.
    pub time: Timestamp,
    /// The number of streams that were backed up.
    pub streams: usize,
    /// What has failed, each with the name of its stream, or of its step. The run has done all the rest.
    pub failures: Vec<(String, Error)>,
}

struct Run<'a> {
    cluster: &'a Cluster,
    client: &'a Client,
    store: &'a Store,
    time: Timestamp,
    copies: Semaphore,
    heals: bool,
}

/// Backs up all durable and quorum streams, and deletes the backups that are older than `keep`. If it `heals`, it copies again
/// what is missing from earlier backups, as the first run of each day does anyway.
///
/// # Errors
/// The streams cannot be listed, or the store fails. No manifest is written then, and the next run goes on with what was copied.
pub async fn back_up(
    cluster: &Cluster,
    client: &Client,
    store: &Store,
    keep: Duration,
    heals: bool,
) -> Result<BackedUp, Error> {
    let (names, mut failures) = (store.manifests().await?, Vec::new());
    let previous = newest_manifest(store, &names, &mut failures).await?;
    let run = Run {
        cluster,
        client,
        store,
        time: Timestamp::now(),
        copies: Semaphore::new(AT_ONCE),
        heals,
    };
    let cluster_id = cluster
        .retry(async || cluster.admin.broker().await)
        .await?
        .cluster_id;
    let listed: StreamList<Value> = cluster
        .retry(async || cluster.admin.get(paths::STREAMS).await)
        .await?;
    // The stream of Kafka's groups has a name that no client may use. Its offsets are backed up as positions.
    let has_logs =
        |stream: &&Stream<Value>| stream.storage.is_some() && StreamName::new(&stream.name).is_ok();
    let copy = async |stream: &Stream<Value>| {
        let previous = previous
            .as_ref()
            .and_then(|manifest| manifest.entry(&stream.incarnation));
        match run.stream(stream, previous).await {
            Ok((entry, warning)) => (stream.name.clone(), Some(entry), warning),
            Err(_) if run.is_deleted(stream).await => (stream.name.clone(), None, None),
            Err(error) => (stream.name.clone(), previous.cloned(), Some(error)),
        }
    };
    let mut outcomes = stream::iter(listed.streams.iter().filter(has_logs))
        .map(copy)
        .buffer_unordered(AT_ONCE);
    let mut entries = Vec::new();
    while let Some((name, entry, failure)) = outcomes.next().await {
        entries.extend(entry);
        failures.extend(failure.map(|error| (format!("stream {name}"), error)));
    }
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    let streams = entries.iter().filter(|entry| entry.time == run.time).count();
    let manifest = Manifest::new(cluster_id, run.time, entries);
    store.put_manifest(&manifest).await?;
    if let Err(error) = prune::prune(store, &names, &manifest, keep).await {
        failures.push(("pruning".to_owned(), error));
    }
    Ok(BackedUp {
        time: run.time,
        streams,
        failures,
    })
}

/// A damaged manifest must not end all backups, so the one before it is taken.
async fn newest_manifest(
    store: &Store,
    names: &[String],
    failures: &mut Vec<(String, Error)>,
) -> Result<Option<Manifest>, Error> {
    for name in names.iter().rev() {
        match store.manifest(name).await {
            Ok(None) => {}
            Err(damaged @ Error::Damaged(_)) => failures.push(("the last backup".to_owned(), damaged)),
            found => return found,
        }
    }
    Ok(None)
}

impl Run<'_> {
    /// The error beside the entry says that retention has outrun the backup.
    async fn stream(
        &self,
        stream: &Stream<Value>,
        previous: Option<&Entry>,
    ) -> Result<(Entry, Option<Error>), Error> {
        let mut entry = self.describe(stream, previous).await?;
        let heals = self.heals || previous.is_some_and(|previous| listing::is_due(previous.time, self.time));
        let copy = async |number: usize| {
            let _turn = self.copies.acquire().await;
            let previous = previous.and_then(|previous| previous.shards.get(number));
            let copy = ShardCopy {
                client: self.client,
                store: self.store,
                entry: &entry,
                number,
                timeout: self.cluster.timeout,
                heals,
            };
            if entry.is_compacted() {
                return copy.run_compacted(previous).await;
            }
            copy.run(previous).await
        };
        let copied = try_join_all((0..entry.shards.len()).map(copy)).await?;
        let outrun = copied.iter().enumerate().find_map(|(number, copied)| {
            let missed = copied.missed.as_ref()?;
            Some(Error::Permanent(format!(
                "retention has removed the offsets from {} to {} of shard {number} before they were copied, so the backup has a gap; back up more often, or raise the retention",
                missed.start, missed.end
            )))
        });
        entry.shards = copied.into_iter().map(|copied| copied.shard).collect();
        Ok((entry, outrun))
    }

    /// The positions are read before the ends, so that none lies beyond them.
    async fn describe(&self, stream: &Stream<Value>, previous: Option<&Entry>) -> Result<Entry, Error> {
        let (cluster, name) = (self.cluster, &stream.name);
        let subscriptions = cluster
            .retry(async || cluster.admin.subscriptions(name).await)
            .await?;
        let groups = cluster.retry(async || cluster.admin.groups(name).await).await?;
        let kept = cluster
            .retry(async || cluster.admin.shards(name).await)
            .await?
            .shards;
        let position = self
            .client
            .subscribe(name)
            .start(Start::Latest)
            .open()
            .await?
            .position();
        if !position.to_string().starts_with(&stream.incarnation) {
            return Err(Error::Permanent(
                "the clients' port has another stream of this name than the admin API; give the addresses of one cluster".to_owned(),
            ));
        }
        let shard = |(number, end): (usize, u64)| {
            let before = previous.and_then(|previous| previous.shards.get(number));
            let kept = kept.get(number).filter(|_| stream.spec["compaction"].is_null());
            let first = kept.map_or(0, |shard| shard.first_offset);
            Shard {
                // Replicas remove their segments independently.
                first: first.max(before.map_or(0, |before| before.first)).min(end),
                end,
                ..Shard::default()
            }
        };
        let shards = Vec::from_iter(position.offsets().enumerate().map(shard));
        let subscriptions = subscriptions.subscriptions.into_iter().map(|named| {
            let known = named
                .shards
                .iter()
                .map(|part| (part.shard, part.committed_offset));
            (named.name, positions(&shards, known))
        });
        let stored = groups
            .groups
            .into_iter()
            .filter(|group| group.kind != GroupKind::Responders);
        let groups = stored.map(|group| {
            let positions = positions(
                &shards,
                group.shards.iter().map(|part| (part.shard, part.position)),
            );
            let kind = group.kind;
            (group.name, Group { kind, positions })
        });
        Ok(Entry {
            name: name.clone(),
            incarnation: stream.incarnation.clone(),
            created_at: stream.created_at.parse().unwrap_or_default(),
            time: self.time,
            spec: stream.spec.clone(),
            default_retention_bytes: stream.default_retention_bytes,
            subscriptions: subscriptions.collect(),
            groups: groups.collect(),
            shards,
            deleted: false,
        })
    }

    async fn is_deleted(&self, stream: &Stream<Value>) -> bool {
        let found = self.cluster.admin.stream(&stream.name).await;
        found.is_ok_and(|found| found.is_none_or(|found| found.stream.incarnation != stream.incarnation))
    }
}

/// A position for each shard. Where a consumer has none, it repeats all records rather than skip one.
fn positions(shards: &[Shard], known: impl Iterator<Item = (usize, u64)>) -> Vec<u64> {
    let mut positions = Vec::from_iter(shards.iter().map(|shard| shard.first));
    for (number, offset) in known.filter(|(number, _)| *number < shards.len()) {
        positions[number] = offset;
    }
    positions
}
