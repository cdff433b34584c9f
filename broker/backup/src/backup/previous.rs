//! Finds the last manifest of this cluster, and those of the other writers, without listing all manifests.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use crate::{
    Error, Store,
    format::{
        jobs::ListPath,
        manifest::{self, LATEST_FOLDER, Manifest},
    },
    history, job_lists,
    plan::writer::Identity,
};

/// What the store has when a run begins.
#[derive(Default)]
pub(super) struct PreviousBackup {
    /// The last manifest of this cluster.
    pub(super) manifest: Option<Manifest>,
    /// The id of this cluster in its last manifest that has one.
    pub(super) writer: Option<String>,
    /// Whether the run of that manifest has finished. If not, it may not have pruned.
    pub(super) is_finished: bool,
    /// The time of the last manifest of each other writer.
    pub(super) others: BTreeMap<String, Timestamp>,
    /// The errors of the damaged manifests. They are skipped, so that one of them does not stop all backups.
    pub(super) damaged: Vec<Error>,
    /// The job lists of the last manifest that could be read.
    pub(super) intact_lists: BTreeSet<ListPath>,
    /// What is wrong with its other job lists.
    pub(super) damaged_lists: Vec<String>,
    markers: Vec<String>,
}

impl PreviousBackup {
    pub(super) async fn find(store: &Store, identity: &Identity) -> Result<Self, Error> {
        let mut previous = Self {
            markers: store.manifest_names(LATEST_FOLDER, None).await?,
            ..Self::default()
        };
        let marked = previous.marked(store, identity).await?;
        let after = marked.as_ref().map(|(name, _)| name.as_str());
        previous.writer = after.map(|name| manifest::writer_of(name).to_owned());
        // The manifests after the marker come from other writers, from runs that were killed, or from release 0.4.0.
        let unmarked = store.manifest_names(manifest::FOLDER, after).await?;
        for name in unmarked.iter().rev() {
            let writer = manifest::writer_of(name);
            // Manifests of 0.4.0 name no writer, so any of them may be this cluster's.
            if !writer.is_empty() && previous.others.contains_key(writer) {
                continue;
            }
            match store.manifest(name).await {
                Ok(Some(manifest)) if identity.has_written(&manifest) => {
                    previous.manifest = Some(manifest);
                    break;
                }
                Ok(Some(_)) => note_writer(&mut previous.others, name),
                Ok(None) => {}
                Err(damaged @ Error::Damaged(_)) => previous.damaged.push(damaged),
                Err(error) => return Err(error),
            }
        }
        if previous.manifest.is_none() {
            previous.is_finished = marked.is_some();
            previous.manifest = marked.map(|(_, manifest)| manifest);
        }
        for name in &previous.markers {
            note_writer(&mut previous.others, name);
        }
        if let Some(own) = &mut previous.manifest {
            match &own.writer {
                Some(writer) => previous.writer = Some(writer.id.clone()),
                None => history(store, None).await?.complete(own),
            }
            (previous.intact_lists, previous.damaged_lists) = job_lists::fill(store, own).await?;
        }
        if let Some(own) = &previous.writer {
            previous.others.remove(own);
        }
        Ok(previous)
    }

    /// The last manifest of this cluster that has a marker, with its name.
    async fn marked(&self, store: &Store, identity: &Identity) -> Result<Option<(String, Manifest)>, Error> {
        for name in self.markers.iter().rev() {
            match store.manifest(name).await {
                Ok(Some(manifest)) if identity.has_written(&manifest) => {
                    return Ok(Some((name.clone(), manifest)));
                }
                Ok(_) | Err(Error::Damaged(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Marks the manifest with this name as the last one of its writer.
    pub(super) async fn mark(&self, store: &Store, name: &str) -> Result<(), Error> {
        store.put(LATEST_FOLDER, name, bytes::Bytes::new()).await?;
        let mut former = self.markers.clone();
        former.retain(|marker| marker != name && manifest::writer_of(marker) == manifest::writer_of(name));
        // A bucket may refuse deletions. A marker that stays does no harm.
        store.delete(LATEST_FOLDER, former).await.ok();
        Ok(())
    }
}

fn note_writer(writers: &mut BTreeMap<String, Timestamp>, name: &str) {
    let time = manifest::time_of(name).unwrap_or_default();
    let last = writers
        .entry(manifest::writer_of(name).to_owned())
        .or_insert(time);
    *last = time.max(*last);
}
