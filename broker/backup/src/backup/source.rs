//! What a run needs of a cluster, and how it gets that from real brokers.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use felix_admin::{GroupKind, Stream, StreamList, paths};
use felix_client::{Client, Start};
use felix_fields::is_benchmark_stream;
use felix_wire::StreamName;
use jiff::Timestamp;
use serde_json::Value;
use tokio::time::sleep;

use super::{
    consumers::Consumers,
    jobs,
    shard::{Copied, ShardCopy},
    transactions,
};
use crate::{
    Cluster, Error, Store,
    format::manifest::{Entry, Shard, ShareGroup},
    plan::{transactions::Markers, writer::Identity},
};

/// How often a copy asks whether its shard is still served.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

/// A shard to copy: the offsets in `entry` that the store lacks.
#[derive(Clone, Copy)]
pub(crate) struct Task<'a> {
    pub(crate) entry: &'a Entry,
    pub(crate) number: usize,
    /// The shard in the writer's last manifest.
    pub(crate) previous: Option<&'a Shard>,
    /// Whether it also looks for objects that are missing from earlier backups.
    pub(crate) heals: bool,
}

/// A cluster that is backed up. The methods for one stream do not wait for a shard that is known to be unavailable.
pub(crate) trait Source {
    /// The time by the local clock.
    fn now(&self) -> Timestamp;
    /// How long a run waits for what has failed.
    fn timeout(&self) -> Duration;
    async fn broker_time(&self) -> Result<Option<Timestamp>, Error>;
    async fn identity(&self) -> Result<Identity, Error>;
    /// The streams that have logs.
    async fn streams(&self) -> Result<Vec<Stream<Value>>, Error>;
    /// The state of each stream's transactions, by incarnation.
    async fn markers(&self) -> Result<BTreeMap<String, Markers>, Error> {
        Ok(BTreeMap::new())
    }
    /// The first offset of each shard.
    async fn firsts(&self, stream: &Stream<Value>) -> Result<Vec<u64>, Error>;
    /// The result lacks the first offsets.
    async fn consumers(&self, stream: &Stream<Value>) -> Result<Consumers, Error>;
    /// The committed offsets of each shard. `None` for one that is unavailable.
    async fn offsets(&self, stream: &Stream<Value>) -> Result<Vec<Option<Range<u64>>>, Error>;
    async fn copy(&self, store: &Store, task: Task<'_>) -> Result<Copied, Error>;
    /// See [`Store::manifest_times`]. The model test fakes this clock too.
    async fn manifest_times(&self, store: &Store) -> Result<BTreeMap<String, Timestamp>, Error> {
        store.manifest_times().await
    }
}

pub(super) struct Brokers<'a> {
    cluster: &'a Cluster,
    client: &'a Client,
    /// Set once a shard has become unavailable during its copy. The next ones may be on the same broker.
    has_lost_shard: AtomicBool,
    /// Set if no broker has responded since a copy failed. Nothing waits for them then, or the timeouts would add up.
    has_lost_cluster: AtomicBool,
}

