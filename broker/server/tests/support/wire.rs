//! Sends and reads raw frames over QUIC, so that tests can do what the client library never would.

use std::{net::SocketAddr, sync::Arc};

use bytes::{Bytes, BytesMut};
use felix_broker::EmbeddedBroker;
use felix_client::Transport;
use felix_lossy_proxy::Path;
use felix_wire::{
    ALPN, AuthMethod, BatchBuilder, ErrorCode, FRAME_HEAD_LEN, Frame, FrameHead, FrameKind, HEADER_LEN,
    Hello, MAX_FRAME_BYTES, Nanos, OpenPublish, Origin, ProducerEpoch, ProducerId, REQUIRED_FEATURES,
    Sequence, ShardId, SlowPolicy, Start, StreamName, Subscribe, VERSION,
};
use quinn::{Connection, Endpoint, RecvStream, SendStream};
use rustls::pki_types::{CertificateDer, pem::PemObject};

use super::{STREAM, process::Process, tcp, transport, within};

/// A broker to connect to.
pub(crate) trait Target {
    fn address(&self) -> SocketAddr;
    fn ca_pem(&self) -> Vec<u8>;

    fn transport(&self) -> Transport {
        transport()
    }
}

/// A broker that is reached over this transport, whatever the other tests use.
pub(crate) struct Over<'a>(pub(crate) Transport, pub(crate) &'a EmbeddedBroker);

impl Target for Over<'_> {
    fn address(&self) -> SocketAddr {
        self.1.addr()
    }

    fn ca_pem(&self) -> Vec<u8> {
        Target::ca_pem(self.1)
    }

    fn transport(&self) -> Transport {
        self.0
    }
}

impl Target for EmbeddedBroker {
    fn address(&self) -> SocketAddr {
        self.addr()
    }

    fn ca_pem(&self) -> Vec<u8> {
        Self::ca_pem(self).to_vec()
    }
}

/// A broker behind a lossy proxy.
pub(crate) struct Behind<'a>(pub(crate) &'a Path, pub(crate) &'a EmbeddedBroker);

impl Target for Behind<'_> {
    fn address(&self) -> SocketAddr {
        self.0.address()
    }

    fn ca_pem(&self) -> Vec<u8> {
        Target::ca_pem(self.1)
    }

    fn transport(&self) -> Transport {
        Transport::Udp
    }
}

impl Target for Process {
    fn address(&self) -> SocketAddr {
        self.quic
    }

    fn ca_pem(&self) -> Vec<u8> {
        Self::ca_pem(self)
    }
}

/// A frame's bytes.
pub(crate) fn encoded(frame: &Frame) -> Bytes {
    let mut bytes = BytesMut::new();
    frame.encode(&mut bytes);
    bytes.freeze()
}

/// A connection that has not sent `Hello`.
pub(crate) async fn connect(broker: &impl Target) -> (Endpoint, Connection) {
    connect_by(broker, config(&broker.ca_pem())).await
}

/// An endpoint for one connection to the broker.
pub(crate) async fn endpoint(broker: &impl Target) -> Endpoint {
    if broker.transport() == Transport::Tcp {
        return tcp::endpoint(broker.address()).await;
    }
    Endpoint::client(([127, 0, 0, 1], 0).into()).unwrap()
}

async fn connect_by(broker: &impl Target, config: quinn::ClientConfig) -> (Endpoint, Connection) {
    let endpoint = endpoint(broker).await;
    let connecting = endpoint
        .connect_with(config, broker.address(), "localhost")
        .unwrap();
    let connection = within(connecting).await.unwrap();
    (endpoint, connection)
}

/// How quinn connects to a broker.
pub(crate) fn config(ca_pem: &[u8]) -> quinn::ClientConfig {
    let mut roots = rustls::RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(ca_pem).unwrap())
        .unwrap();
    let provider = felix_tls::provider();
    let mut tls = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    tls.alpn_protocols = vec![ALPN.to_vec()];
    let crypto = quinn::crypto::rustls::QuicClientConfig::try_from(tls).unwrap();
    quinn::ClientConfig::new(Arc::new(crypto))
}

