//! A broker rejects wrong cluster settings, and connections to its peer port that are not from its cluster.

use std::{
    fs,
    net::{SocketAddr, UdpSocket},
    sync::Arc,
};

use hyper::Method;
use quinn::{ConnectionError, Endpoint, crypto::rustls::QuicClientConfig};
use serde_json::json;

use super::test_cluster::{CLIENT_PORT, PEER_NAME, PEER_PORT, TestCluster, until};
use crate::support::{STREAM, process, tcp, within};

async fn with_one_broker() -> TestCluster {
    let mut cluster = TestCluster::new();
    start_alone(&mut cluster, 0).await;
    cluster
}

/// Starts a broker, and makes it the only member of a new cluster.
async fn start_alone(cluster: &mut TestCluster, number: u8) {
    cluster.join(&[number]);
    cluster.start(number).await;
    assert_eq!(cluster.call(number, Method::POST, "cluster/found").await.0, 200);
    cluster.until_healthy().await;
}

type ClientCertificate = Option<(rcgen::Certificate, rcgen::KeyPair)>;

async fn probe(cluster: &TestCluster, shown: ClientCertificate) -> ConnectionError {
    probe_at(cluster.address(0, PEER_PORT), cluster, shown).await
}

/// Sends garbage to a peer port, trusting the CA of `cluster`, and returns how the connection has ended.
pub(crate) async fn probe_at(
    port: SocketAddr,
    cluster: &TestCluster,
    shown: ClientCertificate,
) -> ConnectionError {
    probe_from(
        Endpoint::client(cluster.address(9, 0)).unwrap(),
        port,
        cluster,
        shown,
    )
    .await
}

async fn probe_from(
    endpoint: Endpoint,
    port: SocketAddr,
    cluster: &TestCluster,
    shown: ClientCertificate,
) -> ConnectionError {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(cluster.ca.der().clone()).unwrap();
    let builder = rustls::ClientConfig::builder_with_provider(felix_tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let mut tls = match shown {
        Some((certificate, key)) => builder
            .with_client_auth_cert(
                vec![certificate.der().clone()],
                key.serialize_der().try_into().unwrap(),
            )
            .unwrap(),
        None => builder.with_no_client_auth(),
    };
    tls.alpn_protocols = vec![b"felix-peer/1".to_vec()];
    let config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).unwrap()));
    let ended = async {
        let connection = endpoint.connect_with(config, port, PEER_NAME).unwrap().await?;
        connection.open_bi().await?.0.write_all(&[0xff; 100]).await.ok();
        Err::<(), _>(connection.closed().await)
    };
    within(ended).await.unwrap_err()
}

#[tokio::test]
async fn only_a_certificate_for_a_broker_of_this_cluster_is_let_in() {
    let cluster = with_one_broker().await;
    UdpSocket::bind(cluster.address(9, 0))
        .unwrap()
        .send_to(&[0xc3; 1200], cluster.address(0, PEER_PORT))
        .unwrap();
    let wrong = [
        cluster.certificate("client.test"),
        cluster.certificate("peer.other.felix.internal"),
        TestCluster::new().certificate(PEER_NAME),
    ];
    for shown in wrong.map(Some).into_iter().chain([None]) {
        let ended = probe(&cluster, shown).await.to_string();
        assert!(ended.contains("certificate"), "{ended}");
    }
    let ended = probe(&cluster, Some(cluster.certificate(PEER_NAME)))
        .await
        .to_string();
    assert!(!ended.contains("certificate"), "{ended}");
    until(
        async || cluster.metric(0, "felix_peers_refused_total").await,
        |refused| *refused >= 5,
    )
    .await;
    cluster.put_stream(0, STREAM, json!({})).await;
}

#[tokio::test]
async fn the_same_certificate_is_needed_over_tcp() {
    let mut cluster = TestCluster::new();
    cluster.takes_tcp_ports = false;
    cluster.start(0).await;
    let port = cluster.address(0, PEER_PORT);
    for (shown, is_refused) in [
        (None, true),
        (Some(TestCluster::new().certificate(PEER_NAME)), true),
        (Some(cluster.certificate(PEER_NAME)), false),
    ] {
        let ended = probe_from(tcp::endpoint(port).await, port, &cluster, shown).await;
        assert_eq!(ended.to_string().contains("certificate"), is_refused, "{ended}");
    }
}

