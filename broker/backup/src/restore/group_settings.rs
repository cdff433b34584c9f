//! Gives a restored stream the settings of its groups. A copy under another name must not write into the original's dead-letter streams.

use felix_admin::{GroupSource, Restore};

use crate::{Cluster, Error, format::manifest::Entry};

/// Has to precede the end of the restore, so that no member finds a group without them.
pub(super) async fn put(
    cluster: &Cluster,
    entry: &Entry,
    is_copy: bool,
    restore: &Restore,
) -> Result<(), Error> {
    let mut settings = entry.group_settings.clone();
    if is_copy {
        settings.retain(|_, group| group.source != GroupSource::Member);
        for group in settings.values_mut() {
            (group.spec.dead_letters, group.spec.max_attempts) = (None, None);
        }
    }
    if settings.is_empty() {
        return Ok(());
    }
    let put = async || cluster.admin.restore_group_settings(restore, &settings).await;
    cluster.retry(put).await
}

/// Tells the user what [`put`] has left out.
pub(super) fn note(entry: &Entry, name: &str) -> Option<String> {
    let mut groups = entry.group_settings.values();
    let has_lost = name != entry.name && groups.any(|group| group.spec.dead_letters.is_some());
    has_lost.then(|| {
        "its groups have no dead-letter streams, because it has another name; give them new ones with `felix groups update`".to_owned()
    })
}