impl Source for Brokers<'_> {
    fn now(&self) -> Timestamp {
        Timestamp::now()
    }

    fn timeout(&self) -> Duration {
        self.cluster.timeout
    }

    async fn broker_time(&self) -> Result<Option<Timestamp>, Error> {
        self.cluster.time().await
    }

    async fn identity(&self) -> Result<Identity, Error> {
        let cluster = self.cluster;
        let admin = &self.cluster.admin;
        // Only a broker that serves lists the streams, so the members after that are those of a formed cluster.
        let streams = self.streams().await?;
        let broker = cluster.retry(async || admin.broker().await).await?;
        let brokers = match cluster.retry(async || admin.cluster().await).await {
            Ok(status) => status.brokers.into_iter().map(|member| member.id).collect(),
            // A broker without peers has no route for the cluster's status.
            Err(Error::Admin(error)) if error.is_not_found() => BTreeSet::from([broker.broker_id]),
            Err(error) => return Err(error),
        };
        Ok(Identity {
            cluster_id: broker.cluster_id,
            brokers,
            incarnations: streams.into_iter().map(|stream| stream.incarnation).collect(),
        })
    }

    async fn streams(&self) -> Result<Vec<Stream<Value>>, Error> {
        let list = async || self.cluster.admin.get(paths::STREAMS).await;
        let StreamList::<Value> { mut streams, .. } = if self.has_lost_cluster.load(Relaxed) {
            self.note_response(list().await)?
        } else {
            self.cluster.retry(list).await?
        };
        // The stream of Kafka's groups has a name that no client may use. Its offsets are backed up as positions.
        streams.retain(|stream| stream.storage.is_some() && StreamName::new(&stream.name).is_ok());
        streams.retain(|stream| !is_benchmark_stream(&stream.name));
        Ok(streams)
    }

    async fn markers(&self) -> Result<BTreeMap<String, Markers>, Error> {
        self.check_is_reachable()?;
        transactions::markers(self.cluster).await
    }

    async fn firsts(&self, stream: &Stream<Value>) -> Result<Vec<u64>, Error> {
        if let Some(&number) = stream.waiting_shards.first() {
            return Err(unavailable(number));
        }
        let shards = self.cluster.admin.shards(&stream.name).await?.shards;
        if let Some(closed) = shards.iter().find(|shard| shard.is_down()) {
            return Err(unavailable(closed.shard));
        }
        Ok(shards.iter().map(|shard| shard.first_offset).collect())
    }

    async fn consumers(&self, stream: &Stream<Value>) -> Result<Consumers, Error> {
        let admin = &self.cluster.admin;
        let mut consumers = Consumers::default();
        for named in admin.subscriptions(&stream.name).await?.subscriptions {
            let known = named
                .shards
                .iter()
                .map(|part| (part.shard, part.committed_offset));
            consumers.subscriptions.insert(named.name, known.collect());
        }
        // A name is recorded before its first use, so this later list has the users of the subscriptions too.
        let list = admin.groups(&stream.name).await?;
        consumers.group_names = list.group_names;
        for group in list.groups {
            if group.kind != GroupKind::Responders {
                let unfinished = jobs::read(admin, &stream.name, &group).await?;
                consumers.unfinished.insert(group.name.clone(), unfinished);
                if let Some(share) = ShareGroup::of(&group) {
                    consumers.share_groups.insert(group.name.clone(), share);
                }
                let known = group.shards.iter().map(|part| (part.shard, part.position));
                consumers.groups.insert(group.name, (group.kind, known.collect()));
            }
        }
        Ok(consumers)
    }

    async fn offsets(&self, stream: &Stream<Value>) -> Result<Vec<Option<Range<u64>>>, Error> {
        let shards = self.cluster.admin.shards(&stream.name).await?.shards;
        let is_served =
            |shard: &felix_admin::Shard| !shard.is_down() && !stream.waiting_shards.contains(&shard.shard);
        if shards.iter().all(is_served) {
            let kept = shards.iter().zip(self.ends(stream, None).await?);
            return Ok(kept.map(|(shard, end)| Some(shard.first_offset..end)).collect());
        }
        let mut offsets = Vec::new();
        for shard in &shards {
            let mut end = None;
            if is_served(shard) {
                let ends = self.ends(stream, Some(shard.shard)).await?;
                end = ends.get(shard.shard).copied();
            }
            offsets.push(end.map(|end| shard.first_offset..end));
        }
        Ok(offsets)
    }

    async fn copy(&self, store: &Store, task: Task<'_>) -> Result<Copied, Error> {
        self.check_is_reachable()?;
        let copy = ShardCopy {
            client: self.client,
            store,
            entry: task.entry,
            number: task.number,
            cluster: self.cluster,
            heals: task.heals,
        };
        let copied = async {
            if task.entry.is_compacted() {
                return copy.run_compacted(task.previous).await;
            }
            let mut copied = copy.run(task.previous).await?;
            if let Some(missed) = &copied.missed
                && missed.end <= self.deleted_below(task).await?
            {
                copied.missed = None;
            }
            Ok(copied)
        };
        let copied = tokio::select! {
            copied = copied => copied,
            () = self.until_unavailable(&task.entry.name, task.number) => Err(unavailable(task.number)),
        };
        if copied.as_ref().is_err_and(Error::may_pass) {
            self.note_response(self.cluster.admin.broker().await)?;
        }
        copied
    }
}

