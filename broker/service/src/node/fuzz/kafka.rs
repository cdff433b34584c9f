//! The fuzz targets for Kafka's protocol.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use felix_core::{Limits, ReplicatedState, ShardConfig, StateUpdate};
use felix_kafka_protocol::{
    ApiKey, BatchLimits, Decode, Payload, Reader, RecordBatch, RequestHeader, StoredPayload, append_batch,
    groups::{Groups, Now, Pattern, stored},
    messages::{self, fetch, init_producer_id, list_offsets, metadata, produce, sasl},
    share,
    topic_settings::{StreamFacts, TopicSettings},
    transactions::Transactions,
    unpack_any,
};
use felix_wire::{
    Batch, BatchBuilder, Codec, Incarnation, IncomingBatch, Nanos, Offset, Origin, Reached, ShardId, Stamp,
    Term,
};

/// A request without its length.
pub(super) fn requests(input: &[u8]) {
    fn decode<T: Decode>(body: &mut Reader, version: i16) {
        T::decode(body, version).ok();
    }
    for mechanism in [sasl::Mechanism::Plain, sasl::Mechanism::OAuthBearer] {
        mechanism.user_name(input);
        felix_access::is_token(mechanism.token(input).unwrap_or_default());
    }
    let mut request = Reader::new(Bytes::copy_from_slice(input));
    let Ok(header) = RequestHeader::decode(&mut request) else {
        return;
    };
    let decode: fn(&mut Reader, i16) = match header.api() {
        None => return drop(felix_kafka_protocol::unserved::refuse(&header, &mut request)),
        Some(ApiKey::ApiVersions) => decode::<messages::api_versions::ApiVersionsRequest>,
        Some(ApiKey::Produce) => decode::<produce::ProduceRequest>,
        Some(ApiKey::Fetch) => decode::<fetch::FetchRequest>,
        Some(ApiKey::ListOffsets) => decode::<list_offsets::ListOffsetsRequest>,
        Some(ApiKey::Metadata) => decode::<metadata::MetadataRequest>,
        Some(ApiKey::SaslHandshake) => decode::<sasl::SaslHandshakeRequest>,
        Some(ApiKey::InitProducerId) => decode::<init_producer_id::InitProducerIdRequest>,
        Some(ApiKey::AddPartitionsToTxn) => {
            decode::<messages::add_partitions_to_txn::AddPartitionsToTxnRequest>
        }
        Some(ApiKey::AddOffsetsToTxn) => decode::<messages::add_offsets_to_txn::AddOffsetsToTxnRequest>,
        Some(ApiKey::TxnOffsetCommit) => decode::<messages::txn_offset_commit::TxnOffsetCommitRequest>,
        Some(ApiKey::EndTxn) => decode::<messages::end_txn::EndTxnRequest>,
        Some(ApiKey::ListTransactions) => decode::<messages::list_transactions::ListTransactionsRequest>,
        Some(ApiKey::DescribeTransactions) => {
            decode::<messages::describe_transactions::DescribeTransactionsRequest>
        }
        Some(ApiKey::DescribeProducers) => decode::<messages::describe_producers::DescribeProducersRequest>,
        Some(ApiKey::SaslAuthenticate) => decode::<sasl::SaslAuthenticateRequest>,
        Some(ApiKey::FindCoordinator) => decode::<messages::find_coordinator::FindCoordinatorRequest>,
        Some(ApiKey::JoinGroup) => decode::<messages::join_group::JoinGroupRequest>,
        Some(ApiKey::SyncGroup) => decode::<messages::sync_group::SyncGroupRequest>,
        Some(ApiKey::Heartbeat) => decode::<messages::heartbeat::HeartbeatRequest>,
        Some(ApiKey::ConsumerGroupHeartbeat) => consumer_heartbeat,
        Some(ApiKey::ConsumerGroupDescribe) => {
            decode::<messages::consumer_group_describe::ConsumerGroupDescribeRequest>
        }
        Some(ApiKey::ShareGroupHeartbeat) => {
            decode::<messages::share_group_heartbeat::ShareGroupHeartbeatRequest>
        }
        Some(ApiKey::ShareGroupDescribe) => {
            decode::<messages::share_group_describe::ShareGroupDescribeRequest>
        }
        Some(ApiKey::AlterShareGroupOffsets) => {
            decode::<messages::alter_share_group_offsets::AlterShareGroupOffsetsRequest>
        }
        Some(ApiKey::DescribeShareGroupOffsets) => {
            decode::<messages::describe_share_group_offsets::DescribeShareGroupOffsetsRequest>
        }
        Some(ApiKey::ShareFetch) => share_fetch,
        Some(ApiKey::ShareAcknowledge) => share_acknowledge,
        Some(ApiKey::LeaveGroup) => decode::<messages::leave_group::LeaveGroupRequest>,
        Some(ApiKey::OffsetCommit) => decode::<messages::offset_commit::OffsetCommitRequest>,
        Some(ApiKey::OffsetFetch) => decode::<messages::offset_fetch::OffsetFetchRequest>,
        Some(ApiKey::OffsetDelete) => decode::<messages::offset_delete::OffsetDeleteRequest>,
        Some(ApiKey::ListGroups) => decode::<messages::list_groups::ListGroupsRequest>,
        Some(ApiKey::DescribeGroups) => decode::<messages::describe_groups::DescribeGroupsRequest>,
        Some(ApiKey::DeleteGroups) => decode::<messages::delete_groups::DeleteGroupsRequest>,
        Some(ApiKey::CreateTopics) => decode::<messages::create_topics::CreateTopicsRequest>,
        Some(ApiKey::DeleteRecords) => decode::<messages::delete_records::DeleteRecordsRequest>,
        Some(ApiKey::DeleteTopics) => decode::<messages::delete_topics::DeleteTopicsRequest>,
        Some(ApiKey::DescribeConfigs) => decode::<messages::describe_configs::DescribeConfigsRequest>,
        Some(ApiKey::AlterConfigs) => decode::<messages::alter_configs::AlterConfigsRequest>,
        Some(ApiKey::IncrementalAlterConfigs) => change_settings,
        Some(ApiKey::CreatePartitions) => decode::<messages::create_partitions::CreatePartitionsRequest>,
        Some(ApiKey::AlterPartitionReassignments) => {
            decode::<messages::reassignments::AlterReassignmentsRequest>
        }
        Some(ApiKey::ListPartitionReassignments) => {
            decode::<messages::reassignments::ListReassignmentsRequest>
        }
        Some(ApiKey::DescribeLogDirs) => decode::<messages::describe_log_dirs::DescribeLogDirsRequest>,
        Some(ApiKey::DescribeAcls) => decode::<messages::acls::DescribeAclsRequest>,
        Some(ApiKey::CreateAcls | ApiKey::DeleteAcls) => decode::<messages::acls::ChangeAclsRequest>,
    };
    decode(&mut request, header.version);
}

