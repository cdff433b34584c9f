//! One typed method of the client for each route that programs use. All of them fail with an [`Error`].
//!
//! The routes that recover from disasters have no method, because only a person should call them.

use std::collections::BTreeMap;

use hyper::{Method, body::Bytes};
use serde::{Serialize, de::IgnoredAny};
use tokio::sync::mpsc;

use crate::{
    AbortTransaction, AuthenticationResponse, BeginRestore, BrokerInfo, CatalogueVersion, Client, ClientList,
    ClusterStatus, DeleteRecords, DeletedRecords, Error, GroupList, GroupNames, Growth, LimitsResponse,
    MayStop, PatchNodes, PutLimits, PutOptions, PutStream, PutTeams, PutZone, RedriveGroup, Redriven,
    RepairJob, ReserveName, ResetGroup, Restore, Room, ShardList, StreamList, StreamResponse,
    SubscriptionList, TeamsResponse, Transaction, TransactionList, UnfinishedJobs, Upload,
    paths::{self, encode},
};

impl Client {
    /// The broker's identity, version and health.
    pub async fn broker(&self) -> Result<BrokerInfo, Error> {
        self.get(paths::BROKER).await
    }

    /// What each broker has free at least. `None` from a broker of 0.7.0.
    pub async fn room(&self) -> Result<Option<Room>, Error> {
        match self.get(paths::ROOM).await {
            Err(error) if error.is_not_found() => Ok(None),
            result => result.map(Some),
        }
    }

    /// All streams.
    pub async fn streams(&self) -> Result<StreamList, Error> {
        self.get(paths::STREAMS).await
    }

    /// One stream, or `None` if there is none of this name.
    pub async fn stream(&self, name: &str) -> Result<Option<StreamResponse>, Error> {
        match self.get(&paths::stream(name)).await {
            Err(error) if error.is_not_found() => Ok(None),
            result => result.map(Some),
        }
    }

    /// Creates a stream, changes it, or adopts one that was released.
    pub async fn put_stream(
        &self,
        name: &str,
        request: &PutStream<impl Serialize>,
    ) -> Result<StreamResponse, Error> {
        self.call_with(Method::PUT, &paths::stream(name), request).await
    }

    /// Like [`Self::put_stream`], but changes of other streams cause no `VersionConflict` while this one has `revision`. Take it from the
    /// field `revision` of the response that showed the stream, or give [`NO_REVISION`](crate::NO_REVISION). The request needs its
    /// `catalogue_version` too.
    pub async fn put_stream_at(
        &self,
        name: &str,
        revision: Option<&str>,
        request: &PutStream<impl Serialize>,
    ) -> Result<StreamResponse, Error> {
        let options = PutOptions {
            revision,
            ..PutOptions::default()
        };
        self.put_stream_with(name, options, request).await
    }

    /// Like [`Self::put_stream`], with options.
    pub async fn put_stream_with(
        &self,
        name: &str,
        options: PutOptions<'_>,
        request: &PutStream<impl Serialize>,
    ) -> Result<StreamResponse, Error> {
        let mut query = Vec::new();
        if let Some(revision) = options.revision {
            query.push(format!("revision={}", encode(revision)));
        }
        if options.discard_records {
            query.push("discardRecords=true".to_owned());
        }
        let mut path = paths::stream(name);
        if !query.is_empty() {
            path = format!("{path}?{}", query.join("&"));
        }
        self.call_with(Method::PUT, &path, request).await
    }

    /// Deletes a stream with all its records. With a `version`, only if the catalogue is still at that version.
    pub async fn delete_stream(
        &self,
        name: &str,
        owner: &str,
        version: Option<u64>,
    ) -> Result<CatalogueVersion, Error> {
        let path = paths::stream(name) + &owner_query(owner, version);
        self.call(Method::DELETE, &path).await
    }

    /// Gives up the ownership of a stream. The stream stays, and the next `put_stream` adopts it.
    pub async fn release_stream(
        &self,
        name: &str,
        owner: &str,
        version: Option<u64>,
    ) -> Result<CatalogueVersion, Error> {
        let path = paths::stream(name) + "/owner" + &owner_query(owner, version);
        self.call(Method::DELETE, &path).await
    }

    /// The shards of a stream.
    pub async fn shards(&self, stream: &str) -> Result<ShardList, Error> {
        self.get(&paths::shards(stream)).await
    }

