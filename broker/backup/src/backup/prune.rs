//! Deletes expired backups: first their manifests, and then the objects that no manifest needs.

use std::time::Duration;

use crate::{
    Error, Store,
    format::manifest::{self, Entry, FullCopy, Manifest},
    history,
    plan::pruning::Pruning,
};

/// A full copy that no manifest has after this time is that of a run that was killed.
const LONGEST_COPY: Duration = Duration::from_hours(24);

/// `names` are those of the manifests before `newest`.
pub(super) async fn prune(
    store: &Store,
    names: &[String],
    newest: &Manifest,
    keep: Duration,
) -> Result<(), Error> {
    let oldest_kept = newest.time.checked_sub(keep).ok();
    let (expired, kept) = names.split_at(names.partition_point(|name| manifest::time_of(name) < oldest_kept));
    let next = match kept.first() {
        _ if expired.is_empty() => None,
        Some(name) => store.manifest(name).await?,
        None => Some(newest.clone()),
    };
    // If a manifest is gone, another run is pruning, and may have put what it keeps under another name.
    let Some(mut pruning) = next.map(Pruning::before) else {
        return Ok(());
    };
    for name in expired.iter().rev() {
        let Some(mut manifest) = store.manifest(name).await? else {
            return Ok(());
        };
        let entries = manifest.streams.len();
        pruning.prune(&mut manifest);
        if manifest.streams.len() == entries && entries > 0 {
            continue;
        }
        if !manifest.streams.is_empty() {
            store.put_manifest(&manifest).await?;
        }
        store.delete(manifest::FOLDER, vec![name.clone()]).await?;
    }
    for entry in pruning.floors().filter(|entry| !entry.is_compacted()) {
        for (number, shard) in entry.shards.iter().enumerate() {
            let folder = entry.folder(number);
            let objects = store.objects(&folder).await?.into_iter();
            let unneeded = objects.filter(|object| object.offsets.end <= shard.first);
            store
                .delete(&folder, unneeded.map(|object| object.name()).collect())
                .await?;
        }
    }
    let abandoned = oldest_kept.and_then(|time| time.checked_sub(LONGEST_COPY).ok());
    let floors = pruning.floors().filter(|entry| entry.is_compacted());
    prune_full_copies(store, floors, abandoned.map_or(0, FullCopy::id_at)).await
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
    // Of two runs at the same time, the later one may have gone on with the older copy.
    let history = history(store, None).await?;
    for (entry, number, id) in candidates {
        if !history.has_full_copy(&entry.incarnation, number, id) {
            store.clear(&entry.folder_of(number, Some(id))).await?;
        }
    }
    Ok(())
}