impl<'a> Brokers<'a> {
    pub(super) const fn new(cluster: &'a Cluster, client: &'a Client) -> Self {
        Self {
            cluster,
            client,
            has_lost_shard: AtomicBool::new(false),
            has_lost_cluster: AtomicBool::new(false),
        }
    }

    /// Remembers whether a broker has responded to this request.
    fn note_response<T>(&self, response: Result<T, felix_admin::Error>) -> Result<T, Error> {
        let response = response.map_err(Error::from);
        let is_unanswered = response.as_ref().is_err_and(Error::is_unanswered);
        self.has_lost_cluster.store(is_unanswered, Relaxed);
        response
    }

    fn check_is_reachable(&self) -> Result<(), Error> {
        if self.has_lost_cluster.load(Relaxed) {
            return Err(Error::Transient(
                "no broker responds; check that the brokers run".to_owned(),
            ));
        }
        Ok(())
    }

    /// The offset below which users have deleted the shard's records by now. A backup that lacks those has not failed.
    async fn deleted_below(&self, task: Task<'_>) -> Result<u64, Error> {
        let list = async || self.cluster.admin.shards(&task.entry.name).await;
        let shards = self.cluster.retry(list).await?.shards;
        let shard = shards.get(task.number).filter(|shard| !shard.is_down());
        let shard = shard.ok_or_else(|| unavailable(task.number))?;
        Ok(shard.deleted_below.unwrap_or(0))
    }

    /// The end of each shard, as a subscriber sees it. With `only`, the ends of the other shards mean nothing.
    async fn ends(&self, stream: &Stream<Value>, only: Option<usize>) -> Result<Vec<u64>, Error> {
        let mut subscription = self.client.subscribe(&stream.name).start(Start::Latest);
        if let Some(number) = only {
            subscription = subscription.shard(number as u32);
        }
        let position = subscription.open().await?.position();
        if !position.to_string().starts_with(&stream.incarnation) {
            return Err(Error::Permanent(
                "the clients' port and the admin API have different streams of this name; give the addresses of one cluster".to_owned(),
            ));
        }
        check_count(stream, position.cutoffs().collect())
    }

    /// Completes once the shard is not served. A copy from a broker that has died would otherwise keep the others waiting for its
    /// whole timeout.
    async fn until_unavailable(&self, name: &str, number: usize) {
        if !self.has_lost_shard.load(Relaxed) {
            sleep(WATCH_INTERVAL).await;
        }
        loop {
            if let Ok(Some(found)) = self.cluster.admin.stream(name).await
                && found.stream.waiting_shards.contains(&number)
            {
                return self.has_lost_shard.store(true, Relaxed);
            }
            sleep(WATCH_INTERVAL).await;
        }
    }
}

pub(super) fn shard_count(stream: &Stream<Value>) -> usize {
    stream.spec["shards"].as_u64().unwrap_or(1) as usize
}

/// Fails unless there is an item for each shard of the listed `stream`. The list may come from a broker that lags. So further shards
/// may have records from before the run, and cannot be left to the next one.
pub(super) fn check_count<T>(stream: &Stream<Value>, items: Vec<T>) -> Result<Vec<T>, Error> {
    if items.len() != shard_count(stream) {
        return Err(Error::Transient(
            "it has just got more shards; the next run backs it up".to_owned(),
        ));
    }
    Ok(items)
}

pub(crate) fn unavailable(number: usize) -> Error {
    Error::Transient(format!(
        "shard {number} is not served; check that its broker runs"
    ))
}
