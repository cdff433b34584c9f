//! A member of a group that retries nothing. It speaks the advertised version that is nearest to the one it is given.

use bytes::Bytes;
use felix_kafka_protocol::ApiKey;
use kafka_protocol::{
    ResponseError,
    messages::{
        DeleteGroupsRequest, DescribeGroupsRequest, FindCoordinatorRequest, GroupId, HeartbeatRequest,
        JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, ListGroupsRequest, OffsetCommitRequest,
        OffsetFetchRequest, ResponseHeader, SyncGroupRequest, TopicName,
        describe_groups_response::DescribedGroup,
        join_group_request::JoinGroupRequestProtocol,
        leave_group_request::MemberIdentity,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics},
        sync_group_request::SyncGroupRequestAssignment,
    },
    protocol::{Decodable, HeaderVersion, Message, StrBytes},
};

use super::client::{Kafka, Request, outcome};
use crate::{authentication::setup::until, support::STREAM};

/// What OffsetFetch gives if nothing is committed.
pub(crate) const NO_OFFSET: i64 = -1;

pub(crate) struct Member {
    pub(crate) kafka: Kafka,
    pub(crate) version: i16,
    pub(crate) group: GroupId,
    pub(crate) id: StrBytes,
    pub(crate) generation: i32,
    pub(crate) subscribes_to: &'static str,
    pub(crate) metadata: StrBytes,
    /// It has no effect before version 8.
    pub(crate) requires_stable: bool,
}

impl Member {
    pub(crate) fn new(kafka: Kafka, group: &str) -> Self {
        Self {
            kafka,
            version: i16::MAX,
            group: GroupId(group.to_owned().into()),
            id: StrBytes::default(),
            generation: -1,
            subscribes_to: STREAM,
            metadata: "note".into(),
            requires_stable: false,
        }
    }

    /// Waits until the one broker coordinates groups.
    pub(crate) async fn ready(kafka: Kafka, group: &str) -> Self {
        let mut member = Self::new(kafka, group);
        // Another client's request may be creating the stream of the groups.
        until(async || member.coordinator().await != Err(ResponseError::CoordinatorNotAvailable)).await;
        member.coordinator().await.unwrap();
        until(async || member.committed().await != Err(ResponseError::CoordinatorLoadInProgress)).await;
        member
    }

    /// No byte of the response may be left.
    pub(crate) async fn call<R: Request + Message>(&mut self, request: &R) -> R::Response {
        let highest = *ApiKey::from_code(R::KEY as i16).unwrap().versions().end();
        let version = self.version.clamp(R::VERSIONS.min, highest);
        self.kafka.send(request, version).await;
        let mut bytes = self.kafka.receive_bytes().await.expect("the connection is open");
        ResponseHeader::decode(&mut bytes, R::Response::header_version(version)).unwrap();
        let response = R::Response::decode(&mut bytes, version).unwrap();
        assert!(bytes.is_empty(), "{:?} in version {version}", R::KEY);
        response
    }

