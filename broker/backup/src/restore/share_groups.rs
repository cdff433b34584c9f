//! Gives share groups their settings in a restore. Without those, a group would give up the records that it made dead letters of before.

use felix_admin::Restore;

use crate::{
    Cluster, Error,
    format::manifest::{Entry, ShareGroup},
};

/// The share groups of a backup, with their names.
pub(super) fn of(entry: &Entry) -> impl Iterator<Item = (&String, &ShareGroup)> {
    let groups = entry.groups.iter();
    groups.filter_map(|(name, group)| Some((name, group.share.as_ref()?)))
}

/// Has to precede the uploads.
pub(super) async fn announce(cluster: &Cluster, entry: &Entry, restore: &Restore) -> Result<(), Error> {
    let admin = &cluster.admin;
    for (name, share) in of(entry) {
        let put = async || admin.restore_share_group(restore, name, &share.settings).await;
        cluster.retry(put).await?;
    }
    Ok(())
}

/// A note if groups of the restored stream with this name keep settings that the cluster had for them.
pub(super) async fn note(cluster: &Cluster, entry: &Entry, name: &str) -> Option<String> {
    of(entry).next()?;
    // The stream is restored by now, so a failed listing must not fail the restore.
    let restored = cluster.admin.groups(name).await.ok()?.groups;
    let differs = |(name, share): &(&String, &ShareGroup)| {
        let mut groups = restored.iter();
        groups.any(|group| group.name == **name && group.share_settings != share.settings)
    };
    let names = Vec::from_iter(of(entry).filter(differs).map(|(name, _)| name.as_str()));
    (!names.is_empty()).then(|| {
        format!(
            "these share groups keep the settings that the cluster has for them, and not those of the backup: {}",
            names.join(", ")
        )
    })
}