/// A client configuration whose QUIC streams have a receive window of only `stream_window` bytes.
pub(crate) fn narrow(broker: &EmbeddedBroker, stream_window: u32) -> quinn::ClientConfig {
    let mut config = config(broker.ca_pem());
    let mut transport = quinn::TransportConfig::default();
    transport.stream_receive_window(stream_window.into());
    config.transport_config(Arc::new(transport));
    config
}

/// The first frame of a client.
pub(crate) fn hello() -> Frame {
    Frame::Hello(Hello {
        min_version: VERSION,
        max_version: VERSION,
        features: REQUIRED_FEATURES,
        agent: "hostile".into(),
        auth: AuthMethod::None,
        token: Bytes::new(),
    })
}

/// A connection that has exchanged `Hello` and `Welcome`, with both halves of its control stream.
pub(crate) async fn greeted(broker: &impl Target) -> (Endpoint, Connection, SendStream, RecvStream) {
    greeted_by(broker, config(&broker.ca_pem())).await
}

/// The same with another QUIC configuration.
pub(crate) async fn greeted_by(
    broker: &impl Target,
    config: quinn::ClientConfig,
) -> (Endpoint, Connection, SendStream, RecvStream) {
    let (endpoint, connection) = connect_by(broker, config).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&hello()))).await.unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Welcome(_)));
    (endpoint, connection, send, recv)
}

/// The next frame.
pub(crate) async fn read_frame(recv: &mut RecvStream) -> Frame {
    try_read_frame(recv).await.unwrap()
}

/// The next frame, unless the stream or its connection ends first.
pub(crate) async fn try_read_frame(recv: &mut RecvStream) -> Option<Frame> {
    let mut head = [0; 6];
    within(recv.read_exact(&mut head)).await.ok()?;
    let head = FrameHead::decode(head, MAX_FRAME_BYTES).unwrap();
    let mut body = vec![0; head.length as usize];
    within(recv.read_exact(&mut body)).await.unwrap();
    Some(Frame::decode(head.kind, body.into()).unwrap())
}

/// The first frame of a producer.
pub(crate) fn open_publish(producer: u128) -> Frame {
    Frame::OpenPublish(OpenPublish {
        stream: StreamName::new(STREAM).unwrap(),
        shard: ShardId(0),
        producer: ProducerId(producer),
        epoch: ProducerEpoch(0),
        sent_before: false,
        answered: Sequence(0),
        shards: 0,
    })
}

/// A sealed publish frame with one record.
pub(crate) fn batch(producer: u128, sequence: u64, value: &[u8]) -> BytesMut {
    BytesMut::from(&sealed_batch(producer, sequence, value, None).frame()[..])
}

/// The same batch, which is compressed if that is worth it.
pub(crate) fn sealed_batch(
    producer: u128,
    sequence: u64,
    value: &[u8],
    compression: Option<felix_wire::Compression>,
) -> felix_wire::SealedBatch {
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
    builder.push(Nanos(1), None, [].into_iter(), value).unwrap();
    let origin = Origin {
        producer: ProducerId(producer),
        epoch: ProducerEpoch(0),
        sequence: Sequence(sequence),
    };
    felix_compression::seal(builder, origin, compression).unwrap()
}

/// Opens a publisher of producer 7 and returns its QUIC stream, ready for batches.
pub(crate) async fn publisher(connection: &Connection) -> (SendStream, RecvStream) {
    publisher_of(connection, 7).await
}

/// Opens a publisher of a producer and returns its QUIC stream, ready for batches.
pub(crate) async fn publisher_of(connection: &Connection, producer: u128) -> (SendStream, RecvStream) {
    opened_by(connection, open_publish(producer)).await
}

