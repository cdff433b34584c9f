//! Compressed streams and batches, a Kafka producer that compresses, and a subscriber that takes only plain batches.

#![allow(clippy::wildcard_enum_match_arm, reason = "any other frame fails the test")]

use std::{net::SocketAddr, ops::Range};

use bytes::{Bytes, BytesMut};
use felix_broker::{Compression, EmbeddedBroker, EmbeddedConfig, FullStreamSpec, StreamClass, embedded};
use felix_wire::{
    Batch, BatchBuilder, Credit, Frame, MAX_BATCH_BYTES, Nanos, Origin, ProducerEpoch, ProducerId, Sequence,
    Subscribe,
};
use kafka_protocol::{
    messages::{
        ApiKey, ProduceRequest, ProduceResponse, RequestHeader, TopicName,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::{Decodable, Encodable},
    records::{self, RecordBatchEncoder, RecordEncodeOptions, TimestampType},
};
use quinn::{Connection, RecvStream, SendStream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{
    STREAM, metric, number_of, numbered,
    wire::{encoded, plain_request, read_frame},
    within,
};

/// A class of stream for each codec.
pub(crate) const KINDS: [(StreamClass, Compression); 2] = [
    (StreamClass::Memory, Compression::Lz4),
    (StreamClass::Durable, Compression::Zstd),
];

/// A broker with a compressed [`STREAM`], whose spec differs from the default by `change`.
pub(crate) async fn compressed_broker(
    (class, compression): (StreamClass, Compression),
    change: impl FnOnce(&mut FullStreamSpec),
) -> EmbeddedBroker {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    let mut spec = FullStreamSpec {
        class,
        compression,
        ..FullStreamSpec::memory()
    };
    change(&mut spec);
    broker.put_stream(STREAM, spec).await.unwrap();
    broker
}

/// The bytes that were published to [`STREAM`], as they are stored and as they are plain.
pub(crate) fn published_bytes(broker: &EmbeddedBroker) -> [u64; 2] {
    let text = broker.metrics_text();
    let series = |name| format!("felix_stream_published_{name}_total{{stream=\"{STREAM}\"}}");
    ["bytes", "plain_bytes"].map(|name| metric(&text, &series(name)).unwrap())
}

/// Fails unless [`STREAM`] has stored less than half of its plain bytes.
pub(crate) fn assert_compressed(broker: &EmbeddedBroker) {
    let [stored, plain] = published_bytes(broker);
    assert!(stored < plain / 2, "{stored} of {plain} bytes");
}

/// A value of `bytes` bytes that begins with a number. An eighth of it is noise.
pub(crate) fn compressible(number: u64, bytes: usize) -> Vec<u8> {
    let mut value = numbered(number, bytes);
    let mut noise = number;
    for byte in value.iter_mut().skip(8).take(bytes / 8) {
        noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        *byte = (noise >> 56) as u8;
    }
    value
}

pub(crate) const fn origin(producer: u128, sequence: u64) -> Origin {
    Origin {
        producer: ProducerId(producer),
        epoch: ProducerEpoch(0),
        sequence: Sequence(sequence),
    }
}

/// Records with the values of these numbers. The key of each is the last digit of its number.
pub(crate) fn records(numbers: Range<u64>, value: impl Fn(u64) -> Vec<u8>) -> BatchBuilder {
    let mut builder = BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES);
    for number in numbers {
        let key = [b'0' + (number % 10) as u8];
        builder
            .push(Nanos(1), Some(&key), [].into_iter(), &value(number))
            .unwrap();
    }
    builder
}

/// A publish frame with these records, compressed with zstd.
pub(crate) fn compressed(records: BatchBuilder, origin: Origin) -> Bytes {
    let sealed = felix_compression::seal(records, origin, Some(felix_wire::Compression::Zstd)).unwrap();
    assert_eq!(sealed.header().codec, felix_wire::Codec::Zstd);
    sealed.frame().clone()
}

/// A Kafka producer of [`STREAM`], without idempotence.
pub(crate) struct KafkaProducer(TcpStream);

impl KafkaProducer {
    const VERSION: i16 = 8;

    pub(crate) async fn connect(address: SocketAddr) -> Self {
        Self(within(TcpStream::connect(address)).await.unwrap())
    }

    /// A request with the same records as [`records()`] has, compressed with zstd.
    pub(crate) fn request(numbers: Range<u64>, value: impl Fn(u64) -> Vec<u8>) -> Bytes {
        let records = Vec::from_iter(
            (0..)
                .zip(numbers)
                .map(|(index, number): (i32, u64)| records::Record {
                    transactional: false,
                    control: false,
                    delete_horizon: false,
                    partition_leader_epoch: -1,
                    producer_id: -1,
                    producer_epoch: -1,
                    timestamp_type: TimestampType::Creation,
                    offset: index.into(),
                    sequence: index - 1,
                    timestamp: 1,
                    key: Some((number % 10).to_string().into()),
                    value: Some(value(number).into()),
                    headers: Default::default(),
                }),
        );
        let options = RecordEncodeOptions {
            version: 2,
            compression: records::Compression::Zstd,
        };
        let compress = |plain: &mut BytesMut, out: &mut BytesMut, _| {
            let mut payload = Vec::with_capacity(zstd_safe::compress_bound(plain.len()));
            zstd_safe::compress(&mut payload, plain, 1).unwrap();
            out.extend(payload);
            Ok(())
        };
        let mut batch = BytesMut::new();
        RecordBatchEncoder::encode_with_custom_compression(&mut batch, &records, &options, Some(compress))
            .unwrap();
        let partition = PartitionProduceData::default().with_records(Some(batch.freeze()));
        let topic = TopicProduceData::default()
            .with_name(TopicName(STREAM.into()))
            .with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        let header = RequestHeader::default()
            .with_request_api_key(ApiKey::Produce as i16)
            .with_request_api_version(Self::VERSION);
        let mut bytes = BytesMut::new();
        header.encode(&mut bytes, 1).unwrap();
        request.encode(&mut bytes, Self::VERSION).unwrap();
        [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), &bytes[..]]
            .concat()
            .into()
    }

    /// Sends a [`Self::request`], and waits until it is stored.
    pub(crate) async fn produce(&mut self, request: &[u8]) {
        within(self.0.write_all(request)).await.unwrap();
        let mut bytes = vec![0; within(self.0.read_u32()).await.unwrap() as usize];
        within(self.0.read_exact(&mut bytes)).await.unwrap();
        // The header is the correlation id.
        let response = ProduceResponse::decode(&mut Bytes::from(bytes).split_off(4), Self::VERSION).unwrap();
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0, "{partition:?}");
    }
}

