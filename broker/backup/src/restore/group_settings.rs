//! Gives a restored stream the settings of its groups. They keep their dead-letter streams, also if the stream gets another name.

use felix_admin::Restore;

use crate::{Cluster, Error, format::manifest::Entry};

/// Has to precede the end of the restore, so that no member finds a group without them.
pub(super) async fn put(cluster: &Cluster, entry: &Entry, restore: &Restore) -> Result<(), Error> {
    if entry.group_settings.is_empty() {
        return Ok(());
    }
    let admin = &cluster.admin;
    let put = async || admin.restore_group_settings(restore, &entry.group_settings).await;
    cluster.retry(put).await
}