/// Decodes a ConsumerGroupHeartbeat, and matches its pattern.
fn consumer_heartbeat(body: &mut Reader, version: i16) {
    if let Ok(request) =
        messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest::decode(body, version)
        && let Some(Ok(pattern)) = request.pattern.as_deref().map(Pattern::new)
    {
        pattern.matches("shop.orders-1");
    }
}

fn share_fetch(body: &mut Reader, version: i16) {
    if let Ok(request) = messages::share_fetch::ShareFetchRequest::decode(body, version) {
        acknowledge(&request.partitions);
    }
}

fn share_acknowledge(body: &mut Reader, version: i16) {
    if let Ok(request) = messages::share_acknowledge::ShareAcknowledgeRequest::decode(body, version) {
        acknowledge(&request.partitions);
    }
}

/// Gives acknowledgements to a session that holds some records of each partition. Each record then has one verdict, or is still held.
fn acknowledge(partitions: &messages::share_acknowledge::Acknowledgements) {
    const HELD: u64 = 100;
    let rules = share::Settings::default().rules(None);
    let delivery = share::Delivery {
        offsets: Offset(3)..Offset(3 + HELD),
        attempt: 1,
        was_lost: false,
        is_isolated: false,
    };
    let mut session = share::Session::default();
    for (partition, batches) in partitions {
        session.deliver(*partition, &delivery, rules, Duration::ZERO);
        let verdicts = session.acknowledge(*partition, batches, 0, false, rules, Duration::ZERO);
        let discarded = verdicts.discarded.into_iter().map(|records| records.offsets);
        let decided = discarded.chain(verdicts.accepted).chain(verdicts.failed);
        let decided: u64 = decided
            .map(|offsets| offsets.start.distance_to(offsets.end))
            .sum();
        assert_eq!(decided + session.forget(*partition), HELD);
    }
}

/// Decodes an IncrementalAlterConfigs, and applies the changes of all its resources to one topic, and each to a share group.
fn change_settings(body: &mut Reader, version: i16) {
    let Ok(request) = messages::alter_configs::IncrementalAlterConfigsRequest::decode(body, version) else {
        return;
    };
    let facts = StreamFacts {
        class: "durable",
        sync_interval_seconds: None,
        partitioner: "kafka",
        has_compression: true,
        replicas_per_ack: 1,
        max_message_bytes: 1 << 20,
        max_batch_bytes: 4 << 20,
        default_retention_bytes: None,
        max_bytes: None,
    };
    let mut topic = TopicSettings::default();
    for resource in request.0.resources {
        if let Ok(declared) = share::settings::changed(share::settings::Declared::new(), &resource.changes) {
            share::Settings::read(&declared).start(Nanos(1));
        }
        topic = topic.changed(&resource.changes, &facts).unwrap_or(topic);
        TopicSettings::read(topic.cleanup, None, topic.declared.clone()).describe(&facts);
    }
}

