//! Deletes expired backups: first their manifests, and then the objects that no manifest needs.

use std::time::Duration;

use crate::{
    Error, Store,
    format::manifest::{self, Manifest},
    plan::pruning::Pruning,
};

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
    for entry in pruning.floors() {
        for (number, shard) in entry.shards.iter().enumerate() {
            let folder = entry.folder(number);
            let objects = store.objects(&folder).await?.into_iter();
            let unneeded = objects.filter(|object| object.offsets.end <= shard.first);
            store
                .delete(&folder, unneeded.map(|object| object.name()).collect())
                .await?;
        }
    }
    Ok(())
}
