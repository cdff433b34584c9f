//! Restores one stream: it begins a restore, uploads each shard, sets the offsets of Kafka's groups, and finishes.

mod dead_letters;
mod existing;
mod expiry;
mod group_settings;
mod growth;
pub(crate) mod jobs;
mod kafka;
mod retention;
mod shard;
mod share_groups;
mod source;

use std::{collections::BTreeMap, pin::pin};

use felix_admin::{
    BeginRestore, ClusterStatus, GroupNames, Growth, Mode, Restore, ShardList, StreamClass, exact_age,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::{
    Backups, Cluster, Error, History, Store,
    cluster::RETRY_PAUSE,
    format::manifest::Entry,
    plan::{
        commits,
        history::{parse_spec, spec_of},
        origins::Section,
        point::Point,
        transactions,
    },
};
pub use existing::{difference, earlier_notes, is_restored};
use shard::{ShardUpload, Uploaded};

/// How many shards are uploaded at once.
const AT_ONCE: usize = 2;
/// The shards of a broker that stays away cannot be uploaded. A restore that begins again has them placed on the other brokers.
const MAX_ATTEMPTS: usize = 2;
/// The brokers that a quorum shard needs before it is served for the first time.
const REPLICAS: usize = 3;

/// How a restored stream differs from its backup.
#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// Its name.
    pub name: Option<String>,
    /// It has only the records that were appended up to this time. The [`History`] must be one for this time.
    pub until: Option<Timestamp>,
    /// Its class.
    pub class: Option<StreamClass>,
    /// Its retention in seconds.
    pub retention_age: Option<u64>,
    /// Whether `retention_age` also applies if it is shorter than that of the backup.
    pub may_shorten_retention: bool,
    /// Damaged and missing objects become gaps. Without its job list, a group repeats jobs.
    pub skip_damaged: bool,
    /// Whether Kafka's groups get their offsets under another name too.
    pub kafka_offsets: bool,
    /// Whether a backup whose records are older than the retention gives an empty stream. Otherwise the restore fails.
    pub accepts_expired: bool,
}

/// What [`restore`] has done.
#[derive(Debug)]
pub struct Restored {
    /// The name of the stream.
    pub name: String,
    /// It has all that was acknowledged before this time.
    pub time: Timestamp,
    /// The number of its records.
    pub records: u64,
    /// The number of spans whose records are known to be missing. Each has a note. An offset jump alone is no gap.
    pub gaps: u64,
    /// What was left out or changed.
    pub notes: Vec<String>,
    /// Whether it was served before the timeout. A quorum shard waits for its copies on two other brokers.
    pub is_served: bool,
}

/// The stream that a restore creates.
struct Target<'a> {
    cluster: &'a Cluster,
    name: &'a str,
    origin: u64,
    topic_settings: Option<&'a BTreeMap<String, String>>,
    topic_replicas: Option<u8>,
    growths: &'a [Growth],
    group_names: &'a GroupNames,
}

impl Target<'_> {
    /// Begins the restore, and gives the names of its groups back to their namespaces. The names are sent even if there are none.
    /// Only a cluster that can store all that a backup has takes them, so any other one refuses here, and restores nothing in part.
    async fn begin(&self, request: &BeginRestore<Value>) -> Result<Restore, felix_admin::Error> {
        let admin = &self.cluster.admin;
        let begun = admin.begin_restore_with(
            self.name,
            self.origin,
            self.topic_settings,
            self.topic_replicas,
            request,
            self.growths,
        );
        let restore = begun.await?;
        if let Err(error) = admin.restore_group_names(&restore, self.group_names).await {
            admin
                .cancel_restore(self.name, Some(&restore.incarnation))
                .await
                .ok();
            return Err(error);
        }
        Ok(restore)
    }
}