    /// Host and port.
    pub(crate) async fn coordinator(&mut self) -> Result<String, ResponseError> {
        if self.version >= 4 {
            let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![self.group.0.clone()]);
            let found = self.call(&request).await.coordinators.remove(0);
            assert_eq!(found.key, self.group.0);
            return outcome(found.error_code, format!("{}:{}", found.host, found.port));
        }
        let request = FindCoordinatorRequest::default().with_key(self.group.0.clone());
        let response = self.call(&request).await;
        outcome(
            response.error_code,
            format!("{}:{}", response.host, response.port),
        )
    }

    pub(crate) async fn join(&mut self) -> Result<JoinGroupResponse, ResponseError> {
        let length = u8::try_from(self.subscribes_to.len()).unwrap();
        let subscription = [&[0, 0, 0, 0, 0, 1, 0, length][..], self.subscribes_to.as_bytes()].concat();
        let protocol = JoinGroupRequestProtocol::default()
            .with_name("range".into())
            .with_metadata(subscription.into());
        let request = JoinGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_session_timeout_ms(300_000)
            .with_rebalance_timeout_ms(300_000)
            .with_protocol_type("consumer".into())
            .with_protocols(vec![protocol]);
        loop {
            let response = self.call(&request.clone().with_member_id(self.id.clone())).await;
            self.id = response.member_id.clone();
            self.generation = response.generation_id;
            if response.error_code != ResponseError::MemberIdRequired.code() {
                return outcome(response.error_code, response);
            }
        }
    }

    /// Joins and returns the assignment. As the leader, it assigns each member its own id.
    pub(crate) async fn enter(&mut self) -> Result<Bytes, ResponseError> {
        let members = self.join().await?.members.into_iter();
        let assignments = members.map(|member| {
            SyncGroupRequestAssignment::default()
                .with_assignment(Bytes::copy_from_slice(member.member_id.as_bytes()))
                .with_member_id(member.member_id)
        });
        let request = SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone())
            .with_assignments(assignments.collect());
        let response = self.call(&request).await;
        outcome(response.error_code, response.assignment)
    }

    pub(crate) async fn heartbeat(&mut self) -> Result<(), ResponseError> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        outcome(self.call(&request).await.error_code, ())
    }

    pub(crate) async fn leave(&mut self) -> Result<(), ResponseError> {
        let mut request = LeaveGroupRequest::default().with_group_id(self.group.clone());
        let id = std::mem::take(&mut self.id);
        if self.version >= 3 {
            request.members = vec![MemberIdentity::default().with_member_id(id)];
        } else {
            request.member_id = id;
        }
        self.generation = -1;
        let response = self.call(&request).await;
        let own = response.members.first().map(|member| member.error_code);
        outcome(own.unwrap_or(response.error_code), ())
    }

    pub(crate) async fn commit(&mut self, offset: i64) -> Result<(), ResponseError> {
        self.commit_repeated(offset, 1).await
    }

    /// One request that names its partition many times takes as much of the log.
    pub(crate) async fn commit_repeated(&mut self, offset: i64, times: usize) -> Result<(), ResponseError> {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(self.kafka.partition)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(self.metadata.clone()));
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName(self.kafka.topic.into()))
            .with_partitions(vec![partition; times]);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![topic]);
        outcome(self.call(&request).await.topics[0].partitions[0].error_code, ())
    }

    pub(crate) async fn committed(&mut self) -> Result<i64, ResponseError> {
        let (error, offset, metadata) = if self.version >= 8 {
            let topic = OffsetFetchRequestTopics::default()
                .with_name(TopicName(self.kafka.topic.into()))
                .with_partition_indexes(vec![self.kafka.partition]);
            let group = OffsetFetchRequestGroup::default()
                .with_group_id(self.group.clone())
                .with_topics(Some(vec![topic]));
            let request = OffsetFetchRequest::default()
                .with_groups(vec![group])
                .with_require_stable(self.requires_stable);
            let mut response = self.call(&request).await;
            let partition = response.groups[0].topics[0].partitions.remove(0);
            (
                partition.error_code,
                partition.committed_offset,
                partition.metadata,
            )
        } else {
            let topic = OffsetFetchRequestTopic::default()
                .with_name(TopicName(self.kafka.topic.into()))
                .with_partition_indexes(vec![self.kafka.partition]);
            let request = OffsetFetchRequest::default()
                .with_group_id(self.group.clone())
                .with_topics(Some(vec![topic]));
            let partition = self.call(&request).await.topics[0].partitions.remove(0);
            (
                partition.error_code,
                partition.committed_offset,
                partition.metadata,
            )
        };
        if offset != NO_OFFSET {
            assert_eq!(metadata.as_ref(), Some(&self.metadata));
        }
        outcome(error, offset)
    }

    pub(crate) async fn describe(&mut self) -> Result<DescribedGroup, ResponseError> {
        let request = DescribeGroupsRequest::default().with_groups(vec![self.group.clone()]);
        let group = self.call(&request).await.groups.remove(0);
        outcome(group.error_code, group)
    }

    pub(crate) async fn is_listed(&mut self) -> bool {
        let groups = self.call(&ListGroupsRequest::default()).await.groups;
        groups.iter().any(|group| group.group_id == self.group)
    }

    pub(crate) async fn delete(&mut self) -> Result<(), ResponseError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![self.group.clone()]);
        outcome(self.call(&request).await.results[0].error_code, ())
    }
}
