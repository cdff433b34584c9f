//! Finds the shard that a request names, and turns the errors of shards into those that the client gets.

use std::sync::Arc;

use felix_core::{AttachError, NameRefusal};
use felix_wire::{ErrorCode, ShardId};

use crate::{
    base::request_error::RequestError,
    shards::{
        shard::{ControlStateError, Ended, GroupError, ShardHandle},
        streams::{ShardLocation, Stream},
    },
};

/// Finds a shard that this broker serves.
pub(crate) fn find_shard(stream: &Stream, shard: ShardId) -> Result<Arc<ShardHandle>, RequestError> {
    find_location(stream, shard)?.shard.ok_or_else(|| {
        let message = format!(
            "shard {shard} of stream {} has moved, or its broker cannot create its log; try again",
            stream.name()
        );
        RequestError::new(ErrorCode::NotLeader, message)
    })
}

/// Finds where a shard is.
pub fn find_location(stream: &Stream, shard: ShardId) -> Result<ShardLocation, RequestError> {
    stream.location(shard).ok_or_else(|| {
        let message = format!("stream {} has {} shards", stream.name(), stream.shard_count());
        RequestError::new(ErrorCode::UnknownShard, message)
    })
}

/// Returns the outcome of a request to a shard. If the refusal may only mean that this leader was replaced and is out of date, the
/// client is sent to the next leader, because it would take the refusal as final.
pub(crate) async fn confirmed<T>(
    shard: &ShardHandle,
    outcome: Result<T, impl Into<RequestError>>,
) -> Result<T, RequestError> {
    let refused: RequestError = match outcome {
        Ok(granted) => return Ok(granted),
        Err(error) => error.into(),
    };
    let may_know_more = [
        ErrorCode::StartBeyondEnd,
        ErrorCode::LogDiverged,
        ErrorCode::UnknownName,
        ErrorCode::UnknownGroup,
        ErrorCode::GroupKindMismatch,
        ErrorCode::NotDelivered,
        ErrorCode::ProtocolViolation,
    ]
    .contains(&refused.refusal.code);
    if shard.has_stepped_down() || (may_know_more && Box::pin(shard.turns_out_replaced()).await) {
        return Err(Ended::Term.into());
    }
    Err(refused)
}

impl From<AttachError> for RequestError {
    fn from(error: AttachError) -> Self {
        Self {
            refusal: error.into(),
            message: error.to_string(),
        }
    }
}

impl From<Ended> for RequestError {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Incarnation => Self::new(
                ErrorCode::StreamEnded,
                "the stream was deleted, or the shard has a new incarnation",
            ),
            Ended::Term => Self::new(
                ErrorCode::NotLeader,
                "the shard is getting another leader; open it again",
            ),
        }
    }
}

impl From<ControlStateError> for RequestError {
    fn from(error: ControlStateError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl From<GroupError> for RequestError {
    fn from(error: GroupError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl From<NameRefusal> for RequestError {
    fn from(refusal: NameRefusal) -> Self {
        ControlStateError::from(refusal).into()
    }
}