/// The same for a producer that has sent before.
pub(crate) async fn publisher_again(connection: &Connection, producer: u128) -> (SendStream, RecvStream) {
    let mut first = open_publish(producer);
    if let Frame::OpenPublish(open) = &mut first {
        open.sent_before = true;
    }
    opened_by(connection, first).await
}

/// Opens a publisher with this first frame.
pub(crate) async fn opened_by(connection: &Connection, first: Frame) -> (SendStream, RecvStream) {
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&first))).await.unwrap();
    let mut response = read_frame(&mut recv).await;
    if matches!(response, Frame::RateLimit(_)) {
        response = read_frame(&mut recv).await;
    }
    assert!(matches!(response, Frame::PublishOpened(_)), "{response:?}");
    (send, recv)
}

/// Reads at least `count` responses to batches: the offset of each stored one, or the code of its rejection.
pub(crate) async fn responses(recv: &mut RecvStream, count: usize) -> Vec<Result<u64, ErrorCode>> {
    let mut responses = Vec::new();
    while responses.len() < count {
        let Frame::Acks(acks) = read_frame(recv).await else {
            panic!("no acks")
        };
        let entries = acks.into_entries().into_iter();
        responses
            .extend(entries.map(|entry| entry.map(|ack| ack.base_offset.0).map_err(|refusal| refusal.code)));
    }
    responses
}

/// A publish frame with one record whose headers have these names. It is encoded by hand, because the builder rejects what the broker is
/// meant to reject here.
pub(crate) fn batch_with_headers(producer: u128, sequence: u64, names: &[&str]) -> Vec<u8> {
    /// The flag in a record's first field that marks headers. The length starts three bits higher.
    const HAS_HEADERS: u8 = 2;
    let mut records = vec![0, 1 << 3 | HAS_HEADERS];
    put_number(&mut records, names.len());
    for name in names {
        put_number(&mut records, name.len());
        records.extend_from_slice(name.as_bytes());
        records.push(0);
    }
    records.push(b'v');
    let whole = batch(producer, sequence, b"v");
    let mut bytes = whole[FRAME_HEAD_LEN..FRAME_HEAD_LEN + HEADER_LEN].to_vec();
    let length = u32::try_from(records.len()).unwrap().to_le_bytes();
    bytes[16..20].copy_from_slice(&length);
    bytes[20..24].copy_from_slice(&length);
    let sum = crc32c::crc32c_append(u32::from_be_bytes(*b"flxp"), &bytes[..68]);
    let sum = crc32c::crc32c_append(sum, &records);
    bytes[68..72].copy_from_slice(&sum.to_le_bytes());
    bytes.extend_from_slice(&records);
    let head = FrameHead {
        kind: FrameKind::Publish,
        length: u32::try_from(bytes.len()).unwrap(),
    };
    [&head.to_bytes()[..], &bytes].concat()
}

/// Appends a varint: seven bits in each byte, the lowest first.
fn put_number(bytes: &mut Vec<u8>, mut number: usize) {
    while number > 0x7f {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// The request for shard 0 of [`STREAM`] from now on, with all defaults.
pub(super) fn plain_request() -> Subscribe {
    Subscribe::new(StreamName::new(STREAM).unwrap(), ShardId(0), Start::Latest)
}

/// A subscription of [`STREAM`] from now on.
pub(crate) fn subscribe(policy: Option<SlowPolicy>, credit: u64) -> Frame {
    Frame::Subscribe(Subscribe {
        policy,
        credit,
        ..plain_request()
    })
}

/// The first response to a subscription of [`STREAM`] with these changes.
pub(crate) async fn response_to_subscribe(
    connection: &Connection,
    change: impl FnOnce(&mut Subscribe),
) -> Frame {
    let mut request = plain_request();
    change(&mut request);
    let (mut send, mut recv) = connection.open_bi().await.unwrap();
    within(send.write_all(&encoded(&Frame::Subscribe(request))))
        .await
        .unwrap();
    read_frame(&mut recv).await
}
