//! Warns if a cluster writes its backups beside those of another one that it does not continue, as after a forgotten recovery.

use crate::{Backups, Store, format::manifest::Manifest, history};

/// A warning names this many streams, because it has to fit into a pod's termination message.
const MAX_NAMED: usize = 5;

/// Returns the warning for the run that is about to write `manifest`, and records there whether the next run has to check again.
///
/// The check reads all manifests. So after a clean result, it is repeated only when `is_due`, or when another writer has been active.
pub(super) async fn check(store: &Store, manifest: &mut Manifest, is_due: bool) -> Option<String> {
    let writer = manifest.writer.as_mut()?;
    if writer.others.is_empty() || !(is_due || writer.has_foreign_lines || writer.shared.is_some()) {
        return None;
    }
    writer.has_foreign_lines = true;
    // An active writer has a warning of its own, and its backups must not be forgotten.
    if writer.shared.is_some() {
        return None;
    }
    let id = writer.id.clone();
    // The manifests of others must not fail this cluster's backup.
    let Ok(mut history) = history(store, None).await else {
        return Some(
            "another cluster's backups in this prefix cannot be read; `backup list` says why".to_owned(),
        );
    };
    history.add(manifest.clone());
    let foreign = history.foreign_lines(&id);
    manifest.writer.as_mut()?.has_foreign_lines = !foreign.is_empty();
    warning(&foreign)
}

fn warning(foreign: &[&Backups]) -> Option<String> {
    let writer = &foreign.first()?.writer;
    let describe = |backups: &&Backups| format!("{} {:.8}", backups.name(), backups.incarnation());
    let mut named = Vec::from_iter(foreign.iter().take(MAX_NAMED).map(describe)).join(", ");
    if foreign.len() > MAX_NAMED {
        named += &format!(" and {} more", foreign.len() - MAX_NAMED);
    }
    Some(format!(
        "this prefix has backups of another cluster that this one does not continue ({named}), so the next recovery would take \
         them or ask for a writer. If this cluster should have their records, restore them with --writer {writer}. Otherwise give it \
         a prefix of its own, or delete them for good with `backup forget STREAM INCARNATION`"
    ))
}
