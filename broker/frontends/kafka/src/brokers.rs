//! The brokers as Kafka's clients know them. Each tells its address in its hello to the others, so the catalogue stores nothing.

use std::sync::Once;

use felix_catalogue::kafka_node_id;
use felix_kafka_protocol::messages::metadata::Broker;

use super::{
    client::{Client, Peer},
    context::KafkaContext,
};

/// The brokers that listen for Kafka's clients, and that this one reaches. They include this broker.
pub(super) fn list(client: &Client) -> Vec<Broker> {
    let Some(cluster) = client.broker.cluster() else {
        return Vec::from_iter(find(client, 0));
    };
    let catalogue = cluster.catalogue();
    catalogue
        .members()
        .keys()
        .filter_map(|id| find(client, *id))
        .collect()
}

/// The broker with this node id of the catalogue, if it is one of the [`list`].
pub(super) fn find(client: &Client, id: u64) -> Option<Broker> {
    let cluster = client.broker.cluster();
    let (host, port) = if id == client.broker.catalogue().streams().broker() {
        own_address(client)?
    } else if client.peer.external.is_some() {
        let (external, _) = cluster?.kafka_external(id)?;
        (external.host, external.port)
    } else {
        split(&cluster?.kafka_address(id)?)?
    };
    let rack = cluster.and_then(|cluster| cluster.catalogue().members().get(&id)?.zone.clone());
    Some(Broker {
        node_id: kafka_node_id(id),
        host,
        port,
        rack,
    })
}

/// This broker, for a client that is told of no other one.
pub(super) fn only_own(context: &KafkaContext, peer: &Peer) -> Broker {
    let advertised = context.advertised.as_deref().and_then(split);
    let (host, port) = advertised.unwrap_or_else(|| peer.connected_to.clone());
    Broker {
        node_id: kafka_node_id(context.broker.catalogue().streams().broker()),
        host,
        port,
        rack: None,
    }
}

fn own_address(client: &Client) -> Option<(String, u16)> {
    static TOLD: Once = Once::new();
    if let Some(external) = &client.peer.external {
        return Some((external.own.host.clone(), external.own.port));
    }
    if let Some(address) = &client.context.advertised {
        return split(address);
    }
    let (host, port) = client.peer.connected_to.clone();
    // No request names the address that the client has dialled, so the broker cannot tell whether a port is mapped.
    TOLD.call_once(|| {
        tracing::info!(
            client = %client.peer.socket.address, host, port,
            "a Kafka client is told to connect to this host and port; if it cannot, as behind a mapped port, set kafka_advertised_address to its bootstrap address"
        );
    });
    Some((host, port))
}

fn split(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}
