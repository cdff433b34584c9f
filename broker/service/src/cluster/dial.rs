//! Finds the other brokers and keeps a link to each.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use anyhow::Context;
use felix_quic::{Connection, SendStream};
use futures::{StreamExt, stream::FuturesUnordered};
use tokio::{
    net,
    sync::{Semaphore, mpsc},
    task::JoinSet,
    time,
};

use super::Cluster;
use crate::{
    base::fatal::essential,
    peers::{
        join_error::{JoinError, Source},
        links::{Link, MAX_RELAY_HANDSHAKES},
        port::LINK_WINDOW,
        protocol::{
            self, CatalogueMessage, MAX_REQUEST_BYTES, Opening, PeerHello, REQUEST_TIMEOUT, RecordsOpening,
        },
        rejection::{PeerRejection, RejectionCode},
    },
};

/// While a broker is missing, names are resolved and addresses are tried at this interval.
const PAUSE: Duration = Duration::from_millis(500);
/// The pause before an address is dialled again that has rejected this broker, or is its own.
const PAUSE_AFTER_REJECTION: Duration = Duration::from_secs(3);
/// An idle link carries an empty [`CatalogueMessage`] at this interval.
const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// While nobody responds, another handshake is begun at this interval, because each one retransmits with exponential back-off.
const HANDSHAKE_INTERVAL: Duration = Duration::from_millis(400);
const MAX_ADDRESSES: usize = 64;
/// Maximum number of Raft messages that wait for one peer. Further ones are dropped, and Raft retransmits what matters.
const MAX_OUTBOX: usize = 32;

pub(crate) async fn run(cluster: &Arc<Cluster>) {
    let mut lookups = JoinSet::new();
    let mut links = JoinSet::new();
    let mut resolving = HashSet::new();
    let mut dialled = HashMap::<_, time::Instant>::new();
    let mut rounds = time::interval(PAUSE);
    let mut catalogue = cluster.watch();
    rounds.set_missed_tick_behavior(time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = rounds.tick() => {}
            Ok(()) = catalogue.changed() => {}
            () = cluster.peers.changed.notified() => {}
            Some(Ok(address)) = links.join_next() => {
                // Only an address that fails quickly has to wait for the next round.
                if dialled.remove(&address).is_none_or(|since| since.elapsed() < PAUSE) {
                    continue;
                }
            }
            Some(Ok((name, addresses))) = lookups.join_next() => {
                resolving.remove(&name);
                for address in addresses {
                    if dialled.len() < MAX_ADDRESSES && !dialled.contains_key(&address) {
                        dialled.insert(address, time::Instant::now());
                        links.spawn(essential("link", keep_link(Arc::clone(cluster), address)));
                    }
                }
                continue;
            }
        }
        for name in wanted(cluster) {
            if resolving.insert(name.clone()) {
                lookups.spawn(essential("name lookup", resolve(Arc::clone(cluster), name)));
            }
        }
    }
}

/// The names and addresses at which brokers without a link may be found.
fn wanted(cluster: &Cluster) -> BTreeSet<String> {
    let catalogue = cluster.catalogue();
    let members = catalogue
        .members()
        .iter()
        .map(|(node_id, member)| (*node_id, member.contact.peer_address.clone()));
    let missing = members
        .chain(cluster.peers.addresses())
        .filter(|(node_id, _)| !cluster.is_reached(*node_id));
    let mut names: BTreeSet<String> = missing.map(|(_, address)| address).collect();
    // A broker that knows only itself may have been started from a volume snapshot that was taken before the others joined.
    if !names.is_empty() || catalogue.members().len() <= 1 {
        names.extend(cluster.join.iter().cloned());
    }
    names
}

async fn resolve(cluster: Arc<Cluster>, name: String) -> (String, Vec<SocketAddr>) {
    let found = net::lookup_host(name.clone()).await.map_err(|error| {
        cluster
            .status
            .record_join_error(Source::Failure, format!("{name}: {error}"))
    });
    (
        name,
        found
            .into_iter()
            .flatten()
            .filter_map(|address| cluster.port.reachable(address))
            .collect(),
    )
}

