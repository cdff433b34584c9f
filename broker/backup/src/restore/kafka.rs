//! Gives Kafka's groups their commits in a restored stream.

use felix_admin::{KAFKA_GROUP_PREFIX, Restore};

use super::{RestoreOptions, shard::Uploaded};
use crate::{Cluster, Error, format::manifest::Entry, plan::commits};

/// Takes the commits out of a copy under another name, unless the user wants them, and returns a note on that. A group's members need
/// the right to subscribe to each topic in which it has commits, so those in a copy could lock them out.
pub(super) fn leave_out_of_copy(entry: &mut Entry, options: &RestoreOptions) -> Option<String> {
    let is_copy = options.name.as_ref().is_some_and(|name| *name != entry.name);
    if !is_copy || options.kafka_offsets {
        return None;
    }
    let ids = commits::remove(entry);
    (!ids.is_empty()).then(|| {
        format!(
            "a copy gets the offsets of these Kafka groups only with --kafka-offsets: {}",
            ids.join(", ")
        )
    })
}

pub(super) async fn commit(
    cluster: &Cluster,
    entry: &Entry,
    restore: &Restore,
    uploaded: &[Uploaded],
) -> Result<(), Error> {
    for (id, commits) in commits::of_entry(entry) {
        let offsets = commits.into_iter().zip(uploaded);
        let offsets = Vec::from_iter(offsets.map(|(commit, shard)| Some(shard.end.min(commit?))));
        cluster
            .retry(async || cluster.admin.restore_kafka_commits(restore, id, &offsets).await)
            .await?;
    }
    Ok(())
}

/// A note if an older broker may let running consumers commit over the offsets of the restored stream with this name.
pub(super) async fn note_on_members(cluster: &Cluster, entry: &Entry, name: &str) -> Option<String> {
    let mut ids = Vec::from_iter(commits::of_entry(entry).into_iter().map(|(id, _)| id));
    if ids.is_empty() || !cluster.may_have_brokers_before_0_6(name).await {
        return None;
    }
    // The stream is restored by now, so a failed listing must not fail the restore. The note then names all groups.
    if let Ok(list) = cluster.admin.groups(name).await {
        let running = list.groups.iter().filter(|group| !group.members.is_empty());
        let running = Vec::from_iter(running.filter_map(|group| group.name.strip_prefix(KAFKA_GROUP_PREFIX)));
        ids.retain(|id| running.contains(id));
    }
    (!ids.is_empty()).then(|| {
        format!(
            "if any broker is older than 0.6.0, running consumers of these Kafka groups may skip restored records: {}; stop them or upgrade to 0.6.0, and then delete the stream and restore it again",
            ids.join(", ")
        )
    })
}