    /// Deletes the first records of a stream. It may be repeated.
    pub async fn delete_records(
        &self,
        stream: &str,
        request: &DeleteRecords,
    ) -> Result<DeletedRecords, Error> {
        let path = paths::stream(stream) + "/delete-records";
        self.call_with(Method::POST, &path, request).await
    }

    /// The named subscriptions of a stream.
    pub async fn subscriptions(&self, stream: &str) -> Result<SubscriptionList, Error> {
        self.get(&paths::subscriptions(stream)).await
    }

    /// Deletes a named subscription with its committed offsets. The broker responds with 404 if there is none.
    pub async fn delete_subscription(&self, stream: &str, name: &str) -> Result<(), Error> {
        let path = format!("{}/{}", paths::subscriptions(stream), encode(name));
        self.call_without_result(Method::DELETE, &path).await
    }

    /// The consumer groups of a stream.
    pub async fn groups(&self, stream: &str) -> Result<GroupList, Error> {
        self.get(&paths::groups(stream)).await
    }

    /// One page of a group's unfinished jobs in a shard, from an offset on. The broker responds with 404 if the shard has no such group.
    pub async fn unfinished_jobs(
        &self,
        stream: &str,
        name: &str,
        shard: usize,
        from: u64,
    ) -> Result<UnfinishedJobs, Error> {
        let group = format!("{}/{}", paths::groups(stream), encode(name));
        self.get(&format!("{group}/unfinished?shard={shard}&from={from}"))
            .await
    }

    /// Moves a group without members to another start. The broker responds with 404 if there is no such group.
    pub async fn reset_group(&self, stream: &str, name: &str, request: &ResetGroup) -> Result<(), Error> {
        let path = format!("{}/{}/reset", paths::groups(stream), encode(name));
        self.call_with(Method::POST, &path, request)
            .await
            .map(|IgnoredAny| ())
    }

    /// Hands records back to a shared group. It may be repeated. The broker responds with 404 if there is no such group.
    pub async fn redrive_group(
        &self,
        stream: &str,
        name: &str,
        request: &RedriveGroup,
    ) -> Result<Redriven, Error> {
        let path = format!("{}/{}/redrive", paths::groups(stream), encode(name));
        self.call_with(Method::POST, &path, request).await
    }

    /// Retries, discards or skips one job. The broker responds with 409 if the group has no such job.
    pub async fn repair_job(&self, stream: &str, name: &str, request: &RepairJob) -> Result<(), Error> {
        let path = format!("{}/{}/repair", paths::groups(stream), encode(name));
        self.call_with(Method::POST, &path, request)
            .await
            .map(|IgnoredAny| ())
    }

    /// Makes a namespace the only user of the name of a group or a named subscription.
    pub async fn reserve_name(&self, stream: &str, name: &str, request: &ReserveName) -> Result<(), Error> {
        let path = format!("{}/{}/reserve", paths::groups(stream), encode(name));
        self.call_with(Method::POST, &path, request)
            .await
            .map(|IgnoredAny| ())
    }

    /// Deletes a group, which ends its members. The broker responds with 404 if there is no such group.
    pub async fn delete_group(&self, stream: &str, name: &str) -> Result<(), Error> {
        let path = format!("{}/{}", paths::groups(stream), encode(name));
        self.call_without_result(Method::DELETE, &path).await
    }

    /// Begins to restore a stream, and cancels an earlier restore of it.
    pub async fn begin_restore(
        &self,
        name: &str,
        request: &BeginRestore<impl Serialize>,
    ) -> Result<Restore, Error> {
        self.call_with(Method::PUT, &paths::restore(name), request).await
    }

    /// Like [`Self::begin_restore`], but the stream gets `origin` as the second half of its incarnation.
    pub async fn begin_restore_from(
        &self,
        name: &str,
        origin: u64,
        request: &BeginRestore<impl Serialize>,
    ) -> Result<Restore, Error> {
        self.call_with(Method::PUT, &begin_path(name, origin, None), request)
            .await
    }

    /// Like [`Self::begin_restore_from`], but Kafka's clients own the stream, which has these
    /// [`topic_settings`](crate::Stream::topic_settings).
    pub async fn begin_restore_of_topic(
        &self,
        name: &str,
        origin: u64,
        settings: &BTreeMap<String, String>,
        request: &BeginRestore<impl Serialize>,
    ) -> Result<Restore, Error> {
        self.call_with(Method::PUT, &begin_path(name, origin, Some(settings)), request)
            .await
    }

