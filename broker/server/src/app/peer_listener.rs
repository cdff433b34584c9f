//! Lets peers in, and serves their links and the clients that they pass on.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, ensure};
use felix_catalogue_raft::SyncCounter;
use felix_quic::{Connection, Incoming, RecvStream, SendStream, VarInt};
use felix_wire::ErrorCode;
use serde_json::{Value, json};
use tokio::{task::JoinSet, time};

use crate::{
    admin::api,
    app::broker::Broker,
    base::{
        limiter::{Limiter, Permit},
        metrics::Limit,
        request_error::RequestError,
    },
    clients::connection,
    cluster::{
        Cluster, MemberState,
        bulk::{self, MAX_TRANSFERS},
        replica_status::own_status,
    },
    net::lanes::Lane,
    peers::{
        port::LINK_WINDOW,
        protocol::{self, Answer, MAX_REQUEST_BYTES, Opening, PeerHello, Pulse, Request, SHORT_TIMEOUT},
        replication::Inlet,
    },
    subscriptions::{name_recovery, named},
};

const MAX_HANDSHAKES: usize = 32;
/// With more handshakes under way, a sender has to prove its address first.
const RETRY_ABOVE: usize = 4;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// This is enough for each broker and its former process, and for some that wait.
const MAX_LINKS: usize = 32;
/// So many requests of one peer are served at once.
const MAX_REQUESTS: usize = 64;

pub(super) async fn run(cluster: &Arc<Cluster>, broker: &Arc<Broker>) {
    let (handshakes, links) = (Limiter::new(MAX_HANDSHAKES), Limiter::new(MAX_LINKS));
    let transfers = Limiter::new(MAX_TRANSFERS);
    let mut tasks = JoinSet::new();
    while let Some(incoming) = cluster.port.endpoint.accept().await {
        while tasks.try_join_next().is_some() {}
        if handshakes.count() >= RETRY_ABOVE && !incoming.remote_address_validated() {
            incoming.retry();
        } else if let Some(handshake) = handshakes.enter() {
            let host = Host {
                cluster: Arc::clone(cluster),
                broker: Arc::clone(broker),
                links: links.clone(),
                transfers: transfers.clone(),
            };
            tasks.spawn(async move {
                let peer = incoming.remote_address();
                if let Err(error) = host.admit(incoming, handshake).await {
                    host.broker.metrics.cluster.peers_refused.inc();
                    tracing::debug!(%peer, %error, "a peer is refused");
                }
            });
        } else {
            incoming.ignore();
        }
    }
}

#[derive(Clone)]
struct Host {
    cluster: Arc<Cluster>,
    broker: Arc<Broker>,
    links: Limiter,
    transfers: Limiter,
}

impl Host {
    async fn admit(&self, incoming: Incoming, handshake: Permit) -> anyhow::Result<()> {
        let opened = async {
            let connection = incoming.accept(None)?.established().await?;
            let (send, mut recv) = connection.accept_bi().await?;
            anyhow::Ok((
                protocol::read(&mut recv, MAX_REQUEST_BYTES).await?,
                connection,
                send,
                recv,
            ))
        };
        let (opening, connection, mut send, recv) = time::timeout(HANDSHAKE_TIMEOUT, opened).await??;
        drop(handshake);
        let other = match opening {
            Opening::Link(other) => other,
            Opening::Bulk(opening) => {
                let Some(_place) = self.transfers.enter() else {
                    connection.close(
                        VarInt::default(),
                        b"the broker serves as many transfers as it may",
                    );
                    return Ok(());
                };
                return bulk::serve_bulk(
                    &self.cluster,
                    &self.broker.catalogue,
                    &self.broker.pace,
                    &connection,
                    opening,
                    (send, recv),
                )
                .await;
            }
            Opening::Client { address, owner } => {
                if let Err(refused) = self.serve_client(&connection, address, owner) {
                    refused.close(&connection);
                }
                return Ok(());
            }
        };
        let _place = self.links.enter().context("there are too many links")?;
        let own = self.cluster.greeting();
        let met = self
            .cluster
            .peers
            .meet(&own, &other, &self.cluster.catalogue())
            .await;
        protocol::write(&mut send, &met.as_ref().map(|_| &own)).await?;
        send.finish();
        match met {
            Ok(key) => self.serve_link(&connection, key, &other, recv).await,
            Err(rebuff) => {
                time::timeout(SHORT_TIMEOUT, connection.closed()).await.ok();
                if rebuff.is_final {
                    tracing::warn!(
                        peer = other.contact.name,
                        reason = rebuff.reason,
                        "the data directory of a peer is refused"
                    );
                }
                ensure!(other.run == own.run, rebuff);
            }
        }
        Ok(())
    }

    /// Serves a client that another broker passes on like any other: it takes a place, and has to show its own token.
    fn serve_client(
        &self,
        connection: &Connection,
        address: SocketAddr,
        owner: u64,
    ) -> Result<(), RequestError> {
        let broker = &self.broker;
        if owner != self.cluster.node_id || !broker.readiness.is_ready() {
            return Err(not_serving());
        }
        let Some(place) = broker.connections.take_place() else {
            broker.limits.note_refusal(Limit::Connections);
            return Err(RequestError::new(
                ErrorCode::Overloaded,
                "the shard's broker has as many connections as it may",
            ));
        };
        let seat = broker.lobby.pass(address.ip(), place);
        let of = u8::try_from(broker.lanes.len()).unwrap_or(u8::MAX);
        let lane = Lane {
            index: rand::random_range(0..of),
            of,
        };
        let entered = broker.connections.enter(connection, lane, seat.place());
        broker.lanes[usize::from(lane.index)].spawn(connection::serve(
            Arc::clone(&broker.clients),
            connection.clone(),
            entered,
            seat,
            Some(address),
        ));
        Ok(())
    }

