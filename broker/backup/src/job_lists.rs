//! Reads and writes the [job lists](crate::format::jobs) that manifests refer to.

use std::collections::BTreeSet;

use futures::{StreamExt as _, TryStreamExt as _, stream};

use crate::{
    Backups, Error, Store,
    format::{
        jobs::{JobList, ListPath},
        manifest::{Entry, Manifest},
    },
    plan::jobs::{self, JobLists},
};

/// How many lists are transferred at once.
const AT_ONCE: usize = 8;

/// Returns the intact lists, and what is wrong with each of the others.
pub(crate) async fn read(store: &Store, paths: &[ListPath]) -> Result<(JobLists, Vec<String>), Error> {
    let mut lists = JobLists::new();
    let damage = visit(store, paths, |path, list| drop(lists.insert(path.clone(), list))).await?;
    Ok((lists, damage))
}

/// Says what is wrong with each list of these backups that is not intact.
pub(crate) async fn verify(store: &Store, backups: &Backups) -> Result<Vec<String>, Error> {
    let paths = Vec::from_iter(backups.job_lists.iter().map(|name| ListPath {
        folder: backups.newest().job_folder(),
        name: name.clone(),
    }));
    visit(store, &paths, |_, _| {}).await
}

/// Gives the groups of a manifest their jobs. Returns the paths of the intact lists, and what is wrong with each of the others.
pub(crate) async fn fill(
    store: &Store,
    manifest: &mut Manifest,
) -> Result<(BTreeSet<ListPath>, Vec<String>), Error> {
    let paths = Vec::from_iter(manifest.streams.iter().filter_map(Entry::job_list_path));
    let (lists, damage) = read(store, &paths).await?;
    for entry in &mut manifest.streams {
        match entry.job_list_path().and_then(|path| lists.get(&path)) {
            Some(list) => list.fill(entry),
            None => jobs::mark_partial(entry),
        }
    }
    Ok((lists.into_keys().collect(), damage))
}

/// Makes a new manifest refer to the lists of its jobs, and stores those that are not among the `intact` ones.
pub(crate) async fn write(
    store: &Store,
    manifest: &mut Manifest,
    previous: Option<&Manifest>,
    intact: &BTreeSet<ListPath>,
) -> Result<(), Error> {
    let mut uploads = Vec::new();
    for entry in &mut manifest.streams {
        let earlier = previous.and_then(|previous| previous.entry(&entry.incarnation)?.job_list.as_ref());
        let (reference, bytes) = JobList::encode(entry, manifest.time, earlier).unzip();
        entry.job_list = reference;
        let path = entry.job_list_path().filter(|path| !intact.contains(path));
        uploads.extend(path.zip(bytes));
    }
    let put =
        async |(path, bytes): (ListPath, Vec<u8>)| store.put(&path.folder, &path.name, bytes.into()).await;
    stream::iter(uploads)
        .map(put)
        .buffer_unordered(AT_ONCE)
        .try_collect()
        .await
}

/// Passes each intact list to `take`, and returns what is wrong with each of the others.
async fn visit<'a>(
    store: &Store,
    paths: &'a [ListPath],
    mut take: impl FnMut(&ListPath, JobList),
) -> Result<Vec<String>, Error> {
    let get = |path: &'a ListPath| async move { (path, store.get(&path.folder, &path.name).await) };
    let mut fetched = stream::iter(paths).map(get).buffered(AT_ONCE);
    let mut damage = Vec::new();
    while let Some((path, bytes)) = fetched.next().await {
        let ListPath { folder, name } = path;
        let Some(bytes) = bytes? else {
            damage.push(format!("{folder}/{name} is missing"));
            continue;
        };
        match JobList::decode(name, &bytes) {
            Some(list) => take(path, list),
            None => damage.push(format!("{folder}/{name} is damaged")),
        }
    }
    Ok(damage)
}