/// Restores a stream. If that fails, or `interrupted` completes first, the restore is cancelled, and the brokers remove its logs.
///
/// # Errors
/// See [`Error`]. The result is `Ok(None)` after an interruption.
pub async fn restore(
    cluster: &Cluster,
    store: &Store,
    history: &History,
    backups: &Backups,
    options: &RestoreOptions,
    interrupted: impl Future<Output = ()>,
) -> Result<Option<Restored>, Error> {
    let mut interrupted = pin!(interrupted);
    let point = tokio::select! {
        point = read_point(cluster, store, history, backups, options) => point?,
        () = &mut interrupted => return Ok(None),
    };
    let raised = tokio::select! {
        raised = retention::raised_bytes(store, &point) => raised?,
        () = &mut interrupted => return Ok(None),
    };
    let Point {
        entry,
        sections,
        cut,
        time,
        losses,
        mut notes,
        ..
    } = point;
    let admin = &cluster.admin;
    let options = &RestoreOptions {
        until: cut,
        ..options.clone()
    };
    let mut spec = spec(&entry, options)?;
    if let Some(bytes) = raised {
        spec["retention"]["bytes"] = bytes.into();
    }
    let is_open = checks_no_tokens(cluster).await?;
    if is_open && let Some(fields) = spec.as_object_mut() {
        fields.remove("access");
    }
    let name = options.name.as_deref().unwrap_or(&entry.name);
    let mut request = BeginRestore {
        ends: history.highest_ends(backups, name, is_quorum(&spec)),
        spec,
        default_retention_bytes: entry.default_retention_bytes,
    };
    request.ends.resize(entry.shards.len(), 0);
    let origin = history.origin_tag(backups)?;
    // A copy under another name is no topic that a client has created.
    let topic_settings = entry.topic_settings.as_ref().filter(|_| name == entry.name);
    let no_names = GroupNames::default();
    let target = Target {
        cluster,
        name,
        origin,
        topic_settings,
        topic_replicas: entry.topic_replicas,
        growths: &entry.growths,
        group_names: if is_open { &no_names } else { &entry.group_names },
    };
    let mut attempts = 0;
    let uploaded = loop {
        attempts += 1;
        let restore = cluster.retry(async || target.begin(&request).await).await?;
        let filled = tokio::select! {
            filled = fill(cluster, store, &entry, &sections, options, &request, &restore) => filled.map(Some),
            () = &mut interrupted => Ok(None),
        };
        if let Ok(Some(filled)) = filled {
            break filled;
        }
        // If this fails too, the next restore of the name takes over.
        admin.cancel_restore(name, Some(&restore.incarnation)).await.ok();
        let may_pass = filled.as_ref().is_err_and(Error::may_pass);
        if !(may_pass && attempts < MAX_ATTEMPTS && lacks_a_broker(cluster).await) {
            return filled.map(|_| None);
        }
    };
    notes.extend(changes(&entry, &request.spec, is_open, raised)?);
    if is_open && !entry.group_names.is_empty() {
        notes.push("it has lost which namespaces have its groups, because this cluster checks no tokens; once it has teams, run `felix groups reserve`".to_owned());
    }
    let mut gaps = losses.len() as u64;
    for (number, shard) in uploaded.iter().enumerate() {
        gaps += shard.gaps.count();
        notes.extend(shard.gaps.notes(number, entry.time));
    }
    notes.extend(transactions::note_on_gaps(&entry, gaps));
    let is_served = wait_until_served(cluster, name, is_quorum(&request.spec)).await;
    notes.extend(group_settings::note(&entry, name));
    notes.extend(share_groups::note(cluster, &entry, name).await);
    Ok(Some(Restored {
        is_served,
        name: name.to_owned(),
        time,
        records: uploaded.iter().map(|shard| shard.records).sum(),
        gaps,
        notes,
    }))
}

/// What the stream is restored to, with the positions that its consumers get.
async fn read_point(
    cluster: &Cluster,
    store: &Store,
    history: &History,
    backups: &Backups,
    options: &RestoreOptions,
) -> Result<Point, Error> {
    let mut point = jobs::read_point(store, history, backups, options.skip_damaged).await?;
    let on_copy = kafka::leave_out_of_copy(&mut point.entry, options);
    point.notes.extend(commits::raise_into_range(&mut point.entry));
    // Retention goes by the clock of the brokers.
    let now = cluster.time().await?.unwrap_or_else(Timestamp::now);
    let restored = parse_spec(&spec(&point.entry, options)?)?;
    match dead_letters::expired(store, &point, &restored, now).await? {
        Some(expired) if options.accepts_expired => expired.remove_records(&mut point),
        Some(expired) => return Err(expired.refusal()),
        None => {}
    }
    point.notes.extend(on_copy);
    growth::keep_key_order(store, &mut point).await?;
    Ok(point)
}

async fn lacks_a_broker(cluster: &Cluster) -> bool {
    let status = cluster.admin.cluster().await;
    status.is_ok_and(|status| status.brokers.iter().any(|broker| !broker.up))
}

/// Returns false after the timeout, or at once if too few brokers run for a quorum stream. The next streams then need not wait for
/// the missing brokers.
async fn wait_until_served(cluster: &Cluster, name: &str, is_quorum: bool) -> bool {
    let admin = &cluster.admin;
    let is_open = |list: ShardList| list.shards.iter().all(|shard| shard.state == "open");
    let has_too_few =
        |status: ClusterStatus| status.brokers.iter().filter(|broker| broker.up).count() < REPLICAS;
    let served = async {
        while !admin.shards(name).await.is_ok_and(is_open) {
            if is_quorum && admin.cluster().await.is_ok_and(has_too_few) {
                return false;
            }
            sleep(RETRY_PAUSE).await;
        }
        true
    };
    timeout(cluster.timeout, served).await.unwrap_or(false)
}

