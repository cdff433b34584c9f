//! TxnOffsetCommit: offsets of a group that take effect when a transaction commits.

use super::{
    by_topic::{self, ByTopic},
    member::{MemberRef, Membership},
    offset_commit::CommittedOffset,
    transactional::decode_producer,
};
use crate::{Decode, DecodeError, Encode, ErrorCode, Reader, Writer, transactions::ProducerIdAndEpoch};

/// Adds offsets to the producer's transaction. Their leader epoch is ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnOffsetCommitRequest {
    /// The producer's `transactional.id`.
    pub transactional_id: String,
    /// The producer.
    pub producer: ProducerIdAndEpoch,
    /// The consumer. Before version 3 it has only the group, even if the consumer is a member.
    pub membership: Membership,
    /// The offsets.
    pub topics: ByTopic<CommittedOffset>,
}

impl Decode for TxnOffsetCommitRequest {
    fn decode(body: &mut Reader, version: i16) -> Result<Self, DecodeError> {
        let transactional_id = body.string("transactional_id")?;
        let mut membership = Membership {
            group_id: body.string("group_id")?,
            generation: -1,
            member: MemberRef::default(),
        };
        let producer = decode_producer(body)?;
        if version >= 3 {
            membership.generation = body.i32("generation_id")?;
            membership.member = MemberRef::decode(body, true)?;
        }
        let topics = by_topic::decode(body, |body| {
            let offset = body.i64("committed_offset")?;
            if version >= 2 {
                body.i32("committed_leader_epoch")?;
            }
            let metadata = body.nullable_string("committed_metadata")?.unwrap_or_default();
            Ok(CommittedOffset { offset, metadata })
        })?;
        Ok(Self {
            transactional_id,
            producer,
            membership,
            topics,
        })
    }
}

/// The outcome for each partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnOffsetCommitResponse(pub ByTopic<Result<(), ErrorCode>>);

impl Encode for TxnOffsetCommitResponse {
    fn encode(&self, out: &mut Writer, version: i16) {
        out.no_throttle();
        by_topic::encode(out, &self.0, |out, outcome| {
            out.error(expected_code(*outcome, version))
        });
    }
}

/// A producer ends at an error that it does not expect in this response, so it gets the one with the same remedy.
const fn expected_code(outcome: Result<(), ErrorCode>, version: i16) -> ErrorCode {
    match outcome {
        Ok(()) => ErrorCode::None,
        Err(ErrorCode::ProducerFenced) => ErrorCode::InvalidProducerEpoch,
        Err(
            ErrorCode::StaleMemberEpoch
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::GroupIdNotFound
            | ErrorCode::RebalanceInProgress,
        ) => ErrorCode::IllegalGeneration,
        Err(ErrorCode::ConcurrentTransactions) => ErrorCode::CoordinatorNotAvailable,
        Err(ErrorCode::CoordinatorLoadInProgress) if version < 2 => ErrorCode::CoordinatorNotAvailable,
        Err(error) => error,
    }
}
