//! Compares a stream that the cluster has already with its backups. A restore leaves such a stream as it is.

use std::pin::pin;

use futures::TryStreamExt as _;
use jiff::Timestamp;
use serde_json::json;

use super::{changes, checks_no_tokens, dead_letters, jobs, retention, shard::is_after, source::ShardSource};
use crate::{
    Backups, Cluster, Error, History, Store,
    plan::{
        coverage::{Part, cover},
        existing::{Difference, RestoreEvidence},
        gaps::{Gaps, had_records},
        offsets::has_crash,
        point::Point,
        transactions,
    },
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

/// How the cluster's stream of this name differs from what a restore of these backups would give. The stream has to come from them.
///
/// # Errors
/// The cluster fails.
pub async fn difference(
    cluster: &Cluster,
    history: &History,
    backups: &Backups,
) -> Result<Option<Difference>, Error> {
    let admin = &cluster.admin;
    let name = backups.name();
    let Some(stream) = cluster.stream(name).await? else {
        let reason = "it has been deleted meanwhile".to_owned();
        return Ok(Some(Difference::Incomplete(reason)));
    };
    let shards = cluster.retry(async || admin.shards(name).await).await?.shards;
    // The list of groups needs every shard. A shard that is down is a difference by itself.
    let can_list_groups = !shards.iter().any(felix_admin::Shard::is_down);
    let groups = if can_list_groups && history.must_be_unchanged(backups, &stream) {
        cluster.retry(async || admin.groups(name).await).await?.groups
    } else {
        Vec::new()
    };
    Ok(history.difference(backups, &stream, &shards, &groups))
}

/// The notes on what an earlier restore has left out of the cluster's stream of this name, or has changed in it. They are worked out
/// again, because the output of a restore that was killed is lost. This reads the objects of each shard that has a gap, and with
/// `skip_damaged` those of all shards.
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
    let Ok(without_jobs) = history.point(backups) else {
        return Ok(Vec::new());
    };
    let mut point = match jobs::read_point(store, history, backups, skip_damaged).await {
        // The earlier restore would have failed, so the damage is newer.
        Err(Error::Damaged(_)) => without_jobs,
        read => read?,
    };
    if let Ok(created_at) = stream.created_at.parse()
        && let Some(expired) = dead_letters::expired(store, &point, &stream.spec, created_at).await?
    {
        expired.remove_records(&mut point);
    }
    let is_open = checks_no_tokens(cluster).await?;
    let raised = retention::raised_bytes(store, &point).await?;
    let spec = json!(stream.spec);
    point.notes.extend(changes(&point.entry, &spec, is_open, raised)?);
    let mut gap_count = point.losses.len() as u64;
    for number in 0..point.sections.len() {
        let gaps = find_gaps(store, &point, number, skip_damaged).await?;
        gap_count += gaps.count();
        point.notes.extend(gaps.notes(number, point.entry.time));
    }
    point
        .notes
        .extend(transactions::note_on_gaps(&point.entry, gap_count));
    Ok(point.notes)
}

/// The gaps that the upload of this shard meets.
async fn find_gaps(store: &Store, point: &Point, number: usize, skip_damaged: bool) -> Result<Gaps, Error> {
    let shard = &point.entry.shards[number];
    let source = ShardSource::list(store, &point.sections[number], number).await?;
    let mut gaps = Gaps::default();
    let is_gap = |(offsets, object): Part<'_>| {
        object.is_some_and(|object| object.is_gap)
            && (had_records(&offsets) || has_crash(&point.entry, &offsets))
    };
    let sections = source.sections.iter();
    let has_gap = sections
        .flat_map(|(section, objects)| cover(objects, section.offsets.clone()))
        .any(is_gap);
    if !has_gap && !skip_damaged {
        return Ok(gaps);
    }
    let mut parts = pin!(source.contents(shard.first));
    while let Some((offsets, content)) = parts.try_next().await? {
        match content {
            Content::Batches(batches) => {
                for batch in batches {
                    gaps.add_batch(batch.append_time());
                    if is_after(point.cut, shard, &batch) {
                        return Ok(gaps);
                    }
                }
            }
            Content::Gap => gaps.add_gap(&point.entry, offsets),
            Content::Damaged(_) if skip_damaged => gaps.add_damaged(offsets),
            // The earlier restore would have failed, so the damage is newer.
            Content::Damaged(_) => {}
        }
    }
    Ok(gaps)
}
