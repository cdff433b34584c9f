//! One client of a crowd, which speaks Felix's protocol or Kafka's.

use std::{io, net::SocketAddr, sync::Arc};

use bytes::{BufMut, Bytes, BytesMut};
use felix_client::{Builder, Client, Record, Subscription, Transport};
use kafka_protocol::{
    messages::{
        ApiKey, FetchRequest, FetchResponse, MetadataRequest, ProduceRequest, ProduceResponse, RequestHeader,
        fetch_request::{FetchPartition, FetchTopic},
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::{Decodable, Encodable, StrBytes},
    records::{
        self, Compression, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
    },
};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use crate::support::{next_number, number_of, numbered, process::Process, within};

pub(super) const FLOODED: &str = "flooded";
pub(super) const GOOD: &str = "good";
pub(super) const STORED: &str = "stored";

const FLOOD_RECORD_BYTES: usize = 64 << 10;
/// Produce, Fetch and Metadata all have this version, with the simplest headers.
const VERSION: i16 = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Udp,
    Tcp,
    KafkaTls,
    KafkaPlaintext,
}

impl Kind {
    /// The least number of connections that a broker with 1 GiB has to take.
    pub(super) const fn promised(self) -> usize {
        match self {
            Self::Udp => 2118,
            Self::Tcp => 1500,
            Self::KafkaTls | Self::KafkaPlaintext => 3000,
        }
    }
}

/// How clients of one kind reach the broker.
#[derive(Clone)]
pub(super) enum Port {
    Felix(Box<Builder>),
    Kafka(SocketAddr, Option<TlsConnector>),
}

pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

pub(super) enum Member {
    Felix(Client, Vec<Subscription>),
    Kafka(Box<dyn Socket>),
}

impl Port {
    pub(super) fn new(kind: Kind, broker: &Process, kafka: SocketAddr) -> Self {
        let felix = |transport| Self::Felix(Box::new(broker.client_builder().transport(transport)));
        match kind {
            Kind::Udp => felix(Transport::Udp),
            Kind::Tcp => felix(Transport::Tcp),
            Kind::KafkaPlaintext => Self::Kafka(kafka, None),
            Kind::KafkaTls => {
                let mut roots = rustls::RootCertStore::empty();
                let ca = CertificateDer::from_pem_slice(&broker.ca_pem()).unwrap();
                roots.add(ca).unwrap();
                let config = rustls::ClientConfig::builder_with_provider(felix_tls::provider())
                    .with_safe_default_protocol_versions()
                    .unwrap()
                    .with_root_certificates(roots)
                    .with_no_client_auth();
                Self::Kafka(kafka, Some(Arc::new(config).into()))
            }
        }
    }

    /// `None` if the broker refuses the client.
    pub(super) async fn connect(&self) -> Option<Member> {
        let (address, tls) = match self {
            Self::Felix(builder) => {
                let client = within(builder.clone().connect()).await.ok()?;
                return Some(Member::Felix(client, Vec::new()));
            }
            Self::Kafka(address, tls) => (address, tls),
        };
        let stream = within(TcpStream::connect(address)).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let mut socket: Box<dyn Socket> = match tls {
            Some(tls) => Box::new(
                within(tls.connect("localhost".try_into().unwrap(), stream))
                    .await
                    .ok()?,
            ),
            None => Box::new(stream),
        };
        let metadata = frame(ApiKey::Metadata, &MetadataRequest::default().with_topics(None));
        within(call(&mut socket, &metadata)).await.ok()?;
        Some(Member::Kafka(socket))
    }
}

impl Member {
    /// Asks for more records than its sockets take, and reads none.
    pub(super) async fn ask_for_records(&mut self) {
        match self {
            Self::Felix(client, subscriptions) => {
                subscriptions.push(within(client.subscribe(FLOODED).open()).await.unwrap());
            }
            Self::Kafka(socket) => {
                within(socket.write_all(&fetch(STORED, 0).repeat(50)))
                    .await
                    .unwrap();
                within(socket.flush()).await.unwrap();
            }
        }
    }