/// Returns the address when it may be dialled again.
async fn keep_link(cluster: Arc<Cluster>, address: SocketAddr) -> SocketAddr {
    match exchange_hellos(&cluster, address).await {
        Ok((other, connection, send)) => run_link(&cluster, &other, connection, send).await,
        Err(error) => {
            // `join` may contain the broker's own address. That is reported only if there is no other error and no peer.
            let is_itself = error
                .downcast_ref::<PeerRejection>()
                .is_some_and(|rejection| rejection.code == RejectionCode::Itself);
            if !is_itself
                || (cluster.status.join_error().reason().is_none() && cluster.peers.addresses().is_empty())
            {
                let is_response = error.is::<PeerRejection>() && !is_itself;
                let source = if is_response {
                    Source::Response
                } else {
                    Source::Failure
                };
                cluster
                    .status
                    .record_join_error(source, format!("{address}: {error:#}"));
            }
            if error.is::<PeerRejection>() {
                time::sleep(PAUSE_AFTER_REJECTION).await;
            }
        }
    }
    address
}

/// Returns the outcome of the first handshake that ends.
async fn connect(cluster: &Cluster, address: SocketAddr) -> anyhow::Result<Connection> {
    let mut handshakes = FuturesUnordered::new();
    loop {
        handshakes.push(cluster.port.connect(address, LINK_WINDOW));
        if let Ok(Some(outcome)) = time::timeout(HANDSHAKE_INTERVAL, handshakes.next()).await {
            return outcome.inspect(Connection::prefer);
        }
    }
}

async fn exchange_hellos(
    cluster: &Cluster,
    address: SocketAddr,
) -> anyhow::Result<(PeerHello, Connection, SendStream)> {
    let connection = connect(cluster, address).await?;
    let own = cluster.hello();
    let exchange = async {
        let (mut send, mut recv) = connection.open_bi().await?;
        protocol::write(&mut send, &Opening::Link(own.clone())).await?;
        anyhow::Ok((
            send,
            protocol::read::<Result<PeerHello, PeerRejection>>(&mut recv, MAX_REQUEST_BYTES).await?,
        ))
    };
    // The peer may first have to wait for a ping to this broker's former process to time out.
    let (send, response) = time::timeout(2 * REQUEST_TIMEOUT, exchange)
        .await
        .context("the peer sends no hello")??;
    // A rejection no longer holds if this broker has bootstrapped the cluster since it sent its hello.
    if let Err(rejection) = &response
        && rejection.is_final
        && own.bootstrap_id == cluster.catalogue().bootstrap_id()
    {
        cluster.status.refuse(rejection);
    }
    let other = response?;
    cluster
        .peers
        .accept_hello(&cluster.hello(), &other, &cluster.catalogue())
        .await?;
    Ok((other, connection, send))
}

async fn run_link(cluster: &Cluster, other: &PeerHello, connection: Connection, mut send: SendStream) {
    let (outbox, mut messages) = mpsc::channel(MAX_OUTBOX);
    let link = Link {
        connection: connection.clone(),
        boot_id: other.boot_id,
        level: other.level,
        outbox,
        relay_handshakes: Arc::new(Semaphore::new(MAX_RELAY_HANDSHAKES)),
    };
    let node_id = protocol::node_id_of(&other.contact.id);
    if let Err(first) = cluster.peers.add_link(node_id, link) {
        drop((connection, send));
        first.connection.closed().await;
        return;
    }
    *cluster.status.join_error() = JoinError::default();
    let peer = &other.contact.name;
    tracing::info!(peer, address = %connection.remote_address(), "a peer is reached");
    let catalogue_messages = async {
        let mut next = Some(Vec::new());
        while let Some(message) = next {
            let framed = CatalogueMessage {
                bootstrap_id: cluster.catalogue().bootstrap_id(),
                syncs: cluster.peers.own_syncs(),
                message,
            };
            framed.write(&mut send).await?;
            next = time::timeout(KEEP_ALIVE, messages.recv())
                .await
                .unwrap_or(Some(Vec::new()));
        }
        anyhow::Ok(())
    };
    let replication = async {
        cluster.status.until_serving().await;
        let over_tcp = other.listens_on_tcp.then_some(RecordsOpening {
            from: cluster.node_id,
            boot_id: cluster.started.boot_id,
            to: node_id,
        });
        let sending =
            Arc::clone(&cluster.replication).send_over(node_id, peer.clone(), connection.clone(), over_tcp);
        cluster
            .port
            .run(sending)
            .await
            .context("replication has failed")?
    };
    let reason = tokio::select! {
        reason = connection.closed() => reason.into(),
        Err(error) = catalogue_messages => error,
        Err(error) = replication => error,
    };
    connection.close(felix_quic::VarInt::default(), b"");
    tracing::warn!(peer, %reason, "the link to a peer is lost");
}
