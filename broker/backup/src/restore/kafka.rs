//! Gives Kafka's groups their commits in a restored stream.

use felix_admin::Restore;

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
