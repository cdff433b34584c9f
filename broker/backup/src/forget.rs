//! Deletes all backups of one stream, which pruning never does.

use crate::{Backups, Error, Store, format::manifest};

/// Takes a stream out of all manifests, and then deletes its objects.
///
/// # Errors
/// The store fails, or a manifest is damaged.
pub async fn forget(store: &Store, backups: &Backups) -> Result<(), Error> {
    let entry = backups.newest();
    let incarnation = &entry.incarnation;
    for name in store.manifests().await? {
        let Some(mut manifest) = store.manifest(&name).await? else {
            continue;
        };
        let before = manifest.streams.len();
        manifest.streams.retain(|other| other.incarnation != *incarnation);
        if manifest.streams.len() < before {
            store.put_manifest(&manifest).await?;
            store.delete(manifest::FOLDER, vec![name]).await?;
        }
    }
    for number in 0..entry.shards.len() {
        let folder = entry.folder_of(number, None);
        for id in store.full_copies(&folder).await? {
            store.clear(&entry.folder_of(number, Some(id))).await?;
        }
        store.clear(&folder).await?;
    }
    let folder = entry.job_folder();
    store.delete(&folder, store.job_lists(&folder).await?).await
}
