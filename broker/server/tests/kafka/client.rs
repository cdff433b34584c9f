//! A connection of a Kafka client that retries nothing, and brokers that listen for it.

use std::{net::SocketAddr, ops::Range, sync::Arc};

use bytes::{Bytes, BytesMut};
use felix_broker::{EmbeddedBroker, EmbeddedConfig, settings::Settings};
use kafka_protocol::{
    ResponseError,
    messages::{
        self, ApiKey, FetchRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse, ProduceRequest,
        ProduceResponse, RequestHeader, ResponseHeader, TopicName,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        fetch_request::{FetchPartition, FetchTopic},
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::{Decodable, Encodable, HeaderVersion, StrBytes},
    records::{
        Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
    },
};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use crate::{
    authentication::setup::{put_stream, start},
    support::{STREAM, number_of, numbered, within},
};

pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;

/// The crate has such a trait only with its feature `broker`, which doubles the time of its build.
pub(crate) trait Request: Encodable + HeaderVersion {
    const KEY: ApiKey;
    type Response: Decodable + HeaderVersion;
}

macro_rules! requests {
    ($($key:ident: $request:ident -> $response:ident,)+) => {
        $(impl Request for messages::$request {
            const KEY: ApiKey = ApiKey::$key;
            type Response = messages::$response;
        })+
    };
}

requests! {
    ApiVersions: ApiVersionsRequest -> ApiVersionsResponse,
    Fetch: FetchRequest -> FetchResponse,
    InitProducerId: InitProducerIdRequest -> InitProducerIdResponse,
    ListOffsets: ListOffsetsRequest -> ListOffsetsResponse,
    Metadata: MetadataRequest -> MetadataResponse,
    Produce: ProduceRequest -> ProduceResponse,
    SaslAuthenticate: SaslAuthenticateRequest -> SaslAuthenticateResponse,
    SaslHandshake: SaslHandshakeRequest -> SaslHandshakeResponse,
    AddPartitionsToTxn: AddPartitionsToTxnRequest -> AddPartitionsToTxnResponse,
    AddOffsetsToTxn: AddOffsetsToTxnRequest -> AddOffsetsToTxnResponse,
    TxnOffsetCommit: TxnOffsetCommitRequest -> TxnOffsetCommitResponse,
    EndTxn: EndTxnRequest -> EndTxnResponse,
    ListTransactions: ListTransactionsRequest -> ListTransactionsResponse,
    DescribeTransactions: DescribeTransactionsRequest -> DescribeTransactionsResponse,
    DescribeProducers: DescribeProducersRequest -> DescribeProducersResponse,
    AlterConfigs: AlterConfigsRequest -> AlterConfigsResponse,
    AlterPartitionReassignments: AlterPartitionReassignmentsRequest -> AlterPartitionReassignmentsResponse,
    ConsumerGroupDescribe: ConsumerGroupDescribeRequest -> ConsumerGroupDescribeResponse,
    ConsumerGroupHeartbeat: ConsumerGroupHeartbeatRequest -> ConsumerGroupHeartbeatResponse,
    CreateAcls: CreateAclsRequest -> CreateAclsResponse,
    CreatePartitions: CreatePartitionsRequest -> CreatePartitionsResponse,
    CreateTopics: CreateTopicsRequest -> CreateTopicsResponse,
    DeleteAcls: DeleteAclsRequest -> DeleteAclsResponse,
    DeleteGroups: DeleteGroupsRequest -> DeleteGroupsResponse,
    DeleteRecords: DeleteRecordsRequest -> DeleteRecordsResponse,
    DeleteTopics: DeleteTopicsRequest -> DeleteTopicsResponse,
    DescribeAcls: DescribeAclsRequest -> DescribeAclsResponse,
    DescribeConfigs: DescribeConfigsRequest -> DescribeConfigsResponse,
    DescribeGroups: DescribeGroupsRequest -> DescribeGroupsResponse,
    DescribeLogDirs: DescribeLogDirsRequest -> DescribeLogDirsResponse,
    FindCoordinator: FindCoordinatorRequest -> FindCoordinatorResponse,
    Heartbeat: HeartbeatRequest -> HeartbeatResponse,
    IncrementalAlterConfigs: IncrementalAlterConfigsRequest -> IncrementalAlterConfigsResponse,
    JoinGroup: JoinGroupRequest -> JoinGroupResponse,
    LeaveGroup: LeaveGroupRequest -> LeaveGroupResponse,
    ListGroups: ListGroupsRequest -> ListGroupsResponse,
    OffsetCommit: OffsetCommitRequest -> OffsetCommitResponse,
    OffsetDelete: OffsetDeleteRequest -> OffsetDeleteResponse,
    OffsetFetch: OffsetFetchRequest -> OffsetFetchResponse,
    SyncGroup: SyncGroupRequest -> SyncGroupResponse,
    DescribeShareGroupOffsets: DescribeShareGroupOffsetsRequest -> DescribeShareGroupOffsetsResponse,
    AlterShareGroupOffsets: AlterShareGroupOffsetsRequest -> AlterShareGroupOffsetsResponse,
    ShareAcknowledge: ShareAcknowledgeRequest -> ShareAcknowledgeResponse,
    ShareFetch: ShareFetchRequest -> ShareFetchResponse,
    ShareGroupDescribe: ShareGroupDescribeRequest -> ShareGroupDescribeResponse,
    ShareGroupHeartbeat: ShareGroupHeartbeatRequest -> ShareGroupHeartbeatResponse,
}

/// Opens the port, without TLS.
pub(crate) fn plaintext(config: &mut EmbeddedConfig) {
    config.settings.kafka_bind = Some(([127, 0, 0, 1], 0).into());
    config.settings.kafka_plaintext = Some(true);
}

/// A broker whose stream [`STREAM`] has this spec, and a connection to it.
pub(crate) async fn broker_with(spec: Value) -> (EmbeddedBroker, Kafka) {
    broker_of(|_| {}, spec).await
}

pub(crate) async fn broker_of(set: impl FnOnce(&mut Settings), spec: Value) -> (EmbeddedBroker, Kafka) {
    let broker = start(|config| {
        plaintext(config);
        set(&mut config.settings);
    })
    .await;
    put_stream(&broker, spec).await;
    let kafka = Kafka::of(&broker).await;
    (broker, kafka)
}

pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

pub(crate) struct Kafka {
    pub(crate) socket: Box<dyn Socket>,
    /// The topic and the partition that the methods use.
    pub(crate) topic: &'static str,
    pub(crate) partition: i32,
    pub(crate) reads_committed: bool,
    sent: i32,
    received: i32,
}

/// What a Fetch has brought.
#[derive(Debug, PartialEq)]
pub(crate) struct Fetched {
    pub(crate) records: Vec<Record>,
    pub(crate) high_watermark: i64,
    pub(crate) last_stable_offset: i64,
}

impl Fetched {
    /// The offset and the number of each record.
    pub(crate) fn numbers(&self) -> Vec<(i64, u64)> {
        let number = |record: &Record| (record.offset, number_of(record.value.as_ref().unwrap()));
        self.records
            .iter()
            .filter(|record| !record.control)
            .map(number)
            .collect()
    }
}

impl Kafka {
    pub(crate) async fn of(broker: &EmbeddedBroker) -> Self {
        Self::connect(broker.kafka_addr().unwrap()).await
    }

    pub(crate) async fn connect(address: SocketAddr) -> Self {
        Self::on(tcp(address).await)
    }

    pub(crate) async fn with_tls(broker: &EmbeddedBroker) -> Self {
        let socket = tcp(broker.kafka_addr().unwrap()).await;
        Self::handshake(socket, broker.ca_pem(), "localhost")
            .await
            .unwrap()
    }

    /// Asks for this server name, and checks that the certificate has it.
    pub(crate) async fn handshake(socket: TcpStream, ca_pem: &[u8], name: &str) -> std::io::Result<Self> {
        let mut roots = rustls::RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_slice(ca_pem).unwrap())
            .unwrap();
        let builder = rustls::ClientConfig::builder_with_provider(felix_tls::provider());
        let config = builder
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let connector = TlsConnector::from(Arc::new(config.with_no_client_auth()));
        let connecting = connector.connect(name.to_owned().try_into().unwrap(), socket);
        within(connecting).await.map(Self::on)
    }

    fn on(socket: impl Socket + 'static) -> Self {
        Self {
            socket: Box::new(socket),
            partition: 0,
            topic: STREAM,
            reads_committed: false,
            sent: 0,
            received: 0,
        }
    }

    /// Sends a length and these bytes. The broker may have closed the connection.
    pub(crate) async fn send_bytes(&mut self, bytes: &[u8]) {
        let frame = [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat();
        within(self.socket.write_all(&frame)).await.ok();
        within(self.socket.flush()).await.ok();
    }

    pub(crate) async fn send<R: Request>(&mut self, request: &R, version: i16) {
        self.sent += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY as i16)
            .with_request_api_version(version)
            .with_correlation_id(self.sent)
            .with_client_id(Some("test".into()));
        let mut bytes = BytesMut::new();
        header.encode(&mut bytes, R::header_version(version)).unwrap();
        request.encode(&mut bytes, version).unwrap();
        self.send_bytes(&bytes).await;
    }

    /// `None` if the broker closes the connection.
    pub(crate) async fn receive_bytes(&mut self) -> Option<Bytes> {
        let mut bytes = vec![0; within(self.socket.read_u32()).await.ok()? as usize];
        within(self.socket.read_exact(&mut bytes)).await.ok()?;
        Some(bytes.into())
    }

    pub(crate) async fn receive<R: Decodable + HeaderVersion>(&mut self, version: i16) -> R {
        let mut bytes = self.receive_bytes().await.expect("the connection is open");
        let header = ResponseHeader::decode(&mut bytes, R::header_version(version)).unwrap();
        assert!(
            header.correlation_id > self.received,
            "responses keep their order"
        );
        self.received = header.correlation_id;
        R::decode(&mut bytes, version).unwrap()
    }

    pub(crate) async fn call<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        self.send(request, version).await;
        self.receive(version).await
    }

    pub(crate) async fn is_closed(&mut self) -> bool {
        self.receive_bytes().await.is_none()
    }

    pub(crate) async fn metadata(&mut self) -> MetadataResponse {
        self.call(&MetadataRequest::default().with_topics(None), 8).await
    }

    pub(crate) fn produce_request(&self, records: &[Record]) -> ProduceRequest {
        let mut bytes = BytesMut::new();
        let options = RecordEncodeOptions {
            version: 2,
            compression: Compression::None,
        };
        RecordBatchEncoder::encode(&mut bytes, records, &options).unwrap();
        let partition = PartitionProduceData::default()
            .with_index(self.partition)
            .with_records(Some(bytes.freeze()));
        let topic = TopicProduceData::default()
            .with_name(TopicName(self.topic.into()))
            .with_partition_data(vec![partition]);
        ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic])
    }

    pub(crate) async fn send_produce(&mut self, records: &[Record]) {
        self.send(&self.produce_request(records), 8).await;
    }

    /// The base offset in the next response.
    pub(crate) async fn produced(&mut self) -> Result<i64, ResponseError> {
        let response: ProduceResponse = self.receive(8).await;
        let partition = &response.responses[0].partition_responses[0];
        outcome(partition.error_code, partition.base_offset)
    }

    pub(crate) async fn produce(&mut self, records: &[Record]) -> Result<i64, ResponseError> {
        self.send_produce(records).await;
        self.produced().await
    }

    /// A request that waits for `wait_ms`, and takes `max_bytes`.
    pub(crate) async fn send_fetch(&mut self, offset: i64, wait_ms: i32, max_bytes: i32) {
        let partition = FetchPartition::default()
            .with_partition(self.partition)
            .with_fetch_offset(offset);
        let partitions = vec![partition.with_partition_max_bytes(max_bytes)];
        let topic = FetchTopic::default()
            .with_topic(TopicName(self.topic.into()))
            .with_partitions(partitions);
        let request = FetchRequest::default()
            .with_max_wait_ms(wait_ms)
            .with_isolation_level(self.reads_committed.into())
            .with_min_bytes(1);
        self.send(&request.with_topics(vec![topic]), 11).await;
    }

    pub(crate) async fn fetched(&mut self) -> Result<Fetched, ResponseError> {
        let mut response: messages::FetchResponse = self.receive(11).await;
        let partition = response.responses.remove(0).partitions.remove(0);
        let sets = RecordBatchDecoder::decode_all(&mut partition.records.unwrap()).unwrap();
        let records = sets.into_iter().flat_map(|set| set.records).collect();
        outcome(
            partition.error_code,
            Fetched {
                records,
                high_watermark: partition.high_watermark,
                last_stable_offset: partition.last_stable_offset,
            },
        )
    }

    /// What there is now.
    pub(crate) async fn fetch(&mut self, offset: i64) -> Result<Fetched, ResponseError> {
        self.send_fetch(offset, 0, 1 << 20).await;
        self.fetched().await
    }

    /// The numbers of all records, read as a consumer does that stops at the end of its isolation level.
    pub(crate) async fn read_all(&mut self) -> Vec<u64> {
        let mut next = self.offset(EARLIEST).await.unwrap();
        let mut numbers = Vec::new();
        loop {
            let fetched = self.fetch(next).await.unwrap();
            let end = if self.reads_committed {
                fetched.last_stable_offset
            } else {
                fetched.high_watermark
            };
            assert!(
                !fetched.records.is_empty() || next == end,
                "{fetched:?} at {next}"
            );
            numbers.extend(fetched.numbers().into_iter().map(|(_, number)| number));
            next = fetched.records.last().map_or(next, |last| last.offset + 1);
            if next == end {
                return numbers;
            }
        }
    }

    /// Returns the low watermark.
    pub(crate) async fn delete_records(&mut self, offset: i64) -> Result<i64, ResponseError> {
        let partition = DeleteRecordsPartition::default()
            .with_partition_index(self.partition)
            .with_offset(offset);
        let topic = DeleteRecordsTopic::default()
            .with_name(TopicName(self.topic.into()))
            .with_partitions(vec![partition]);
        let request = messages::DeleteRecordsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(30_000);
        let response = self.call(&request, 1).await;
        let partition = &response.topics[0].partitions[0];
        outcome(partition.error_code, partition.low_watermark)
    }

    pub(crate) async fn offset(&mut self, timestamp: i64) -> Result<i64, ResponseError> {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(self.partition)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default()
            .with_name(TopicName(self.topic.into()))
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_isolation_level(self.reads_committed.into())
            .with_topics(vec![topic]);
        let response = self.call(&request, 7).await;
        let partition = &response.topics[0].partitions[0];
        outcome(partition.error_code, partition.offset)
    }
}