/// A batch from its attributes on. If it is taken, it is valid in Felix's format, and a consumer gets the same records. If its
/// payload is kept, both kinds of readers get those records too.
pub(super) fn records(input: &[u8]) {
    let limits = BatchLimits {
        batch_bytes: 1 << 16,
        batch_setting: "",
        record_bytes: 1 << 16,
        topic_message_bytes: None,
        is_compacted: false,

        keeps_payloads: true,
    };
    let convert = |bytes: &[u8]| {
        let batch = RecordBatch::check(bytes).ok()?;
        let converted = batch.convert(Origin::default(), limits, Nanos(0)).ok()?;
        let plain = converted.batch.stamp(&Stamp::default()).into_plain().unwrap();
        Some((plain, converted.payload))
    };
    let length = u32::try_from(input.len() + 9).unwrap().to_be_bytes();
    let checksum = crc32c::crc32c(input).to_be_bytes();
    let batch = [&[0; 8], &length[..], &[0, 0, 0, 0, 2], &checksum, input].concat();
    RecordBatch::check(input).ok();
    stored_payload(input);
    let Some((plain, payload)) = convert(&batch) else {
        return;
    };
    IncomingBatch::check(plain.bytes()[..].into(), limits.record_bytes).unwrap();
    let mut fetched = Vec::new();
    assert_eq!(
        append_batch(&mut fetched, &plain, Offset::ZERO, 0),
        Ok(plain.record_count())
    );
    assert_eq!(convert(&fetched).unwrap().0, plain);
    if let Payload::Kept(kept) = payload {
        let kept = Batch::check(kept.stamp(&Stamp::default()).into_bytes()).unwrap();
        assert_eq!(unpack_any(&kept).as_ref(), Ok(&plain));
        fetched.clear();
        StoredPayload::of(&kept).unwrap().append_to(&mut fetched, 0);
        assert_eq!(convert(&fetched).unwrap().0, plain);
    }
}

/// Reads the input's codec and payload as those of a stored batch of one record, which no leader has checked.
fn stored_payload(input: &[u8]) {
    let (Some(codec), Some(payload)) = (input.get(1..2), input.get(40..)) else {
        return;
    };
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 16);
    builder.push(Nanos(0), None, [].into_iter(), &[0; 4096]).unwrap();
    let sealed = builder.seal(Origin::default()).unwrap();
    let plain = IncomingBatch::trust(sealed.batch()[..].into()).unwrap();
    if let Some(stored) = plain.with_payload(Codec::Kafka, &[codec, payload]) {
        unpack_any(&stored.stamp(&Stamp::default())).ok();
    }
}

/// The table of the groups, as the value of a control record and as a section of a state file. It is the same after a snapshot,
/// and its groups and transactions can be loaded and time out.
pub(super) fn stored_groups(input: &[u8]) {
    let tag = 8_u32.to_le_bytes();
    let length = u32::try_from(input.len()).unwrap().to_le_bytes();
    let mut state = ReplicatedState::from_summary(&[&tag, &length, input].concat(), Limits::default());
    let batch = IncomingBatch::control(Nanos(0), b"table", input).unwrap();
    state.apply(&StateUpdate::Control(batch.stamp(&Stamp::default())));
    let mut summary = Vec::new();
    state.summarize(&mut summary);
    let config = ShardConfig {
        incarnation: Incarnation(1),
        shard: ShardId(0),
        term: Term(1),
        reached: Reached::Synced,
        ring_bytes: 0,
        limits: Limits::default(),
    };
    let [before, after] = [state, ReplicatedState::from_summary(&summary, Limits::default())]
        .map(|state| state.leader_shard(config, Offset(1), Nanos(0)));
    let entries = || before.table().with_prefix(&[]);
    assert!(entries().eq(after.table().with_prefix(&[])));
    for commit in entries().filter_map(|(_, value)| stored::Commit::decode(value)) {
        assert_eq!(stored::Commit::decode(&commit.encode()), Some(commit));
    }
    let mut groups = Groups::<()>::load(entries(), Now::default());
    for group in groups.iter().filter_map(|(_, group)| group.classic()) {
        group.describe();
    }
    let after_all_timeouts = Now {
        session: Duration::from_secs(u32::MAX.into()),
        wall_ms: 0,
    };
    groups.tick(after_all_timeouts);
    assert!(groups.iter().all(|(_, group)| !group.has_members()));

    let mut transactions = Transactions::load(entries(), 0, Now::default());
    transactions.tick(after_all_timeouts);
    for decision in transactions.take_decisions() {
        transactions.finish(&decision);
    }
    transactions.describe(|_, _| true);
}