#[tokio::test]
async fn a_broker_reports_why_it_cannot_join() {
    let mut cluster = with_one_broker().await;
    let other = with_one_broker().await;
    let _mute = UdpSocket::bind(cluster.address(9, PEER_PORT)).unwrap();
    for (address, words) in [
        (cluster.address(1, PEER_PORT), "the broker itself"),
        (cluster.address(9, PEER_PORT), "nobody answers"),
        (cluster.address(0, CLIENT_PORT), "no peer port of this cluster"),
        (other.address(0, PEER_PORT), "certificate"),
    ] {
        cluster.flags.insert("join", address.to_string());
        cluster.start(1).await;
        cluster.until_problem(1, "waiting", words).await;
        cluster.kill(1).await;
    }
    // A broker that has streams of its own is refused, and keeps them.
    cluster.start_with(1, &[]).await;
    cluster.put_stream(1, STREAM, json!({})).await;
    cluster.kill(1).await;
    cluster.join(&[0]);
    cluster.start(1).await;
    cluster
        .until_problem(1, "refused", "catalogue of a broker without peers")
        .await;
    cluster.kill(1).await;
    cluster.start_with(1, &[]).await;
    assert_eq!(cluster.metric(1, "felix_streams").await, 1);
}

#[tokio::test]
async fn a_volume_of_another_cluster_with_the_same_id_is_not_let_in() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(1, STREAM, json!({})).await;
    for broker in 0..3 {
        cluster.kill(broker).await;
    }
    start_alone(&mut cluster, 3).await;
    cluster.start(1).await;
    let words = "two clusters that were founded with the same cluster_id; correct join, or move";
    cluster.until_problem(1, "starting", words).await;
    assert_eq!(
        cluster.get(3, "cluster").await["brokers"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    assert_eq!(cluster.metric(3, "felix_streams").await, 0);

    // The volume is unharmed, and serves again in its own cluster.
    cluster.kill(3).await;
    cluster.join(&[1]);
    cluster.start(0).await;
    cluster.until_metric(1, "felix_streams", 1).await;
}

async fn ends_with(cluster: &TestCluster, arguments: Vec<String>, words: &str) {
    let mut command = process::command(&[]);
    command.args(["quic", "metrics", "admin"].map(|port| format!("--{port}-bind=127.0.0.1:0")));
    command.args(arguments).arg("--data-dir").arg(cluster.volume(0));
    let (status, printed) = process::run_to_end(command).await;
    assert!(!status.success() && printed.contains(words), "{printed}");
}

#[tokio::test]
async fn bad_settings_and_files_end_the_start() {
    let mut cluster = with_one_broker().await;
    let other = TestCluster::new();
    cluster.stop(0).await;
    for (flag, value, words) in [
        ("join", Some("localhost"), "host:port"),
        ("join", None, "join has no value; set it to the peer ports"),
        ("peer-key", None, "needs cluster_id, peer_ca"),
        ("cluster-id", None, "needs cluster_id, peer_ca"),
        ("cluster-id", Some("other"), "belongs to cluster test"),
        ("peer-bind", None, "where others reach"),
        ("advertised-host", Some("localhost:5001"), "without a port"),
        ("peer-ca", Some(&other.flags["peer-ca"]), PEER_NAME),
        ("peer-ca", Some(&cluster.flags["peer-key"]), "peer_ca"),
        (
            "peer-key",
            Some(&other.flags["peer-key"]),
            "set peer_cert and peer_key",
        ),
    ] {
        let mut arguments = cluster.arguments(0);
        arguments.retain(|argument| !argument.starts_with(&format!("--{flag}=")));
        arguments.extend(value.map(|value| format!("--{flag}={value}")));
        ends_with(&cluster, arguments, words).await;
    }
    ends_with(&cluster, Vec::new(), "cannot run alone").await;
    for name in ["cluster/marks", "cluster/prepared"] {
        fs::write(cluster.volume(0).join(name), "damaged").unwrap();
    }
    cluster.start(0).await;
    cluster.until_healthy().await;
    cluster.stop(0).await;
    let stub = cluster.volume(0).join("catalogue.json");
    fs::write(
        &stub,
        r#"{"format":1,"clusterId":"test","version":1,"streams":{}}"#,
    )
    .unwrap();
    ends_with(&cluster, cluster.arguments(0), "does not belong").await;
    fs::write(&stub, r#"{"format":4}"#).unwrap();
    let file = cluster.volume(0).join("cluster/group");
    fs::write(&file, &fs::read(&file).unwrap()[..100]).unwrap();
    ends_with(&cluster, cluster.arguments(0), "is damaged").await;
    fs::remove_file(file).unwrap();
    ends_with(&cluster, cluster.arguments(0), "is missing").await;
}
