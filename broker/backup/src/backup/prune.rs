//! Deletes the expired backups of one writer: first their manifests, and then the objects that no manifest needs.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use jiff::Timestamp;

use crate::{
    Error, Store,
    format::{
        manifest::{self, Entry, FullCopy, Manifest, writer_of},
        origin,
    },
    history,
    plan::{offsets, pruning::Pruning, writer::ManifestAges},
};

/// A full copy that is this old and in no manifest was left by a run that was killed.
const LONGEST_COPY: Duration = Duration::from_hours(24);
/// A cluster counts as lost if another one has restored its streams, and it has written no backup for this long. Until then, the
/// restore may have been a drill.
const SILENCE_OF_LOST: Duration = Duration::from_hours(7 * 24);
/// How many shards are pruned at once.
const SHARDS_AT_ONCE: usize = 8;

/// Prunes the backups of the writer of `newest`, and those of a lost cluster whose streams that writer has restored.
pub(super) async fn prune(
    store: &Store,
    newest: &Manifest,
    ages: &ManifestAges,
    now: Timestamp,
    keep: Duration,
) -> Result<(), Error> {
    let Ok(oldest_kept) = now.checked_sub(keep) else {
        return Ok(());
    };
    let names = ages.names();
    let own = newest.writer.as_ref().map_or("", |writer| &writer.id);
    let earlier = candidates(&names, own, newest.time);
    let count = count_expired(store, &earlier, own, oldest_kept..now).await?;
    // A manifest that pruning has rewritten looks new to the store. So all manifests expire up to the last one that the store calls
    // old.
    let last_old = earlier[..count]
        .iter()
        .rposition(|name| ages.is_older(name, keep));
    let (expired, kept) = earlier.split_at(last_old.map_or(0, |index| index + 1));
    if !expired.is_empty()
        && let Some(next) = oldest_of_writer(store, kept, newest).await?
    {
        prune_before(store, next, expired, oldest_kept).await?;
    }
    let mut last_names = BTreeMap::from_iter(names.iter().map(|name| (writer_of(name), name)));
    last_names.remove(own);
    let silence = keep.max(SILENCE_OF_LOST);
    let silent_since = now.checked_sub(silence).ok();
    for (writer, name) in last_names {
        if manifest::time_of(name) < silent_since
            && ages.is_older(name, silence)
            && let Some(last) = store.manifest(name).await?
            && goes_on_with(newest, &last)
        {
            let expired = candidates(&names, writer, last.time);
            prune_before(store, last, &expired, oldest_kept).await?;
        }
    }
    Ok(())
}

/// The names of the manifests before `time` that may belong to this writer. Names from release 0.4.0 have no writer, so they are
/// included.
fn candidates<'a>(names: &'a [String], writer: &str, time: Timestamp) -> Vec<&'a str> {
    let before = Timestamp::from_millisecond(time.as_millisecond()).ok();
    let names = names.iter().map(String::as_str);
    Vec::from_iter(
        names.filter(|name| [writer, ""].contains(&writer_of(name)) && manifest::time_of(name) < before),
    )
}

fn goes_on_with(newest: &Manifest, last: &Manifest) -> bool {
    let mut restored = newest.streams.iter();
    restored.any(|own| {
        last.streams
            .iter()
            .any(|entry| origin::continues(&own.incarnation, entry))
    })
}

/// How many of `names` are older than the times that are `kept`. After a run whose clock was ahead, the times in the names stay in
/// the future. The true time is then read from the manifest.
async fn count_expired(
    store: &Store,
    names: &[&str],
    own: &str,
    kept: Range<Timestamp>,
) -> Result<usize, Error> {
    let mut count = 0;
    for (index, name) in names.iter().enumerate() {
        let mut time = manifest::time_of(name).unwrap_or_default();
        if time > kept.end && writer_of(name) == own {
            time = store
                .manifest(name)
                .await?
                .map_or(kept.end, |manifest| manifest.clock());
        }
        if time < kept.start {
            count = index + 1;
        } else if time <= kept.end {
            break;
        }
    }
    Ok(count)
}

/// The first manifest among `names` that the writer of `newest` has written, or else `newest` itself. `None` if another run is
/// pruning.
async fn oldest_of_writer(
    store: &Store,
    names: &[&str],
    newest: &Manifest,
) -> Result<Option<Manifest>, Error> {
    let unnamed = names.iter().take_while(|name| writer_of(name).is_empty()).count();
    let named = match names.get(unnamed) {
        Some(name) => store.manifest(name).await?,
        None => Some(newest.clone()),
    };
    let Some(named) = named else {
        return Ok(None);
    };
    for name in &names[..unnamed] {
        match store.manifest(name).await? {
            Some(manifest) if !manifest.shares_a_stream(&named) => {}
            found => return Ok(found),
        }
    }
    Ok(Some(named))
}

