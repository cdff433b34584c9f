//! What the admin API may do and see beyond a front end.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use felix_access::Mode;
use felix_admin::{BrokerInfo, ClientList, Placement, Shard, ShardList, UdpBuffer, UdpBuffers, Upload};
use felix_catalogue::{Catalogue, ChangeError, PutAuthentication, ShardRef, hosts_coordinator};

use super::Node;
use crate::{
    auth::report,
    cluster,
    context::BrokerContext,
    net::udp::Buffer,
    peers::requests::{ListClients, ListShards},
    service::{log_health, peers::request_all_peers, shard_report},
    shards::{catalogue::CatalogueError, streams::Stream, upload, upload::UploadError},
};

impl Node {
    /// Changes the newest catalogue. `change` is called again if another broker has changed it meanwhile. Streams are changed through
    /// [`StreamManager`](crate::service::streams::StreamManager), which has their checks.
    pub async fn change_catalogue<T>(
        &self,
        change: impl FnMut(&mut Catalogue) -> Result<T, ChangeError>,
    ) -> Result<(T, Arc<Catalogue>), CatalogueError> {
        self.context.catalogue.change(change).await
    }

    /// Changes the authentication.
    pub async fn put_authentication(&self, put: PutAuthentication) -> Result<Arc<Catalogue>, CatalogueError> {
        let context = &self.context;
        context.sessions.put_authentication(&context.catalogue, put).await
    }

    /// Stops the clock of tokens and keys at a time, in seconds since 1970.
    #[cfg(feature = "test-clock")]
    pub fn set_token_time(&self, now: u64) {
        let time = &self.context.sessions.policies.fixed_time;
        time.store(now, std::sync::atomic::Ordering::Relaxed);
    }

    /// The clients of all brokers that respond.
    pub async fn list_clients(&self) -> ClientList {
        let context = &self.context;
        let mut lists = request_all_peers(context, &ListClients).await;
        lists.push(report::list_clients(&context.sessions, context.cluster.as_deref()).await);
        report::merge(lists, context.catalogue.current().members().len())
    }

    /// This broker's identity, version, socket buffers and the health of its logs. The admin API adds the limits.
    pub fn describe(&self) -> BrokerInfo {
        let broker = &self.context;
        let catalogue = broker.catalogue.current();
        let buffers = broker.buffers.load();
        let buffer = |buffer: Buffer| UdpBuffer {
            asked_bytes: buffer.asked,
            granted_bytes: buffer.granted,
        };
        let streams = broker.catalogue.streams();
        let storage = log_health::of_broker(streams);
        let is_full = storage.as_ref().is_some_and(|storage| storage.full);
        BrokerInfo {
            cluster_id: broker.identity.cluster_id.clone(),
            broker_id: broker.identity.broker_id.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_seconds: broker.clock.uptime().as_secs(),
            catalogue_version: catalogue.version(),
            authentication: Some(match catalogue.mode() {
                Mode::None => felix_admin::Mode::None,
                Mode::Audit => felix_admin::Mode::Audit,
                Mode::Token => felix_admin::Mode::Token,
            }),
            limits: None,
            udp_buffers: UdpBuffers {
                receive: buffer(buffers.receive),
                send: buffer(buffers.send),
            },
            storage,
            largest_stream: is_full.then(|| log_health::largest_stream(streams)).flatten(),
            finalized_release: catalogue.finalized_release().map(|release| release.to_string()),
            peer_cas: broker.cluster.as_ref().map(|cluster| cluster.port.trusted_cas()),
            peers_over_udp: broker
                .cluster
                .iter()
                .flat_map(|cluster| cluster.replication.peers_over_udp())
                .collect(),
        }
    }

    /// All shards of a stream. One is `waiting` if no broker reports it.
    pub async fn list_shards(&self, stream: &Stream) -> ShardList {
        let broker = &self.context;
        let mut parts = request_all_peers(broker, &ListShards(stream.name().to_string())).await;
        parts.push(shard_report::local(broker, stream).await);
        let mut reported: BTreeMap<_, _> = parts
            .into_iter()
            .flat_map(|part| part.shards)
            .map(|view| (view.shard, view))
            .collect();
        let mut placements = placements(broker, stream).into_iter().flatten();
        let shards = (0..stream.shard_count()).map(|number| {
            let shard = number as usize;
            let waiting = || Shard {
                shard,
                state: "waiting".to_owned(),
                ..Shard::default()
            };
            Shard {
                placement: placements.next(),
                ..reported.remove(&shard).unwrap_or_else(waiting)
            }
        });
        ShardList {
            shards: shards.collect(),
        }
    }

    /// Passes the log of a shard that is being restored to the broker `to`, which may be this one.
    pub async fn upload_shard(
        &self,
        to: u64,
        at: &ShardRef,
        upload: Upload,
        chunks: impl futures::Stream<Item = Result<Bytes, UploadError>>,
    ) -> Result<(), UploadError> {
        match self
            .context
            .cluster
            .as_deref()
            .filter(|cluster| cluster.node_id != to)
        {
            Some(cluster) => cluster::upload::forward(cluster, to, at, upload, chunks).await,
            None => upload::receive(&self.context.catalogue, at, upload, chunks).await,
        }
    }
}

/// One for each shard. `None` without peers, or if the stream was deleted meanwhile.
fn placements(broker: &BrokerContext, stream: &Stream) -> Option<Vec<Placement>> {
    let cluster = broker.cluster.as_ref()?;
    let catalogue = broker.catalogue.current();
    let entry = catalogue.streams().get(stream.name().as_str())?;
    let contact = |key| catalogue.members().get(&key).map(|member| &member.contact);
    let id = |key| contact(key).map(|contact| contact.id.clone());
    let leader_stays = hosts_coordinator(stream.name().as_str());
    let placements = entry
        .shards
        .iter()
        .zip(cluster.leaders_of(entry))
        .map(|(shard, leader)| Placement {
            leader: leader.and_then(id),
            leader_name: leader.and_then(contact).map(|contact| contact.name.clone()),
            preferred_leader: shard
                .replicas
                .as_ref()
                .and_then(|_| id(leader.filter(|_| leader_stays).unwrap_or(shard.broker))),
            replicas: shard.holders().filter_map(id).collect(),
            moving: shard.is_moving(),
            incarnation: stream.incarnation_of(shard.incarnation_version).to_string(),
        });
    Some(placements.collect())
}
