//! Kafka's clients behind one load balancer reach each broker through any other, by the server name in their TLS hello.

use std::{io, net::Ipv4Addr, time::UNIX_EPOCH};

use hyper::Method;
use kafka_protocol::{ResponseError, messages::ApiVersionsRequest};
use rustix::process::Signal;
use serde_json::json;
use tokio::net::TcpSocket;

use super::test_cluster::{TestCluster, until};
use crate::{
    authentication::setup::{
        self, BOTH, CHECKOUT, HOUR, KEY, claims, document, rule, set_document, start, with,
    },
    kafka::{
        access::authenticate,
        client::{Kafka, batch, tcp},
    },
    support::{STREAM, metric, until_metric, within},
};

const KAFKA_PORT: u16 = 15_002;
const EXTERNAL_PORT: u16 = 15_003;
const BOOTSTRAP: &str = "bootstrap.kafka.test";
/// No broker has this address.
const CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 77);
const RELAYED: &str = "felix_kafka_relayed_connections";

fn name(number: u8) -> String {
    format!("b{number}.kafka.test")
}

fn closed(reason: &str) -> String {
    format!(r#"felix_kafka_closed_connections_total{{reason="{reason}"}}"#)
}

async fn until_closed(cluster: &TestCluster, number: u8, reason: &str) {
    let count = async || metric(&cluster[number].metrics_text().await, &closed(reason));
    until(count, |count| *count > Some(0)).await;
}

/// Unlike an embedded broker, a process has the real clock.
fn token() -> String {
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
    KEY.sign(&with(claims(CHECKOUT), "exp", now + HOUR))
}

async fn start_broker(cluster: &mut TestCluster, number: u8) {
    for (flag, port) in [("kafka-bind", KAFKA_PORT), ("kafka-external-bind", EXTERNAL_PORT)] {
        let address = cluster.address(number, port);
        cluster.flags.insert(flag, address.to_string());
    }
    cluster.start(number).await;
}

async fn set_mode(cluster: &TestCluster, mode: &str) {
    let body = json!({ "spec": document(mode) });
    let (status, response) = cluster.change(0, Method::PUT, "authentication", Some(body)).await;
    assert!(status < 300, "{response}");
    for number in 0..3 {
        let ask = async || cluster.get(number, "broker").await["authentication"].take();
        until(ask, |present| present == mode).await;
    }
}

async fn closed_cluster(flags: &[(&'static str, &str)]) -> TestCluster {
    let mut cluster = TestCluster::new();
    for (flag, value) in [("kafka-external-address", "kafka.test:443")].iter().chain(flags) {
        cluster.flags.insert(flag, (*value).to_owned());
    }
    for number in 0..3 {
        start_broker(&mut cluster, number).await;
    }
    assert_eq!(cluster.call(0, Method::POST, "cluster/found").await.0, 200);
    cluster.until_healthy().await;
    set_mode(&cluster, "token").await;
    cluster
}

/// The load balancer has chosen the broker `through`.
async fn connect(cluster: &TestCluster, through: u8, name: &str) -> io::Result<Kafka> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((CLIENT, 0).into())?;
    let socket = within(socket.connect(cluster.address(through, EXTERNAL_PORT))).await?;
    Kafka::handshake(socket, cluster.ca.pem().as_bytes(), name).await
}

/// Tries again while the two brokers have no link.
async fn log_in(cluster: &TestCluster, through: u8, name: &str) -> Kafka {
    let mut connected = None;
    let attempt = async || {
        let kafka = connect(cluster, through, name).await;
        kafka.map(|kafka| connected = Some(kafka))
    };
    until(attempt, Result::is_ok).await.unwrap();
    let mut kafka = connected.unwrap();
    authenticate(&mut kafka, "OAUTHBEARER", &token()).await.unwrap();
    kafka
}

async fn addresses(kafka: &mut Kafka) -> Vec<String> {
    let brokers = kafka.metadata().await.brokers;
    let mut all = Vec::from_iter(brokers.iter().map(|one| format!("{}:{}", one.host, one.port)));
    all.sort();
    all
}

#[tokio::test]
async fn a_client_reaches_the_leader_through_another_broker_and_keeps_its_address() {
    let cluster = closed_cluster(&[]).await;
    let spec = json!({"class": "durable", "access": [rule("shop/*", BOTH)]});
    cluster.put_stream(0, STREAM, spec).await;
    let leader = cluster.leaders(0, STREAM).await[0];
    let other = (leader + 1) % 3;

    // A client that connects to an IP address sends no name.
    for first in [BOOTSTRAP, "kafka.test", "127.0.0.1"] {
        let mut kafka = log_in(&cluster, other, first).await;
        let all = [0, 1, 2].map(|number| name(number) + ":443");
        until(async || addresses(&mut kafka).await, |told| *told == all).await;
        let refused = Err(ResponseError::NotLeaderOrFollower);
        let produce = async || kafka.produce(&batch(0..1, 8)).await;
        until(produce, |got| *got == refused).await.unwrap_err();
    }
    until(async || cluster[other].has_warned_of("server_name"), |has| *has).await;
    let socket = tcp(cluster.address(other, KAFKA_PORT)).await;
    let inside = Kafka::handshake(socket, cluster.ca.pem().as_bytes(), "localhost").await;
    let mut inside = inside.unwrap();
    authenticate(&mut inside, "PLAIN", &token()).await.unwrap();
    assert_eq!(addresses(&mut inside).await, ["localhost:15002"; 3]);

    let mut kafka = log_in(&cluster, other, &name(leader).to_uppercase()).await;
    // This batch is larger than the buffers of the relay.
    let stored = until(async || kafka.produce(&batch(0..8, 100_000)).await, Result::is_ok).await;
    assert_eq!(stored, Ok(0));
    assert_eq!(kafka.read_all().await, Vec::from_iter(0..8));
    assert_eq!(cluster.metric(other, RELAYED).await, 1);
    assert!(cluster.metric(other, "felix_kafka_relayed_bytes_total").await > 1_500_000);
    drop(inside);
    cluster.until_metric(other, "felix_kafka_connections", 0).await;
    let clients = cluster.get(leader, "clients").await.to_string();
    assert!(clients.contains(&CLIENT.to_string()), "{clients}");
    drop(kafka);
    cluster.until_metric(other, RELAYED, 0).await;
    cluster.until_metric(leader, "felix_kafka_connections", 0).await;

    assert!(connect(&cluster, other, "b7.kafka.test").await.is_err());
    until_closed(&cluster, other, "unknown_broker").await;
    let mut plaintext = Kafka::connect(cluster.address(other, EXTERNAL_PORT)).await;
    plaintext.send_bytes(&[0; 10]).await;
    until_closed(&cluster, other, "tls").await;

    let mut anonymous = connect(&cluster, other, &name(leader)).await.unwrap();
    anonymous.send_fetch(0, 0, 1).await;
    assert!(anonymous.is_closed().await);
    let mut kafka = log_in(&cluster, other, &name(leader)).await;
    set_mode(&cluster, "audit").await;
    assert!(kafka.is_closed().await);
    assert!(connect(&cluster, other, BOOTSTRAP).await.is_err());
    until_closed(&cluster, other, "no_tokens").await;
}

#[tokio::test]
async fn a_relayed_connection_ends_with_either_broker_and_no_broker_stands_in_for_another() {
    let mut cluster = closed_cluster(&[]).await;
    let mut through_it = log_in(&cluster, 0, &name(1)).await;
    let mut to_it = log_in(&cluster, 1, &name(0)).await;
    cluster.stop(0).await;
    assert!(through_it.is_closed().await && to_it.is_closed().await);
    // franz-go tries again after a reset, but not after an orderly end.
    let refused = connect(&cluster, 1, &name(0)).await.err().unwrap();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionReset);

    // The new process has a new key.
    start_broker(&mut cluster, 0).await;
    let mut kafka = log_in(&cluster, 1, &name(0)).await;
    // Like a machine that has died, it closes no socket.
    cluster.signal(0, Signal::STOP);
    assert!(kafka.is_closed().await);
    cluster.until_metric(1, RELAYED, 0).await;
}

#[tokio::test]
async fn connections_that_never_log_in_give_way_to_a_client_with_a_token() {
    // Each broker relays 20 connections, and lets 5 relayed ones wait for their login.
    let cluster = closed_cluster(&[("max-connections", "40")]).await;
    let mut early = [
        log_in(&cluster, 0, &name(1)).await,
        log_in(&cluster, 0, &name(2)).await,
    ];
    let mut silent = Vec::new();
    // Behind a node port, all clients have the same address.
    for number in [1, 2].repeat(20) {
        silent.push(connect(&cluster, 0, &name(number)).await.unwrap());
    }
    let mut talkative = connect(&cluster, 0, &name(2)).await.unwrap();
    for _ in 0..9 {
        talkative.send(&ApiVersionsRequest::default(), 0).await;
    }
    until_closed(&cluster, 2, "unauthenticated").await;
    let mut late = connect(&cluster, 0, &name(1)).await.unwrap();
    authenticate(&mut late, "PLAIN", &token()).await.unwrap();
    for kafka in &mut early {
        kafka.metadata().await;
    }
    // The three clients, and five silent connections for each of the two brokers, of which the last client has displaced one.
    until(
        async || cluster.metric(0, RELAYED).await,
        |relayed| *relayed <= 12,
    )
    .await;
}

#[tokio::test]
async fn a_broker_in_a_new_domain_and_on_all_addresses_is_reached_through_the_others() {
    let mut cluster = closed_cluster(&[]).await;
    cluster.stop(0).await;
    let refused = connect(&cluster, 1, "b0.new.test").await.err().unwrap();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionReset);
    for (flag, value) in [
        ("kafka-bind", cluster.address(0, KAFKA_PORT).to_string()),
        ("kafka-external-bind", "0.0.0.0:0".to_owned()),
        ("kafka-external-address", "new.test:443".to_owned()),
    ] {
        cluster.flags.insert(flag, value);
    }
    cluster.start(0).await;
    let _kafka = log_in(&cluster, 1, "b0.new.test").await;
    assert_eq!(cluster.metric(1, RELAYED).await, 1);
    assert_eq!(cluster.metric(0, "felix_kafka_connections").await, 1);
}

#[tokio::test]
async fn a_broker_without_peers_serves_every_name_once_it_checks_tokens() {
    let network = TestCluster::new();
    let address = network.address(0, EXTERNAL_PORT);
    let broker = start(|config| {
        config.settings.kafka_bind = Some(network.address(0, KAFKA_PORT));
        config.settings.kafka_external_bind = Some(address);
        config.settings.kafka_external_address = Some("kafka.test:30092".to_owned());
    })
    .await;
    let connect = async |name: &str| Kafka::handshake(tcp(address).await, broker.ca_pem(), name).await;
    assert!(connect(BOOTSTRAP).await.is_err());
    until_metric(&broker, &closed("no_tokens"), |count| count == 1).await;
    set_document(&broker, document("token")).await;
    for name in [BOOTSTRAP, "broker.kafka.test", "b1.kafka.test"] {
        let mut kafka = connect(name).await.unwrap();
        authenticate(&mut kafka, "PLAIN", &setup::token(CHECKOUT))
            .await
            .unwrap();
        assert_eq!(addresses(&mut kafka).await, ["broker.kafka.test:30092"]);
    }
}