/// A subscriber of [`STREAM`] that fails at a compressed batch or a gap.
pub(crate) struct PlainSubscriber {
    send: SendStream,
    recv: RecvStream,
    /// Bytes of the deliver frames that it has read.
    pub(crate) received: u64,
}

impl PlainSubscriber {
    /// Subscribes on a connection that does not take the payloads of Kafka's producers.
    pub(crate) async fn open(connection: &Connection, change: impl FnOnce(&mut Subscribe)) -> Self {
        let mut request = plain_request();
        change(&mut request);
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&Frame::Subscribe(request))))
            .await
            .unwrap();
        let response = read_frame(&mut recv).await;
        assert!(matches!(response, Frame::Subscribed(_)), "{response:?}");
        Self {
            send,
            recv,
            received: 0,
        }
    }

    /// Lets the broker send this many bytes in all.
    pub(crate) async fn credit(&mut self, limit: u64) {
        let credit = encoded(&Frame::Credit(Credit { limit }));
        within(self.send.write_all(&credit)).await.unwrap();
    }

    /// The numbers of the records in the next deliver frame.
    pub(crate) async fn next_frame(&mut self) -> Vec<u64> {
        let frame = read_frame(&mut self.recv).await;
        self.received += encoded(&frame).len() as u64;
        let Frame::Deliver(deliver) = frame else {
            panic!("{frame:?}")
        };
        if deliver.batch.is_empty() {
            return Vec::new();
        }
        let batch = Batch::check(deliver.batch).unwrap().into_plain().unwrap();
        let mut records = Vec::from_iter(batch.records().map(Result::unwrap));
        if let Some(indices) = deliver.selection.indices() {
            records = indices.map(|index| records[index as usize]).collect();
        }
        records.retain(|record| (deliver.from..deliver.to).contains(&record.offset(batch.base_offset())));
        records.iter().map(|record| number_of(record.value)).collect()
    }

    /// Expects exactly these records next.
    pub(crate) async fn expect(&mut self, numbers: impl Iterator<Item = u64>) {
        let expected = Vec::from_iter(numbers);
        let mut read = Vec::new();
        while read.len() < expected.len() {
            read.extend(self.next_frame().await);
        }
        assert_eq!(read, expected);
    }
}
