//! In every advertised version, requests are read as a second implementation writes them, and it reads the responses.

use std::any::{type_name, type_name_of_val};

use bytes::{Buf, Bytes, BytesMut};
use felix_kafka_protocol::{
    ApiKey, Decode, Encode, ErrorCode, Reader, Refusal, RequestHeader, TopicId, encode_response,
    messages::{
        Topic, api_versions::*, fetch::*, list_offsets::*, metadata::*, produce::*, sasl::*, transactional::*,
    },
};
use kafka_protocol::{
    ResponseError,
    messages::{self as theirs, TopicName},
    protocol::{Decodable, Encodable, HeaderVersion, StrBytes},
};

/// What this crate reads of their request.
pub(crate) fn read<T: Decode>(request: &(impl Encodable + HeaderVersion), version: i16) -> T {
    let mut bytes = BytesMut::new();
    request.encode(&mut bytes, version).unwrap();
    let mut body = Reader::new(bytes.freeze());
    if api_of(type_name_of_val(request)).is_flexible(version) {
        body.begin_flexible();
    }
    T::decode(&mut body, version).unwrap()
}

/// The API of one of their types. The crate tells it only with its feature `broker`, which doubles the time of its build.
fn api_of(type_name: &str) -> ApiKey {
    let name = type_name.rsplit(':').next().unwrap();
    let name = name.trim_end_matches("Request").trim_end_matches("Response");
    *ApiKey::ALL.iter().find(|api| api.name() == name).unwrap()
}

/// What they read of this crate's response. No byte may be left.
pub(crate) fn written<T: Decodable + HeaderVersion>(response: &impl Encode, version: i16) -> T {
    let api = api_of(type_name::<T>());
    decode_response(&encode_response(api.code(), 7, version, response), version)
}

pub(crate) fn decode_response<T: Decodable + HeaderVersion>(chunks: &[Bytes], version: i16) -> T {
    let mut bytes = Bytes::from(chunks.concat());
    assert_eq!(bytes.get_u32() as usize, bytes.len());
    let header = theirs::ResponseHeader::decode(&mut bytes, T::header_version(version)).unwrap();
    let response = T::decode(&mut bytes, version).unwrap();
    assert_eq!((header.correlation_id, bytes.len()), (7, 0), "version {version}");
    response
}

pub(crate) fn orders() -> TopicName {
    StrBytes::from("orders").into()
}

pub(crate) fn topics<P>(partition: P) -> Vec<Topic<P>> {
    vec![Topic {
        name: "orders".to_owned(),
        partitions: vec![partition],
    }]
}

#[test]
fn keys_and_error_codes_have_the_numbers_of_their_names() {
    for api in ApiKey::ALL {
        assert_eq!(
            format!("{:?}", theirs::ApiKey::try_from(api.code()).unwrap()),
            api.name()
        );
    }
    for error in ErrorCode::ALL {
        let name = ResponseError::try_from_code(error.code()).map(|error| format!("{error:?}"));
        assert_eq!(name.as_deref().unwrap_or("None"), error.name());
    }
}

#[test]
fn headers_with_and_without_tagged_fields() {
    for api in ApiKey::ALL {
        for version in api.versions() {
            let header = theirs::RequestHeader::default()
                .with_request_api_key(api.code())
                .with_request_api_version(version)
                .with_correlation_id(9)
                .with_client_id(Some("me".into()))
                .with_unknown_tagged_field(5, "tag".into());
            let header_version = theirs::ApiKey::try_from(api.code())
                .unwrap()
                .request_header_version(version);
            let mut bytes = BytesMut::new();
            header.encode(&mut bytes, header_version).unwrap();
            let mut request = Reader::new(bytes.freeze());
            let read = RequestHeader::decode(&mut request).unwrap();
            assert_eq!(
                (read.api(), read.correlation_id, &*read.client_id),
                (Some(*api), 9, "me")
            );
            assert!(request.into_rest().is_empty(), "{api:?} {version}");
        }
    }
}

#[test]
fn api_versions() {
    for version in ApiKey::ApiVersions.versions() {
        let response: theirs::ApiVersionsResponse = written(
            &ApiVersionsResponse {
                error: ErrorCode::None,
            },
            version,
        );
        let listed = response
            .api_keys
            .iter()
            .map(|api| (api.api_key, api.min_version..=api.max_version));
        assert!(listed.eq(ApiKey::ALL.iter().map(|api| (api.code(), api.versions()))));
    }
}

#[test]
fn delete_records() {
    use felix_kafka_protocol::messages::delete_records::*;
    use theirs::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    let partition = DeleteRecordsPartition::default()
        .with_partition_index(3)
        .with_offset(1 << 40);
    let topic = DeleteRecordsTopic::default()
        .with_name(orders())
        .with_partitions(vec![partition]);
    let request = theirs::DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(5);
    let expected = DeleteRecordsRequest {
        topics: topics((3, 1 << 40)),
        timeout_ms: 5,
    };
    for version in ApiKey::DeleteRecords.versions() {
        assert_eq!(read::<DeleteRecordsRequest>(&request, version), expected);
        let respond = |outcome| {
            let response: theirs::DeleteRecordsResponse =
                written(&DeleteRecordsResponse(topics((3, outcome))), version);
            let partition = &response.topics[0].partitions[0];
            assert_eq!(
                (&response.topics[0].name, partition.partition_index),
                (&orders(), 3)
            );
            (partition.low_watermark, partition.error_code)
        };
        assert_eq!(respond(Ok(40)), (40, 0));
        assert_eq!(respond(Err(ErrorCode::OffsetOutOfRange)), (-1, 1));
    }
}

