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
use tokio::{net, sync::mpsc, task::JoinSet, time};

use super::Cluster;
use crate::{
    base::fatal::essential,
    peers::{
        join_error::{Hindrance, Source},
        links::Link,
        port::LINK_WINDOW,
        protocol::{self, MAX_REQUEST_BYTES, Opening, PeerHello, Pulse, REQUEST_TIMEOUT},
        rejection::{PeerRejection, RejectionCode},
    },
};

/// While a broker is missing, names are resolved and addresses are tried at this interval.
const PAUSE: Duration = Duration::from_millis(500);
/// An address that has refused this broker, or is its own, is left alone for so long.
const PAUSE_AFTER_REBUFF: Duration = Duration::from_secs(3);
/// A link that has nothing else to carry gets a pulse at this interval.
const PULSE: Duration = Duration::from_secs(1);
/// While nobody answers, a further handshake is begun at this interval, because each repeats its first packet ever more seldom.
const KNOCK: Duration = Duration::from_millis(400);
const MAX_ADDRESSES: usize = 64;
/// Further messages for one peer are dropped. The group repeats what matters.
const MAX_OUTBOX: usize = 32;

pub(crate) async fn run(cluster: &Arc<Cluster>) {
    let (mut lookups, mut links) = (JoinSet::new(), JoinSet::new());
    let (mut resolving, mut dialled) = (HashSet::new(), HashMap::<_, time::Instant>::new());
    let (mut rounds, mut catalogue) = (time::interval(PAUSE), cluster.watch());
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

/// Where the brokers may be to which there is no link.
fn wanted(cluster: &Cluster) -> BTreeSet<String> {
    let catalogue = cluster.catalogue();
    let members = catalogue
        .members()
        .iter()
        .map(|(key, member)| (*key, member.contact.peer_address.clone()));
    let missing = members
        .chain(cluster.peers.addresses())
        .filter(|(key, _)| !cluster.is_reached(*key));
    let mut names: BTreeSet<String> = missing.map(|(_, address)| address).collect();
    // A broker that knows only itself may have a disk from before the others came.
    if !names.is_empty() || catalogue.members().len() <= 1 {
        names.extend(cluster.join.iter().cloned());
    }
    names
}

async fn resolve(cluster: Arc<Cluster>, name: String) -> (String, Vec<SocketAddr>) {
    let found = net::lookup_host(name.clone()).await.map_err(|error| {
        cluster
            .status
            .note_hindrance(Source::Failure, format!("{name}: {error}"))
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
    match greet(&cluster, address).await {
        Ok((other, connection, send)) => carry(&cluster, &other, connection, send).await,
        Err(error) => {
            // The own address may be in the list, so it is only worth a word if there is nothing else.
            let is_itself = error
                .downcast_ref::<PeerRejection>()
                .is_some_and(|rebuff| rebuff.code() == RejectionCode::Itself);
            if !is_itself
                || (cluster.status.hindrance().reason().is_none() && cluster.peers.addresses().is_empty())
            {
                let is_answer = error.is::<PeerRejection>() && !is_itself;
                let source = if is_answer {
                    Source::Answer
                } else {
                    Source::Failure
                };
                cluster
                    .status
                    .note_hindrance(source, format!("{address}: {error:#}"));
            }
            if error.is::<PeerRejection>() {
                time::sleep(PAUSE_AFTER_REBUFF).await;
            }
        }
    }
    address
}

/// Gives the outcome of the first handshake that ends.
async fn connect(cluster: &Cluster, address: SocketAddr) -> anyhow::Result<Connection> {
    let mut handshakes = FuturesUnordered::new();
    loop {
        handshakes.push(cluster.port.connect(address, LINK_WINDOW));
        if let Ok(Some(outcome)) = time::timeout(KNOCK, handshakes.next()).await {
            return outcome.inspect(Connection::prefer);
        }
    }
}

async fn greet(
    cluster: &Cluster,
    address: SocketAddr,
) -> anyhow::Result<(PeerHello, Connection, SendStream)> {
    let connection = connect(cluster, address).await?;
    let own = cluster.greeting();
    let exchange = async {
        let (mut send, mut recv) = connection.open_bi().await?;
        protocol::write(&mut send, &Opening::Link(own.clone())).await?;
        anyhow::Ok((
            send,
            protocol::read::<Result<PeerHello, PeerRejection>>(&mut recv, MAX_REQUEST_BYTES).await?,
        ))
    };
    // The peer may first have to wait for this broker's former process.
    let (send, answer) = time::timeout(2 * REQUEST_TIMEOUT, exchange)
        .await
        .context("the peer does not greet")??;
    // What was said of a broker before it founded the cluster no longer holds.
    if let Err(rebuff) = &answer
        && rebuff.is_final
        && own.founding == cluster.catalogue().bootstrap_id()
    {
        cluster.status.refuse(rebuff);
    }
    let other = answer?;
    cluster
        .peers
        .meet(&cluster.greeting(), &other, &cluster.catalogue())
        .await?;
    Ok((other, connection, send))
}

async fn carry(cluster: &Cluster, other: &PeerHello, connection: Connection, mut send: SendStream) {
    let (outbox, mut messages) = mpsc::channel(MAX_OUTBOX);
    let link = Link {
        connection: connection.clone(),
        boot_id: other.run,
        level: other.level,
        outbox,
    };
    let key = protocol::node_id_of(&other.contact.id);
    if let Err(first) = cluster.peers.add_link(key, link) {
        drop((connection, send));
        first.connection.closed().await;
        return;
    }
    *cluster.status.hindrance() = Hindrance::default();
    let peer = &other.contact.name;
    tracing::info!(peer, address = %connection.remote_address(), "a peer is reached");
    let pulses = async {
        let mut next = Some(Vec::new());
        while let Some(message) = next {
            let pulse = Pulse {
                founding: cluster.catalogue().bootstrap_id(),
                syncs: cluster.peers.own_syncs(),
                message,
            };
            pulse.write(&mut send).await?;
            next = time::timeout(PULSE, messages.recv())
                .await
                .unwrap_or(Some(Vec::new()));
        }
        anyhow::Ok(())
    };
    let replication = async {
        cluster.status.until_serving().await;
        let sending = Arc::clone(&cluster.replication).send_over(key, connection.clone());
        cluster
            .port
            .run(sending)
            .await
            .context("replication has failed")?
    };
    let reason = tokio::select! {
        reason = connection.closed() => reason.into(),
        Err(error) = pulses => error,
        Err(error) = replication, if other.level >= felix_catalogue::REPLICATION_LEVEL => error,
    };
    connection.close(felix_quic::VarInt::default(), b"");
    tracing::warn!(peer, %reason, "the link to a peer is lost");
}