pub(crate) async fn tcp(address: SocketAddr) -> TcpStream {
    let socket = within(TcpStream::connect(address)).await.unwrap();
    socket.set_nodelay(true).unwrap();
    socket
}

pub(crate) fn topic() -> TopicName {
    StrBytes::from(STREAM).into()
}

pub(crate) fn outcome<T>(code: i16, value: T) -> Result<T, ResponseError> {
    ResponseError::try_from_code(code).map_or(Ok(value), Err)
}

/// A batch of records of `bytes` bytes with these numbers, from a producer without idempotence.
pub(crate) fn batch(numbers: Range<u64>, bytes: usize) -> Vec<Record> {
    let record = |(index, number): (i32, u64)| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset: index.into(),
        sequence: index - 1,
        timestamp: 1_800_000_000_000,
        key: None,
        value: Some(numbered(number, bytes).into()),
        headers: Default::default(),
    };
    (0..).zip(numbers).map(record).collect()
}

/// A batch of the idempotent producer 1 in an epoch. The number of each record is its sequence.
pub(crate) fn idempotent(epoch: i16, sequences: Range<u64>) -> Vec<Record> {
    let numbered = |(record, sequence)| Record {
        producer_id: 1,
        producer_epoch: epoch,
        sequence: sequence as i32,
        ..record
    };
    batch(sequences.clone(), 8)
        .into_iter()
        .zip(sequences)
        .map(numbered)
        .collect()
}
