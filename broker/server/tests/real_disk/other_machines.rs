//! A broker that checks no tokens serves only the clients of its own machine. Network namespaces stand for the machines.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use bytes::BytesMut;
use felix_client::{Client, ConnectError, ErrorKind, Transport};
use felix_wire::{ErrorCode, Frame};
use hyper::Method;
use kafka_protocol::{
    ResponseError,
    messages::{
        ApiKey, MetadataRequest, MetadataResponse, RequestHeader, ResponseHeader, TopicName,
        metadata_request::MetadataRequestTopic,
    },
    protocol::{Decodable, Encodable},
};
use quinn::{ConnectionError, Endpoint};
use serde_json::json;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    network::Network,
    support::{
        STREAM, builder,
        process::{self, Process},
        wire, within,
    },
};

/// RFC 5737 keeps these addresses out of real networks.
const BROKER: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));
const KAFKA: SocketAddr = SocketAddr::new(BROKER, 9092);
const TRANSPORTS: [Transport; 3] = [Transport::Udp, Transport::Tcp, Transport::Auto];

/// Starts a broker with the stream [`STREAM`] on a new machine, and leaves this thread there.
async fn start(more: &[&str]) -> (Process, TempDir) {
    Network::enter().add_address(BROKER);
    let directory = tempfile::tempdir().unwrap();
    let kafka = format!("--kafka-bind={KAFKA}");
    let flags = [&[kafka.as_str(), "--kafka-plaintext"], more].concat();
    let broker = process::start_with(directory.path(), [SocketAddr::new(BROKER, 0); 3], &flags).await;
    let stream = json!({"owner": "test", "spec": {}});
    let path = format!("/api/v1/streams/{STREAM}");
    assert!(broker.api().call(Method::PUT, &path, Some(stream)).await.0 < 300);
    (broker, directory)
}

fn move_to_other_machine(broker: &Process) {
    Network::enter().link(CLIENT, broker.id(), BROKER);
}

async fn connect(broker: &Process, transport: Transport) -> Result<Client, ConnectError> {
    let builder = builder(broker.quic, broker.ca_pem()).transport(transport);
    within(builder.connect()).await
}

/// The error that one of Kafka's clients gets for [`STREAM`].
async fn kafka_error() -> Option<ResponseError> {
    let header = RequestHeader::default()
        .with_request_api_key(ApiKey::Metadata as i16)
        .with_request_api_version(8);
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(STREAM.into())));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let mut bytes = BytesMut::new();
    header.encode(&mut bytes, 1).unwrap();
    request.encode(&mut bytes, 8).unwrap();

    let mut socket = within(TcpStream::connect(KAFKA)).await.unwrap();
    socket.write_u32(bytes.len().try_into().unwrap()).await.unwrap();
    socket.write_all(&bytes).await.unwrap();
    let mut bytes = BytesMut::zeroed(within(socket.read_u32()).await.unwrap() as usize);
    within(socket.read_exact(&mut bytes)).await.unwrap();
    ResponseHeader::decode(&mut bytes, 0).unwrap();
    let response = MetadataResponse::decode(&mut bytes, 8).unwrap();
    assert_eq!(response.brokers.len(), 1);
    ResponseError::try_from_code(response.topics[0].error_code)
}

async fn expect_admission(broker: &Process) {
    for transport in TRANSPORTS {
        let client = connect(broker, transport).await.unwrap();
        within(client.publisher(STREAM).open()).await.unwrap();
    }
    assert_eq!(kafka_error().await, None);
}

async fn set_type(broker: &Process, name: &str) {
    let body = json!({"spec": {"type": name}});
    let api = broker.api();
    let (status, response) = api.call(Method::PUT, "/api/v1/authentication", Some(body)).await;
    assert_eq!(status, 200, "{response}");
}

#[tokio::test]
async fn only_the_own_machine_is_served_and_the_refusal_names_the_remedy() {
    let (mut broker, _directory) = start(&[]).await;
    expect_admission(&broker).await;

    move_to_other_machine(&broker);
    for transport in TRANSPORTS {
        let refused = connect(&broker, transport).await.err().unwrap();
        assert_eq!(refused.kind(), ErrorKind::DoNotRetry);
        assert!(refused.to_string().contains("allow_anonymous"), "{refused}");
    }
    assert_eq!(kafka_error().await, Some(ResponseError::TopicAuthorizationFailed));
    let refusal = loop {
        let line = broker.next_log_line().await;
        if line["fields"]["message"] == "a client is refused" {
            break line.to_string();
        }
    };
    assert!(refusal.contains("allow_anonymous") && refusal.contains(&CLIENT.to_string()));
}

#[tokio::test]
async fn allow_anonymous_admits_other_machines() {
    let (broker, _directory) = start(&["--allow-anonymous"]).await;
    move_to_other_machine(&broker);
    expect_admission(&broker).await;
}

#[tokio::test]
async fn audit_admits_other_machines_and_their_connections_end_with_it() {
    let (broker, _directory) = start(&[]).await;
    set_type(&broker, "audit").await;
    move_to_other_machine(&broker);
    // The client library would hide the end of its connection, by connecting again.
    let endpoint = Endpoint::client((CLIENT, 0).into()).unwrap();
    let connecting = endpoint.connect_with(wire::config(&broker.ca_pem()), broker.quic, "localhost");
    let connection = within(connecting.unwrap()).await.unwrap();
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    send.write_all(&wire::encoded(&wire::hello())).await.unwrap();
    assert!(matches!(wire::read_frame(&mut recv).await, Frame::Welcome(_)));

    set_type(&broker, "none").await;
    let end = within(connection.closed()).await;
    let ConnectionError::ApplicationClosed(close) = end else {
        panic!("the broker did not close the connection: {end:?}");
    };
    let forbidden = u64::from(ErrorCode::Forbidden.to_wire());
    assert_eq!(close.error_code.into_inner(), forbidden);
}