    /// Publishes as fast as the broker reads, until the connection ends.
    pub(super) async fn flood(self) -> Option<()> {
        let value = Bytes::from(vec![0; FLOOD_RECORD_BYTES]);
        match self {
            Self::Felix(client, _) => {
                let publisher = client.publisher(FLOODED).open().await.ok()?;
                loop {
                    // The whole buffer of each publisher would take gigabytes of the test's memory.
                    for _ in 0..7 {
                        drop(publisher.send(Record::new(value.clone())).await.ok()?);
                    }
                    publisher.send(Record::new(value.clone())).await.ok()?.await.ok();
                }
            }
            Self::Kafka(mut socket) => {
                let request = produce(FLOODED, value, 0);
                loop {
                    socket.write_all(&request).await.ok()?;
                }
            }
        }
    }

    /// Writes the next record of [`GOOD`], and reads it.
    pub(super) async fn write_and_read(&mut self, number: u64) {
        let value = numbered(number, 1 << 10);
        match self {
            Self::Felix(client, subscriptions) => {
                if subscriptions.is_empty() {
                    subscriptions.push(client.subscribe(GOOD).open().await.unwrap());
                }
                let publisher = client.publisher(GOOD).open().await.unwrap();
                publisher.send(Record::new(value)).await.unwrap().await.unwrap();
                assert_eq!(next_number(&mut subscriptions[0]).await, number);
                publisher.close().await.unwrap();
            }
            Self::Kafka(socket) => {
                let mut bytes = call(socket, &produce(GOOD, value.into(), -1)).await.unwrap();
                let response = ProduceResponse::decode(&mut bytes, VERSION).unwrap();
                let produced = &response.responses[0].partition_responses[0];
                assert_eq!(produced.error_code, 0);
                let mut bytes = call(socket, &fetch(GOOD, produced.base_offset)).await.unwrap();
                let mut response = FetchResponse::decode(&mut bytes, VERSION).unwrap();
                let records = response.responses[0].partitions[0].records.as_mut().unwrap();
                let batches = RecordBatchDecoder::decode_all(records).unwrap();
                assert_eq!(number_of(batches[0].records[0].value.as_ref().unwrap()), number);
            }
        }
    }
}

/// Sends a request, and returns the body of its response.
async fn call(socket: &mut Box<dyn Socket>, request: &[u8]) -> io::Result<Bytes> {
    socket.write_all(request).await?;
    socket.flush().await?;
    let mut response = vec![0; socket.read_u32().await? as usize];
    socket.read_exact(&mut response).await?;
    Ok(Bytes::from(response).split_off(size_of::<i32>()))
}

/// A request behind its length.
fn frame(key: ApiKey, body: &impl Encodable) -> Vec<u8> {
    let header = RequestHeader::default()
        .with_request_api_key(key as i16)
        .with_request_api_version(VERSION);
    let mut request = BytesMut::new();
    header.encode(&mut request, 1).unwrap();
    body.encode(&mut request, VERSION).unwrap();
    let mut frame = Vec::new();
    frame.put_u32(request.len().try_into().unwrap());
    frame.put(request);
    frame
}

fn produce(topic: &'static str, value: Bytes, acks: i16) -> Vec<u8> {
    let record = records::Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset: 0,
        sequence: -1,
        timestamp: 1_800_000_000_000,
        key: None,
        value: Some(value),
        headers: Default::default(),
    };
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    let mut batch = BytesMut::new();
    RecordBatchEncoder::encode(&mut batch, &[record], &options).unwrap();
    let partition = PartitionProduceData::default().with_records(Some(batch.freeze()));
    let topic = TopicProduceData::default()
        .with_name(StrBytes::from(topic).into())
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default().with_acks(acks).with_timeout_ms(30_000);
    frame(ApiKey::Produce, &request.with_topic_data(vec![topic]))
}

fn fetch(topic: &'static str, offset: i64) -> Vec<u8> {
    let partition = FetchPartition::default()
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default()
        .with_topic(StrBytes::from(topic).into())
        .with_partitions(vec![partition]);
    let request = FetchRequest::default().with_max_wait_ms(30_000).with_min_bytes(1);
    frame(ApiKey::Fetch, &request.with_topics(vec![topic]))
}