    /// Like [`Self::begin_restore_from`] or [`Self::begin_restore_of_topic`], with the stream's `growths` and
    /// [`topic_replicas`](crate::Stream::topic_replicas).
    pub async fn begin_restore_with(
        &self,
        name: &str,
        origin: u64,
        topic_settings: Option<&BTreeMap<String, String>>,
        topic_replicas: Option<u8>,
        request: &BeginRestore<impl Serialize>,
        growths: &[Growth],
    ) -> Result<Restore, Error> {
        let mut body = serde_json::json!(request);
        if !growths.is_empty() {
            body["growths"] = serde_json::json!(growths);
        }
        let mut path = begin_path(name, origin, topic_settings);
        path.extend(topic_replicas.map(|replicas| format!("&topicReplicas={replicas}")));
        self.call_with(Method::PUT, &path, &body).await
    }

    /// Uploads the [`Piece`](crate::Piece)s of a shard, in chunks of any size. The caller has to bound how long that takes.
    pub async fn upload_shard(
        &self,
        restore: &Restore,
        shard: u32,
        upload: Upload,
        chunks: mpsc::Receiver<Bytes>,
    ) -> Result<(), Error> {
        let path = restore_path(restore, &format!("/shards/{shard}"));
        let path = format!("{path}&first={}&bytes={}", upload.first, upload.bytes);
        self.put_chunks(&path, chunks).await
    }

    /// Commits an offset in each shard for a group of Kafka's clients.
    pub async fn restore_kafka_group(
        &self,
        restore: &Restore,
        id: &str,
        offsets: &[u64],
    ) -> Result<(), Error> {
        let commits = Vec::from_iter(offsets.iter().copied().map(Some));
        self.restore_kafka_commits(restore, id, &commits).await
    }

    /// Like [`Self::restore_kafka_group`], but a shard with `None` gets no commit.
    pub async fn restore_kafka_commits(
        &self,
        restore: &Restore,
        id: &str,
        commits: &[Option<u64>],
    ) -> Result<(), Error> {
        // As in Kafka's protocol, -1 stands for no commit.
        let offsets = commits.iter().map(|commit| commit.map_or(-1, u64::cast_signed));
        let offsets = Vec::from_iter(offsets);
        let path = restore_path(restore, &format!("/kafka-groups/{}", encode(id)));
        self.call_with(Method::PUT, &path, &offsets).await
    }

    /// Sets who uses the names of the stream's groups and named subscriptions.
    pub async fn restore_group_names(&self, restore: &Restore, names: &GroupNames) -> Result<(), Error> {
        self.call_with(Method::PUT, &restore_path(restore, "/group-names"), names)
            .await
    }

    /// Announces a group that share consumers use, before the shards are uploaded. It gets these settings, unless the cluster has some
    /// for its name.
    pub async fn restore_share_group(
        &self,
        restore: &Restore,
        group: &str,
        settings: &BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let path = restore_path(restore, &format!("/share-groups/{}", encode(group)));
        self.call_with(Method::PUT, &path, settings).await
    }

    /// Lets clients see the stream, once all its shards are uploaded.
    pub async fn finish_restore(&self, restore: &Restore) -> Result<(), Error> {
        self.call(Method::POST, &restore_path(restore, "/finish")).await
    }

    /// Cancels the restore of a stream; with an `incarnation`, only that one. The broker responds with 404 if there is none.
    pub async fn cancel_restore(&self, name: &str, incarnation: Option<&str>) -> Result<(), Error> {
        let query = incarnation.map(|incarnation| format!("?incarnation={}", encode(incarnation)));
        self.call(
            Method::DELETE,
            &(paths::restore(name) + &query.unwrap_or_default()),
        )
        .await
    }

    /// The clients of all brokers.
    pub async fn clients(&self) -> Result<ClientList, Error> {
        self.get(paths::CLIENTS).await
    }

    /// The configuration of authentication.
    pub async fn authentication(&self) -> Result<AuthenticationResponse, Error> {
        self.get(paths::AUTHENTICATION).await
    }

    /// Replaces the configuration of authentication. The request has the JSON of a [`PutAuthentication`](crate::PutAuthentication).
    pub async fn put_authentication(
        &self,
        request: &(impl Serialize + Sync),
    ) -> Result<AuthenticationResponse, Error> {
        self.call_with(Method::PUT, paths::AUTHENTICATION, request).await
    }