/// Prunes the `expired` manifests that have the same writer as `next`, which is the oldest manifest that has not expired.
async fn prune_before(
    store: &Store,
    next: Manifest,
    expired: &[&str],
    oldest_kept: Timestamp,
) -> Result<(), Error> {
    let is_of_0_4_0 = next.writer.is_none();
    let next_time = next.time;
    let mut pruning = Pruning::before(next);
    for name in expired.iter().rev() {
        // If a manifest is gone, another run is pruning, and may have put what it keeps under another name.
        let Some(mut manifest) = store.manifest(name).await? else {
            return Ok(());
        };
        let entries = manifest.streams.len();
        if manifest.writer.is_none() && entries > 0 && !pruning.knows(&manifest) {
            continue;
        }
        pruning.prune(&mut manifest);
        if manifest.streams.len() == entries && entries > 0 {
            continue;
        }
        if !manifest.streams.is_empty() {
            store.put_manifest(&manifest).await?;
        }
        store.delete(manifest::FOLDER, vec![(*name).to_owned()]).await?;
    }
    let mut shards = Vec::new();
    for (oldest, floor) in pruning.floors() {
        let oldest = oldest.with_growths(&floor.growths);
        for (number, (former, shard)) in oldest.shards.iter().zip(&floor.shards).enumerate() {
            // Release 0.4.0 moved `first` past the records of a lost volume. A later manifest may list them again, so they must stay.
            let may_hide_loss = is_of_0_4_0 && offsets::has_jumped(0, shard.first);
            if former.first < shard.first && !may_hide_loss {
                shards.push((floor.folder(number), shard.first));
            }
        }
    }
    let deletions = stream::iter(shards).map(|(folder, first)| prune_objects(store, folder, first));
    deletions
        .buffer_unordered(SHARDS_AT_ONCE)
        .try_collect::<()>()
        .await?;
    prune_job_lists(store, &pruning, next_time).await?;
    let abandoned = oldest_kept.checked_sub(LONGEST_COPY).map_or(0, FullCopy::id_at);
    let floors = pruning.floors().map(|(_, floor)| floor);
    prune_full_copies(store, floors.filter(|entry| entry.is_compacted()), abandoned).await
}

async fn prune_objects(store: &Store, folder: String, first: u64) -> Result<(), Error> {
    let objects = store.objects(&folder).await?.into_iter();
    let unneeded = objects.filter(|object| object.offsets.end <= first);
    store
        .delete(&folder, unneeded.map(|object| object.name()).collect())
        .await
}

/// Deletes the job lists from before `next_time` that no manifest has. A later one may belong to a run that has no manifest yet.
async fn prune_job_lists(store: &Store, pruning: &Pruning, next_time: Timestamp) -> Result<(), Error> {
    let listings = stream::iter(pruning.floors()).map(|(_, floor)| async move {
        let mut names = store.job_lists(&floor.job_folder()).await?;
        let kept = floor.job_list.as_ref().map(|list| &list.name);
        names.retain(|name| Some(name) != kept && manifest::time_of(name) < Some(next_time));
        Ok::<_, Error>((floor, names))
    });
    let mut candidates: Vec<_> = listings.buffer_unordered(SHARDS_AT_ONCE).try_collect().await?;
    candidates.retain(|(_, names)| !names.is_empty());
    if candidates.is_empty() {
        return Ok(());
    }
    // If two runs have overlapped, the later one may have kept the older list. So all manifests are checked.
    let history = history(store, None).await?;
    for (floor, mut names) in candidates {
        names.retain(|name| !history.has_job_list(&floor.incarnation, name));
        store.delete(&floor.job_folder(), names).await?;
    }
    Ok(())
}

/// Deletes the full copies that no manifest has, if they are older than that of the floor, or if their id is below `abandoned`.
async fn prune_full_copies(
    store: &Store,
    floors: impl Iterator<Item = &Entry>,
    abandoned: u64,
) -> Result<(), Error> {
    let mut candidates = Vec::new();
    for entry in floors {
        for (number, shard) in entry.shards.iter().enumerate() {
            let oldest = shard.full_copy.map_or(0, |copy| copy.id);
            let ids = store.full_copies(&entry.folder_of(number, None)).await?;
            let old = ids
                .into_iter()
                .filter(|id| *id != oldest && *id < oldest.max(abandoned));
            candidates.extend(old.map(|id| (entry, number, id)));
        }
    }
    if candidates.is_empty() {
        return Ok(());
    }
    // If two runs have overlapped, the later one may have extended the older copy. So all manifests are checked.
    let history = history(store, None).await?;
    for (entry, number, id) in candidates {
        if !history.has_full_copy(&entry.incarnation, number, id) {
            store.clear(&entry.folder_of(number, Some(id))).await?;
        }
    }
    Ok(())
}