async fn checks_no_tokens(cluster: &Cluster) -> Result<bool, Error> {
    let broker = cluster.retry(async || cluster.admin.broker().await).await?;
    Ok(broker.authentication == Some(Mode::None))
}

/// A note for each way in which a restore can make the `spec` of a stream differ from that of its backup.
fn changes(
    entry: &Entry,
    spec: &Value,
    is_open: bool,
    raised_bytes: Option<u64>,
) -> Result<Vec<String>, Error> {
    let backed_up = spec_of(entry)?;
    let restored = parse_spec(spec)?;
    let mut notes = Vec::new();
    if restored.retention_age() != backed_up.retention_age() {
        notes.push(format!(
            "its retention is {} in place of {}; set that in any FelixStream too",
            exact_age(restored.retention_age()),
            exact_age(backed_up.retention_age())
        ));
    }
    if restored.class != backed_up.class {
        notes.push(format!(
            "its class is {} in place of {}",
            json!(restored.class),
            json!(backed_up.class)
        ));
    }
    if is_open && entry.spec.get("access").is_some() && spec.get("access").is_none() {
        notes.push("it has lost its access rules, because this cluster checks no tokens".to_owned());
    }
    notes.extend(retention::note(spec, raised_bytes));
    Ok(notes)
}

/// The spec of the restored stream.
fn spec(entry: &Entry, options: &RestoreOptions) -> Result<Value, Error> {
    let mut spec = entry.spec.clone();
    let backed_up = spec_of(entry)?;
    let retention = backed_up.retention_age();
    if let Some(seconds) = options.retention_age
        && (seconds > retention || (seconds < retention && options.may_shorten_retention))
    {
        spec["retention"]["ageSeconds"] = seconds.into();
        if entry.topic_settings.is_some() && entry.is_compacted() {
            spec["compaction"]["deletionRetentionSeconds"] =
                json!(backed_up.deletion_retention_after(seconds));
        }
    }
    if let Some(class) = &options.class {
        spec["class"] = json!(class);
    }
    // A quorum stream syncs before each ack.
    if is_quorum(&spec)
        && let Some(fields) = spec.as_object_mut()
    {
        fields.remove("syncIntervalSeconds");
    }
    Ok(spec)
}

fn is_quorum(spec: &Value) -> bool {
    spec["class"] == json!(StreamClass::Quorum)
}

/// Uploads all shards, and finishes the restore.
async fn fill(
    cluster: &Cluster,
    store: &Store,
    entry: &Entry,
    sections: &[Vec<Section>],
    options: &RestoreOptions,
    request: &BeginRestore<Value>,
    restore: &Restore,
) -> Result<Vec<Uploaded>, Error> {
    let is_copy = options.name.as_ref().is_some_and(|name| *name != entry.name);
    group_settings::put(cluster, entry, is_copy, restore).await?;
    share_groups::announce(cluster, entry, restore).await?;
    let upload = async |number: usize| {
        let upload = ShardUpload {
            cluster,
            store,
            entry,
            sections: &sections[number],
            number,
            options,
            highest_end: is_quorum(&request.spec).then(|| request.ends[number]),
        };
        upload.run(restore).await
    };
    let uploads = stream::iter(0..entry.shards.len()).map(upload).buffered(AT_ONCE);
    let uploaded: Vec<_> = uploads.try_collect().await?;
    kafka::commit(cluster, entry, restore, &uploaded).await?;
    cluster
        .retry(async || cluster.admin.finish_restore(restore).await)
        .await?;
    Ok(uploaded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_keeps_its_sync_interval_unless_it_becomes_a_quorum_stream() {
        let entry = Entry {
            spec: json!({ "class": "durable", "syncIntervalSeconds": 1 }),
            ..Entry::default()
        };
        assert_eq!(spec(&entry, &RestoreOptions::default()).unwrap(), entry.spec);
        let options = RestoreOptions {
            class: Some(StreamClass::Quorum),
            ..RestoreOptions::default()
        };
        assert_eq!(spec(&entry, &options).unwrap(), json!({ "class": "quorum" }));
    }

    #[test]
    fn a_retention_for_all_streams_shortens_none() {
        let entry = Entry {
            spec: json!({ "class": "durable", "retention": { "ageSeconds": 100 } }),
            ..Entry::default()
        };
        for (asked, may_shorten_retention, expected) in [(50, false, 100), (200, false, 200), (50, true, 50)]
        {
            let options = RestoreOptions {
                retention_age: Some(asked),
                may_shorten_retention,
                ..RestoreOptions::default()
            };
            let spec = spec(&entry, &options).unwrap();
            let notes = changes(&entry, &spec, false, None).unwrap();
            assert_eq!(spec["retention"]["ageSeconds"], expected);
            assert_eq!(notes.len(), usize::from(expected != 100));
        }
    }
}