    /// The limits of the cluster.
    pub async fn limits(&self) -> Result<LimitsResponse, Error> {
        self.get(paths::LIMITS).await
    }

    /// Replaces the limits of the cluster.
    pub async fn put_limits(&self, request: &PutLimits) -> Result<LimitsResponse, Error> {
        self.call_with(Method::PUT, paths::LIMITS, request).await
    }

    /// The teams and their charges.
    pub async fn teams(&self) -> Result<TeamsResponse, Error> {
        self.get(paths::TEAMS).await
    }

    /// Replaces all teams.
    pub async fn put_teams(&self, request: &PutTeams) -> Result<TeamsResponse, Error> {
        self.call_with(Method::PUT, paths::TEAMS, request).await
    }

    /// The unfinished transactions of Kafka's producers.
    pub async fn transactions(&self) -> Result<TransactionList, Error> {
        self.get(paths::TRANSACTIONS).await
    }

    /// Aborts an open transaction. The broker responds with 404 if there is none.
    pub async fn abort_transaction(&self, request: &AbortTransaction) -> Result<Transaction, Error> {
        let path = format!("{}/abort", paths::TRANSACTIONS);
        self.call_with(Method::POST, &path, request).await
    }

    /// The cluster as this broker sees it. A broker without peers responds with 404.
    pub async fn cluster(&self) -> Result<ClusterStatus, Error> {
        self.get(paths::CLUSTER).await
    }

    /// Makes this broker the first member of its cluster, unless it is a member already.
    pub async fn bootstrap_cluster(&self) -> Result<ClusterStatus, Error> {
        self.call(Method::POST, &format!("{}/found", paths::CLUSTER))
            .await
    }

    /// Whether this broker can stop now without costing a majority.
    pub async fn may_stop(&self) -> Result<MayStop, Error> {
        self.get(&format!("{}/may-stop", paths::CLUSTER)).await
    }

    /// Whether a member can stop now without costing a majority. It may be down.
    pub async fn member_may_stop(&self, id: &str) -> Result<MayStop, Error> {
        self.get(&(paths::member(id) + "/may-stop")).await
    }

    /// Starts to move the shards of a member to the others, or cancels that.
    pub async fn set_draining(&self, id: &str, draining: bool) -> Result<(), Error> {
        let method = if draining { Method::PUT } else { Method::DELETE };
        self.call_without_result(method, &(paths::member(id) + "/drain"))
            .await
    }

    /// Sets the zone of a member.
    pub async fn set_zone(&self, id: &str, zone: &str) -> Result<(), Error> {
        let request = PutZone {
            zone: zone.to_owned(),
        };
        self.call_with(Method::PUT, &(paths::member(id) + "/zone"), &request)
            .await
            .map(|IgnoredAny| ())
    }

    /// Sets the nodes of members in one change, so that no move is planned for a part of them.
    pub async fn set_nodes(&self, request: &PatchNodes) -> Result<(), Error> {
        self.call_with(Method::PATCH, &format!("{}/nodes", paths::CLUSTER), request)
            .await
            .map(|IgnoredAny| ())
    }

    /// Removes a member that has no logs.
    pub async fn remove_member(&self, id: &str) -> Result<(), Error> {
        self.call_without_result(Method::DELETE, &paths::member(id)).await
    }

    /// Removes a member that is down, and gives up the logs on its volume.
    pub async fn remove_lost_member(&self, id: &str) -> Result<(), Error> {
        let path = paths::member(id) + "?volumeLost=true";
        self.call_without_result(Method::DELETE, &path).await
    }

    async fn call_without_result(&self, method: Method, path: &str) -> Result<(), Error> {
        self.call(method, path).await.map(|IgnoredAny| ())
    }
}

fn owner_query(owner: &str, version: Option<u64>) -> String {
    let version = version.map(|version| format!("&catalogueVersion={version}"));
    format!("?owner={}{}", encode(owner), version.unwrap_or_default())
}

fn begin_path(name: &str, origin: u64, topic_settings: Option<&BTreeMap<String, String>>) -> String {
    let path = format!("{}?origin={origin}", paths::restore(name));
    match topic_settings {
        Some(settings) => format!(
            "{path}&topicSettings={}",
            encode(&serde_json::json!(settings).to_string())
        ),
        None => path,
    }
}

pub(crate) fn restore_path(restore: &Restore, rest: &str) -> String {
    format!(
        "{}{rest}?incarnation={}",
        paths::restore(&restore.name),
        encode(&restore.incarnation)
    )
}
