//! Compares a stream that the cluster has already with its backups. A restore leaves such a stream as it is.

use std::pin::pin;

use futures::TryStreamExt as _;
use jiff::Timestamp;
use serde_json::json;

use super::{
    changes, checks_no_tokens, damage_notes, retention, shard::is_after, source::ShardSource, topic_note,
};
use crate::{
    Backups, Cluster, Error, History, Store,
    plan::{existing::RestoreEvidence, point::Point},
    read::{Content, contents},
};

/// Whether the cluster's stream of this name was restored from these backups, although its incarnation does not say so. That is the
/// case if a broker of 0.4.0 has restored it. Its oldest record then has the offset and the time that it has in the backup.
///
/// # Errors
/// The cluster or the store fails.
pub async fn is_restored(
    cluster: &Cluster,
    store: &Store,
    history: &History,
    backups: &Backups,
) -> Result<bool, Error> {
    let admin = &cluster.admin;
    let name = backups.name();
    let Some(stream) = cluster.stream(name).await? else {
        return Ok(false);
    };
    if !history.may_hide_its_origin(&stream) {
        return Ok(false);
    }
    let entry = history.point(backups)?.entry;
    if entry.bytes() == 0 {
        return Ok(RestoreEvidence::of(&stream) == RestoreEvidence::Loss);
    }
    let shards = cluster.retry(async || admin.shards(name).await).await?.shards;
    for (shard, backed_up) in shards.iter().zip(&entry.shards) {
        let Some(Ok(oldest)) = shard.oldest_record.as_deref().map(str::parse::<Timestamp>) else {
            continue;
        };
        let folder = entry.folder(shard.shard);
        let objects = store.objects(&folder).await?;

        let offsets = shard.first_offset..backed_up.end;
        let mut parts = pin!(contents(
            store,
            &folder,
            backups.incarnation(),
            shard.shard,
            &objects,
            offsets
        ));
        while let Some((_, content)) = parts.try_next().await? {
            if let Content::Batches(batches) = content
                && let Some(first) = batches.first()
            {
                return Ok(i128::from(first.append_time().0) == oldest.as_nanosecond());
            }
        }
    }
    Ok(false)
}

/// Says why the cluster's stream of this name may lack records of these backups. The stream has to come from them.
///
/// # Errors
/// The cluster fails.
pub async fn lacking(
    cluster: &Cluster,
    history: &History,
    backups: &Backups,
) -> Result<Option<String>, Error> {
    let admin = &cluster.admin;
    let name = backups.name();
    let Some(stream) = cluster.stream(name).await? else {
        return Ok(Some("it has been deleted meanwhile".to_owned()));
    };
    let shards = cluster.retry(async || admin.shards(name).await).await?.shards;
    Ok(history.lacking(backups, &stream, &shards))
}

/// The notes on what an earlier restore has left out of the cluster's stream of this name, or has changed in it. They are worked out
/// again, because the output of a restore that was killed is lost. With `skip_damaged`, this reads all objects of the backup.
///
/// # Errors
/// The cluster or the store fails.
pub async fn earlier_notes(
    cluster: &Cluster,
    store: &Store,
    history: &History,
    backups: &Backups,
    skip_damaged: bool,
) -> Result<Vec<String>, Error> {
    let Some(stream) = cluster.stream(backups.name()).await? else {
        return Ok(Vec::new());
    };
    if stream.incarnation == backups.incarnation() {
        return Ok(Vec::new());
    }
    // A restore with these flags would fail, so the stream comes from a restore with other flags.
    let Ok(mut point) = history.point(backups) else {
        return Ok(Vec::new());
    };
    let is_open = checks_no_tokens(cluster).await?;
    let raised = retention::raised_bytes(store, &point).await?;
    let spec = json!(stream.spec);
    point.notes.extend(changes(&point.entry, &spec, is_open, raised)?);
    if let Some(settings) = &point.entry.topic_settings {
        point.notes.extend(topic_note(settings, &stream));
    }
    if skip_damaged {
        let mut damaged = Vec::new();
        for number in 0..point.sections.len() {
            damaged.push(count_damaged(store, &point, number).await?);
        }
        point.notes.extend(damage_notes(damaged));
    }
    Ok(point.notes)
}

/// The damaged objects that the upload of this shard meets.
async fn count_damaged(store: &Store, point: &Point, number: usize) -> Result<u64, Error> {
    let shard = &point.entry.shards[number];
    let source = ShardSource::list(store, &point.sections[number], number).await?;
    let is_late = |batch: &_| is_after(point.cut, shard, batch);
    let mut parts = pin!(source.contents(shard.first));
    let mut count = 0;
    while let Some((_, content)) = parts.try_next().await? {
        match &content {
            Content::Batches(batches) if batches.iter().any(is_late) => break,
            Content::Damaged(_) => count += 1,
            Content::Batches(_) | Content::Gap => {}
        }
    }
    Ok(count)
}
