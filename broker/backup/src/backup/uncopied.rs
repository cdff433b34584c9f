//! Takes the streams that no run has copied out of a manifest's entries, and lists them apart.

use std::mem;

use crate::{
    Store,
    format::manifest::{Entry, Manifest, UncopiedStream},
    history,
};

/// A stream that continues the backups of its origin keeps its entry, because a restore joins it with those.
///
/// Finding the origin reads all manifests. So that is done only in the first run that has the stream.
pub(super) async fn list_apart(store: &Store, manifest: &mut Manifest, last: Option<&Manifest>) {
    let was_entry = |entry: &Entry| {
        let mut entries = last.iter().flat_map(|last| &last.streams);
        entries.any(|other| other.incarnation == entry.incarnation)
    };
    let was_apart = |entry: &Entry| {
        let mut streams = last.iter().flat_map(|last| &last.uncopied);
        streams.any(|other| other.incarnation == entry.incarnation)
    };
    let is_uncopied = |entry: &Entry| entry.has_failed_wholly() && !was_entry(entry);
    let mut entries = manifest.streams.iter();
    let history = if entries.any(|entry| is_uncopied(entry) && !was_apart(entry)) {
        // The manifests of others must not fail this cluster's backup. Without them, a restore still names the stream.
        history(store, None).await.ok()
    } else {
        None
    };
    for entry in mem::take(&mut manifest.streams) {
        let origin = history
            .as_ref()
            .and_then(|history| history.continued_by(&entry.incarnation));
        if is_uncopied(&entry) && origin.is_none() {
            manifest.uncopied.push(UncopiedStream {
                shards: entry.shards.len(),
                name: entry.name,
                incarnation: entry.incarnation,
                created_at: entry.created_at,
            });
        } else {
            manifest.streams.push(entry);
        }
    }
}
