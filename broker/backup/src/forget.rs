//! Deletes all backups of one stream, which pruning never does.

use crate::{
    Backups, Error, Store, StreamWithoutBackup,
    format::manifest::{self, Entry},
};

/// Takes a stream out of all manifests, and then deletes its objects.
///
/// # Errors
/// The store fails, or a manifest is damaged.
pub async fn forget(store: &Store, backups: &Backups) -> Result<(), Error> {
    let entry = backups.newest();
    remove(store, entry, entry.shards.len()).await
}

/// The same for a stream that has no backup, but perhaps objects of unfinished copies.
///
/// # Errors
/// The store fails, or a manifest is damaged.
pub async fn forget_uncopied(
    store: &Store,
    StreamWithoutBackup { stream, .. }: &StreamWithoutBackup,
) -> Result<(), Error> {
    let entry = Entry {
        name: stream.name.clone(),
        incarnation: stream.incarnation.clone(),
        ..Entry::default()
    };
    remove(store, &entry, stream.shards).await
}

async fn remove(store: &Store, entry: &Entry, shards: usize) -> Result<(), Error> {
    let incarnation = &entry.incarnation;
    for name in store.manifests().await? {
        let Some(mut manifest) = store.manifest(&name).await? else {
            continue;
        };
        let before = manifest.streams.len() + manifest.uncopied.len();
        manifest.streams.retain(|other| other.incarnation != *incarnation);
        manifest
            .uncopied
            .retain(|other| other.incarnation != *incarnation);
        if manifest.streams.len() + manifest.uncopied.len() < before {
            store.put_manifest(&manifest).await?;
            store.delete(manifest::FOLDER, vec![name]).await?;
        }
    }
    for number in 0..shards {
        let folder = entry.folder_of(number, None);
        for id in store.full_copies(&folder).await? {
            store.clear(&entry.folder_of(number, Some(id))).await?;
        }
        store.clear(&folder).await?;
    }
    let folder = entry.job_folder();
    store.delete(&folder, store.job_lists(&folder).await?).await
}