#[test]
fn produce() {
    use theirs::produce_request::{PartitionProduceData, TopicProduceData};
    let records = Bytes::from_static(b"records");
    let partition = PartitionProduceData::default()
        .with_index(3)
        .with_records(Some(records.clone()));
    let topic = TopicProduceData::default()
        .with_name(orders())
        .with_partition_data(vec![partition]);
    let request = theirs::ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(5)
        .with_topic_data(vec![topic]);
    let expected = ProduceRequest {
        acks: -1,
        timeout_ms: 5,
        topics: topics(ProducePartition { index: 3, records }),
    };
    for version in FIRST_SERVED_VERSION..=*ApiKey::Produce.versions().end() {
        assert_eq!(read::<ProduceRequest>(&request, version), expected);
        let respond = |base_offset| {
            let topics = topics(Produced {
                index: 3,
                base_offset,
                log_start_offset: 2,
            });
            let mut response: theirs::ProduceResponse = written(&ProduceResponse { topics }, version);
            response.responses.remove(0).partition_responses.remove(0)
        };
        let stored = respond(Ok(40));
        assert_eq!((stored.index, stored.error_code, stored.base_offset), (3, 0, 40));
        assert_eq!(stored.log_start_offset, if version >= 5 { 2 } else { -1 });
        let refused = respond(Err(Refusal::new(ErrorCode::InvalidRecord, "why")));
        assert_eq!(
            (refused.error_code, refused.error_message.as_deref()),
            (87, (version >= 8).then_some("why"))
        );
    }
}

#[test]
fn fetch() {
    use theirs::fetch_request::{FetchPartition as Partition, FetchTopic as TheirTopic};
    fn topics<P>(partition: P) -> Vec<FetchTopic<P>> {
        vec![FetchTopic {
            name: "orders".to_owned(),
            id: None,
            partitions: vec![partition],
        }]
    }
    let partition = Partition::default()
        .with_partition(3)
        .with_fetch_offset(40)
        .with_partition_max_bytes(50);
    let topic = TheirTopic::default()
        .with_topic(orders())
        .with_topic_id("00000000-0000-0000-0000-000000000007".parse().unwrap())
        .with_partitions(vec![partition]);
    let request = theirs::FetchRequest::default()
        .with_max_wait_ms(5)
        .with_min_bytes(6)
        .with_max_bytes(70)
        .with_isolation_level(1);
    let request = request.with_topics(vec![topic]);
    let expected = FetchRequest {
        max_wait_ms: 5,
        min_bytes: 6,
        max_bytes: 70,
        isolation: IsolationLevel::ReadCommitted,
        session_id: 0,
        takes_zstd: false,
        topics: topics(FetchPartition {
            index: 3,
            offset: 40,
            max_bytes: 50,
        }),
    };
    // So many bytes become a chunk of their own.
    let records = Bytes::from(vec![1; 5000]);
    let fetched = Fetched {
        index: 3,
        error: ErrorCode::None,
        high_watermark: 9,
        last_stable_offset: 8,
        log_start_offset: 2,
        records: records.clone(),
    };
    let mut response = FetchResponse {
        error: ErrorCode::None,
        topics: topics(fetched),
    };
    for version in ApiKey::Fetch.versions() {
        let mut expected = FetchRequest {
            takes_zstd: version >= 10,
            ..expected.clone()
        };
        if version >= 13 {
            expected.topics[0].name.clear();
            expected.topics[0].id = Some(TopicId(7));
            response.topics[0].id = Some(TopicId(7));
        }
        assert_eq!(read::<FetchRequest>(&request, version), expected);
        let response: theirs::FetchResponse = written(&response, version);
        assert_eq!(response.responses[0].topic_id.as_u128() == 7, version >= 13);
        let partition = &response.responses[0].partitions[0];
        assert_eq!(
            (
                partition.partition_index,
                partition.high_watermark,
                partition.last_stable_offset
            ),
            (3, 9, 8)
        );
        assert_eq!(partition.log_start_offset, if version >= 5 { 2 } else { -1 });
        assert_eq!(partition.records.as_ref(), Some(&records));
    }
    assert_eq!(
        read::<FetchRequest>(&request.with_session_id(4).with_session_epoch(1), 7).session_id,
        4
    );
}

