//! Reads backups: their manifests, and the batches of a shard in the order of their offsets.

use std::{
    ops::Range,
    pin::pin,
    task::{Poll, ready},
};

use felix_wire::{Batch, Offset};
use futures::{
    Stream, StreamExt as _, TryStreamExt as _,
    stream::{self, FuturesOrdered},
};
use jiff::Timestamp;

use crate::{
    Backups, Error, History, Store,
    format::{cut::dense_from, object::Object},
    job_lists,
    plan::{
        coverage::{Part, cover},
        gaps::Gaps,
    },
};

const MANIFESTS_AT_ONCE: usize = 8;
/// Each run adds an object to a shard, so most are small, and the store's latency limits a restore.
const OBJECTS_AT_ONCE: usize = 32;
/// The size of the objects that are fetched at once: two full ones fit. A larger one is fetched alone.
const BYTES_AT_ONCE: u64 = 20 << 20;

/// What a backup has for consecutive offsets.
pub(crate) enum Content {
    Batches(Vec<Batch>),
    /// The stream had lost these records, or retention had removed them before they were copied. An offset jump is stored so too.
    Gap,
    /// Its object is damaged or missing. The text says which.
    Damaged(String),
}

/// What [`verify`] has found.
#[derive(Debug, Default)]
pub struct Verified {
    /// The number of intact records.
    pub records: u64,
    /// The number of spans whose records no run could copy. An offset jump alone is no gap, unless it follows a crash.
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
    let names = store.manifests().await?;
    let mut history = History::new(until);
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
    let mut verified = Verified {
        gaps: backups.lost_spans(backups.newest(), None).len() as u64,
        ..Verified::default()
    };
    for (shard, folder, range) in backups.folders() {
        let objects = store.objects(&folder).await?;

        let mut contents = pin!(contents(
            store,
            &folder,
            backups.incarnation(),
            shard,
            &objects,
            range
        ));
        let mut gaps = Gaps::default();
        while let Some((offsets, content)) = contents.try_next().await? {
            match content {
                Content::Batches(batches) => {
                    verified.records += batches
                        .iter()
                        .map(|batch| u64::from(batch.record_count()))
                        .sum::<u64>();
                }
                Content::Gap => gaps.add_gap(backups.newest(), offsets),
                Content::Damaged(what) => {
                    verified.damaged += 1;
                    verified.first_damage.get_or_insert(what);
                }
            }
        }
        verified.gaps += gaps.count();
    }
    for what in job_lists::verify(store, backups).await? {
        verified.damaged += 1;
        verified.first_damage.get_or_insert(what);
    }
    Ok(verified)
}

/// What a shard's `objects` have for `range`, in parts that follow each other. A batch of another incarnation or shard counts as
/// damage.
pub(crate) fn contents<'a>(
    store: &'a Store,
    folder: &'a str,
    incarnation: &'a str,
    shard: usize,
    objects: &'a [Object],
    range: Range<u64>,
) -> impl Stream<Item = Result<(Range<u64>, Content), Error>> + 'a {
    let read = move |(offsets, object): Part<'a>| async move {
        let content = match object {
            Some(object) if object.is_gap => Content::Gap,
            Some(object) => {
                let bytes = store.get(folder, &object.name()).await?;
                let batches = bytes.and_then(|bytes| object.decode(incarnation, shard, bytes));
                match batches.and_then(|batches| within(batches, &offsets)) {
                    Some(batches) => Content::Batches(batches),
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
    let size = |(_, object): &Part<'_>| object.map_or(0, |object| object.bytes);
    let parts = cover(objects, range).into_iter();
    fetch_ahead(parts.map(move |part| (size(&part), read(part))))
}

/// The batches at these offsets. The first one is cut if a deletion has ended within it.
fn within(mut batches: Vec<Batch>, offsets: &Range<u64>) -> Option<Vec<Batch>> {
    let from = Offset(offsets.start);
    batches.retain(|batch| batch.next_offset() > from && batch.base_offset().0 < offsets.end);
    if let Some(first) = batches.first().filter(|first| first.base_offset() < from) {
        let rest = dense_from(first, from)?;
        batches.splice(..1, rest);
    }
    Some(batches)
}

/// The results of `fetches` in their order. Each has its size, and counts towards the limits until its result is taken.
fn fetch_ahead<F: Future>(fetches: impl Iterator<Item = (u64, F)>) -> impl Stream<Item = F::Output> {
    let mut waiting = fetches.peekable();
    let mut running = FuturesOrdered::new();
    let mut bytes = 0;
    stream::poll_fn(move |cx| {
        while running.len() < OBJECTS_AT_ONCE
            && let Some((size, fetch)) =
                waiting.next_if(|(size, _)| running.is_empty() || bytes + size <= BYTES_AT_ONCE)
        {
            bytes += size;
            running.push_back(async move { (size, fetch.await) });
        }
        let Some((size, result)) = ready!(running.poll_next_unpin(cx)) else {
            return Poll::Ready(None);
        };
        bytes -= size;
        Poll::Ready(Some(result))
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// The most fetches that had begun and were not taken yet.
    async fn most_at_once(size: u64) -> usize {
        let begun = &Cell::new(0);
        let fetch = |number: usize| async move {
            begun.set(begun.get() + 1);
            if number == 0 {
                tokio::task::yield_now().await;
            }
            number
        };
        let mut results = pin!(fetch_ahead((0..100).map(|number| (size, fetch(number)))));
        let mut most = 0;
        for taken in 0..100 {
            assert_eq!(results.next().await, Some(taken));
            most = most.max(begun.get() - taken);
        }
        assert_eq!(results.next().await, None);
        most
    }

    #[tokio::test]
    async fn many_small_objects_are_fetched_at_once_and_few_large_ones() {
        assert_eq!(most_at_once(1000).await, OBJECTS_AT_ONCE);
        assert_eq!(most_at_once(9 << 20).await, 2);
        assert_eq!(most_at_once(2 * BYTES_AT_ONCE).await, 1);
    }
}
