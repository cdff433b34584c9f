//! Reads backups: their manifests, and the batches of a shard in the order of their offsets.

use std::{ops::Range, pin::pin};

use felix_wire::Batch;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use jiff::Timestamp;

use crate::{
    Backups, Error, History, Store,
    format::object::Object,
    plan::coverage::{Part, cover},
};

const MANIFESTS_AT_ONCE: usize = 8;
const OBJECTS_AT_ONCE: usize = 2;

/// What a backup has for consecutive offsets.
pub(crate) enum Content {
    Batches(Vec<Batch>),
    /// The stream had lost these records, or retention had removed them before they were copied.
    Gap,
    /// Its object is damaged or missing. The text says which.
    Damaged(String),
}

/// What [`verify`] has found.
#[derive(Debug, Default)]
pub struct Verified {
    /// The number of intact records.
    pub records: u64,
    /// The number of gaps.
    pub gaps: u64,
    /// The number of objects that are damaged or missing.
    pub damaged: u64,
    /// What is wrong with the first of them.
    pub first_damage: Option<String>,
}

/// Reads all manifests, for a restore up to `until`.
///
/// # Errors
/// The store fails.
pub async fn history(store: &Store, until: Option<Timestamp>) -> Result<History, Error> {
    let (names, mut history) = (store.manifests().await?, History::new(until));
    let mut manifests = stream::iter(&names)
        .map(|name| store.manifest(name))
        .buffered(MANIFESTS_AT_ONCE);
    while let Some(manifest) = manifests.next().await {
        match manifest {
            Err(Error::Damaged(what)) => history.damaged.push(what),
            read => read?.into_iter().for_each(|manifest| history.add(manifest)),
        }
    }
    Ok(history)
}

/// Reads all that any of these backups needs, and checks it.
///
/// # Errors
/// The store fails.
pub async fn verify(store: &Store, backups: &Backups) -> Result<Verified, Error> {
    let mut verified = Verified::default();
    for (shard, folder, range) in backups.folders() {
        let objects = store.objects(&folder).await?;
        let owner = (backups.incarnation(), shard);
        let mut contents = pin!(contents((store, &folder), owner, &objects, range));
        while let Some((_, content)) = contents.try_next().await? {
            match content {
                Content::Batches(batches) => {
                    verified.records += batches
                        .iter()
                        .map(|batch| u64::from(batch.record_count()))
                        .sum::<u64>();
                }
                Content::Gap => verified.gaps += 1,
                Content::Damaged(what) => {
                    verified.damaged += 1;
                    verified.first_damage.get_or_insert(what);
                }
            }
        }
    }
    Ok(verified)
}

/// What a shard's `objects` have for `range`, in parts that follow each other. `owner` is their incarnation and shard.
pub(crate) fn contents<'a>(
    (store, folder): (&'a Store, &'a str),
    owner: (&'a str, usize),
    objects: &'a [Object],
    range: Range<u64>,
) -> impl Stream<Item = Result<(Range<u64>, Content), Error>> + 'a {
    let read = move |(offsets, object): Part<'a>| async move {
        let content = match object {
            Some(object) if object.is_gap => Content::Gap,
            Some(object) => {
                let bytes = store.get(folder, &object.name()).await?;
                match bytes.and_then(|bytes| object.decode(owner, bytes)) {
                    Some(mut batches) => {
                        batches.retain(|batch| offsets.contains(&batch.base_offset().0));
                        Content::Batches(batches)
                    }
                    None => Content::Damaged(format!("{folder}/{} is damaged", object.name())),
                }
            }
            None => Content::Damaged(format!(
                "{folder} lacks the offsets from {} to {}",
                offsets.start, offsets.end
            )),
        };
        Ok((offsets, content))
    };
    stream::iter(cover(objects, range))
        .map(read)
        .buffered(OBJECTS_AT_ONCE)
}