    async fn serve_link(&self, connection: &Connection, key: u64, other: &PeerHello, recv: RecvStream) {
        connection.prefer();
        connection.set_receive_window(LINK_WINDOW.into());
        connection.set_send_window(LINK_WINDOW.into());
        let requests = async {
            let mut tasks = JoinSet::new();
            while let Ok(stream) = connection.accept_bi().await {
                while tasks.try_join_next().is_some() {}
                if tasks.len() >= MAX_REQUESTS {
                    tasks.join_next().await;
                }
                tasks.spawn(
                    self.clone()
                        .serve_request(connection.clone(), key, other.clone(), stream),
                );
            }
        };
        tokio::select! {
            () = requests => {}
            Err(error) = self.take_pulses(key, other, recv) => connection.close(VarInt::default(), error.to_string().as_bytes()),
        }
    }

    async fn take_pulses(&self, key: u64, other: &PeerHello, mut recv: RecvStream) -> anyhow::Result<()> {
        let cluster = &self.cluster;
        loop {
            let Pulse {
                founding,
                syncs,
                message,
            } = Pulse::read(&mut recv).await?;
            // Either side may have changed since the greeting. The next one says what is wrong.
            let catalogue = cluster.catalogue();
            let is_empty = catalogue.version() == 1;
            let is_other_empty = founding == 0 && !other.has_catalogue;
            ensure!(
                is_empty || is_other_empty || founding == catalogue.bootstrap_id(),
                "the catalogues are not the same"
            );
            ensure!(!catalogue.has_removed(key), "the broker was removed");
            ensure!(
                cluster.peers.record_message(
                    key,
                    SyncCounter {
                        boot_id: other.run,
                        syncs
                    }
                ),
                "another process has this id now"
            );
            if is_empty && founding != 0 {
                cluster.peers.note_member(key);
            }
            if !message.is_empty() {
                cluster.keeper.receive(key, message);
            }
        }
    }

    async fn serve_request(
        self,
        connection: Connection,
        key: u64,
        other: PeerHello,
        (mut send, mut recv): (SendStream, RecvStream),
    ) -> anyhow::Result<()> {
        let (syncs, request) = protocol::read(&mut recv, MAX_REQUEST_BYTES).await?;
        ensure!(self.cluster.peers.record_message(
            key,
            SyncCounter {
                boot_id: other.run,
                syncs
            }
        ));
        if let Request::Replicate(kind) = request {
            let cluster = &self.cluster;
            cluster.status.until_serving().await;
            let inlet = Inlet {
                replication: Arc::clone(&cluster.replication),
                peer: key,
                run: other.run,
                connection,
                kind,
            };
            // It outlives this task, so that the last messages of a link are read too.
            let reading = cluster
                .status
                .refused
                .clone()
                .run_until_cancelled_owned(inlet.serve(send, recv));
            cluster.port.runtime().spawn(reading);
            return Ok(());
        }
        let answer: Answer<Value> = tokio::select! {
            answer = self.answer(key, &other, request) => answer.map_err(|refused| (refused.refusal.code.to_wire(), refused.message)),
            () = send.stopped() => return Ok(()),
        };
        protocol::write(&mut send, &answer).await
    }

    async fn answer(&self, key: u64, other: &PeerHello, request: Request) -> Result<Value, RequestError> {
        match request {
            Request::Ping | Request::Replicate(_) => {}
            _ if self.cluster.state() != MemberState::Serving => return Err(not_serving()),
            Request::Follow { version } => self
                .broker
                .catalogue
                .until_applied(version)
                .await
                .ok_or_else(not_serving)?,
            Request::Join => {
                let admitted = self
                    .broker
                    .catalogue
                    .change(|next| {
                        next.check_can_join(other.level)?;
                        next.admit(key, &other.contact)
                    })
                    .await;
                admitted.map_err(|error| RequestError::new(ErrorCode::Forbidden, error.to_string()))?;
            }
            Request::Claim {
                stream,
                incarnation,
                name,
                generation,
            } => {
                return named::creator_for_peer(
                    &self.broker.clients.subscription_context,
                    (&stream, &incarnation),
                    &name,
                    generation,
                )
                .await
                .map(Value::from);
            }
            Request::BrokerStatus { version } => {
                self.broker
                    .catalogue
                    .until_applied(version)
                    .await
                    .ok_or_else(not_serving)?;
                return Ok(json!(own_status(&self.cluster, &self.broker.catalogue)));
            }
            Request::WholeShards => {
                return Ok(own_status(&self.cluster, &self.broker.catalogue)
                    .fully_replicated_shards()
                    .into());
            }
            Request::Traces {
                stream,
                incarnation,
                name,
            } => {
                return Ok(json!(name_recovery::traces(
                    &self.broker.clients.subscription_context,
                    (&stream, &incarnation),
                    &name
                )));
            }
            Request::Admin(question) => return api::answer_peer(&self.broker.admin, &question).await,
        }
        Ok(Value::Null)
    }
}

fn not_serving() -> RequestError {
    RequestError::new(
        ErrorCode::NotLeader,
        "a broker that is needed does not serve now; try again",
    )
}