#[test]
fn list_offsets() {
    use theirs::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    let partition = ListOffsetsPartition::default()
        .with_partition_index(3)
        .with_timestamp(EARLIEST);
    let topic = ListOffsetsTopic::default()
        .with_name(orders())
        .with_partitions(vec![partition]);
    let request = theirs::ListOffsetsRequest::default().with_topics(vec![topic]);
    let listed = ListedOffset {
        index: 3,
        error: ErrorCode::None,
        timestamp: 5,
        offset: 40,
    };
    for version in ApiKey::ListOffsets.versions() {
        let expected = topics(OffsetQuery {
            index: 3,
            timestamp: EARLIEST,
        });
        assert_eq!(read::<ListOffsetsRequest>(&request, version).topics, expected);
        let response: theirs::ListOffsetsResponse = written(
            &ListOffsetsResponse {
                topics: topics(listed),
            },
            version,
        );
        let partition = &response.topics[0].partitions[0];
        assert_eq!(
            (partition.partition_index, partition.timestamp, partition.offset),
            (3, 5, 40)
        );
    }
}

#[test]
fn metadata() {
    let topic = theirs::metadata_request::MetadataRequestTopic::default().with_name(Some(orders()));
    let partition = |leader| PartitionMetadata {
        leader,
        online: vec![4],
        offline: vec![5],
    };
    let response = MetadataResponse {
        brokers: vec![Broker {
            node_id: 4,
            host: "a".to_owned(),
            port: 60_000,
            rack: None,
        }],
        cluster_id: "c".to_owned(),
        controller_id: 4,
        topics: vec![
            TopicMetadata {
                name: Some("orders".to_owned()),
                id: TopicId(6),
                partitions: Ok(vec![partition(Some(4)), partition(None)]),
            },
            TopicMetadata {
                name: Some("other".to_owned()),
                id: TopicId::NONE,
                partitions: Err(ErrorCode::UnknownTopicOrPartition),
            },
        ],
    };
    for version in ApiKey::Metadata.versions() {
        let asked = |topics| {
            read::<MetadataRequest>(&theirs::MetadataRequest::default().with_topics(topics), version).topics
        };
        assert_eq!(asked(Some(vec![topic.clone()])), Some(vec!["orders".to_owned()]));
        assert_eq!(asked(Some(Vec::new())), (version > 0).then(Vec::new));
        let response: theirs::MetadataResponse = written(&response, version);
        assert_eq!(
            (response.brokers[0].port, response.topics[1].error_code),
            (60_000, 3)
        );
        let id = response.topics[0].topic_id;
        assert_eq!(id.as_u128(), if version >= 10 { 6 } else { 0 });
        if version >= 12 {
            let by_id = topic.clone().with_name(None).with_topic_id(id);
            let request: MetadataRequest = read(
                &theirs::MetadataRequest::default().with_topics(Some(vec![by_id])),
                version,
            );
            assert_eq!(
                (request.topics, request.topic_ids),
                (Some(Vec::new()), vec![TopicId(6)])
            );
        }
        let partitions = response.topics[0].partitions.iter();
        let partitions = partitions.map(|it| {
            (
                it.partition_index,
                it.leader_id.0,
                it.error_code,
                it.replica_nodes.len(),
            )
        });
        assert_eq!(Vec::from_iter(partitions), [(0, 4, 0, 2), (1, -1, 5, 2)]);
    }
}

/// librdkafka parses the response into a buffer of four times its size, and needs 104 bytes there for a topic with a short name.
#[test]
fn a_missing_topic_takes_enough_bytes_for_librdkafka() {
    let length = |count| {
        let missing = TopicMetadata {
            name: Some("a".to_owned()),
            id: TopicId::NONE,
            partitions: Err(ErrorCode::UnknownTopicOrPartition),
        };
        let response = MetadataResponse {
            brokers: Vec::new(),
            cluster_id: String::new(),
            controller_id: 0,
            topics: vec![missing; count],
        };
        let newest = *ApiKey::Metadata.versions().end();
        encode_response(ApiKey::Metadata.code(), 7, newest, &response)
            .concat()
            .len()
    };
    assert!(4 * (length(2) - length(1)) >= 104);
}

#[test]
fn sasl() {
    for version in ApiKey::SaslHandshake.versions() {
        let request = theirs::SaslHandshakeRequest::default().with_mechanism("PLAIN".into());
        assert_eq!(
            read::<SaslHandshakeRequest>(&request, version).mechanism,
            Some(Mechanism::Plain)
        );
        let response: theirs::SaslHandshakeResponse = written(
            &SaslHandshakeResponse {
                error: ErrorCode::None,
            },
            version,
        );
        assert_eq!(
            response.mechanisms,
            [StrBytes::from("PLAIN"), "OAUTHBEARER".into()]
        );
    }
    for version in ApiKey::SaslAuthenticate.versions() {
        let request = theirs::SaslAuthenticateRequest::default().with_auth_bytes("token".into());
        assert_eq!(
            read::<SaslAuthenticateRequest>(&request, version).message,
            "token"
        );
        let response = SaslAuthenticateResponse {
            session_lifetime_ms: Ok(9),
        };
        let response: theirs::SaslAuthenticateResponse = written(&response, version);
        assert_eq!(response.session_lifetime_ms, 9 * i64::from(version >= 1));
    }
}
