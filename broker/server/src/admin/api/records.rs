//! `POST /api/v1/streams/{name}/delete-records`: deletes the first records of a stream's shards, at their leaders.

use axum::{
    Json,
    extract::{Path, State},
};
use felix_admin::DeletedRecords;
use felix_broker_service::{RequestError, routing::requests::DeleteBefore, streams::deletion};
use felix_wire::{ErrorCode, ErrorKind, Nanos};
use futures::future::join_all;
use jiff::Timestamp;

use super::{Api, body::JsonBody, error::ApiError};

/// The deletions of this many shards share their syncs, and their wait for a broker that is down.
const SHARDS_AT_ONCE: usize = 16;

pub(super) async fn delete(
    State(api): State<Api>,
    Path(name): Path<String>,
    JsonBody(body): JsonBody<felix_admin::DeleteRecords>,
) -> Result<Json<DeletedRecords>, ApiError> {
    let stream = api.live_stream(&name)?;
    let before = parse(&body, api.broker.clock().now())?;
    deletion::check(&stream).map_err(|message| ApiError::conflict("NotDeletable", message.to_owned()))?;
    let count = stream.shard_count();
    let numbers = match body.shard {
        Some(number) if number >= count => {
            let message = format!(
                "the stream's last shard is {}; give that one or a lower one",
                count - 1
            );
            return Err(ApiError::invalid("shard", message));
        }
        Some(number) => number..number + 1,
        None if count > 1 && body.before_offset.is_some() => {
            let message = format!(
                "is missing, and an offset belongs to one of the stream's {count} shards; name that one"
            );
            return Err(ApiError::invalid("shard", message));
        }
        None => 0..count,
    };
    let mut outcomes = Vec::new();
    for some in Vec::from_iter(numbers).chunks(SHARDS_AT_ONCE) {
        let deletions = some
            .iter()
            .map(|shard| api.node.stream_admin(&stream).delete_records(*shard, before));
        outcomes.extend(some.iter().copied().zip(join_all(deletions).await));
    }
    let mut shards = Vec::new();
    let mut failures = Vec::new();
    for (shard, outcome) in outcomes {
        match outcome {
            Ok(moved) => shards.push(moved),
            Err(error) => failures.push((shard, error)),
        }
    }
    let failed = Vec::from_iter(failures.iter().map(|(shard, _)| shard.to_string()));
    match failures.into_iter().next() {
        Some((_, error)) => Err(refusal(error, &failed, !shards.is_empty())),
        None => Ok(Json(DeletedRecords { shards })),
    }
}

fn parse(body: &felix_admin::DeleteRecords, now: Nanos) -> Result<DeleteBefore, ApiError> {
    let invalid = |field, message: &str| ApiError::invalid(field, message.to_owned());
    match (body.before_offset, &body.before_time, body.all) {
        (Some(offset), None, false) => Ok(DeleteBefore::Offset(offset)),
        (None, None, true) => Ok(DeleteBefore::End),
        (None, Some(text), false) => {
            let time: Timestamp = text.trim().parse().map_err(|_| {
                invalid(
                    "beforeTime",
                    "must be a time with its zone, such as 2026-05-04T12:00:00Z",
                )
            })?;
            let nanoseconds = u64::try_from(time.as_nanosecond().max(0)).ok();
            let past = nanoseconds.filter(|time| *time <= now.0);
            past.map(DeleteBefore::Time).ok_or_else(|| {
                invalid(
                    "beforeTime",
                    "is in the future; give an earlier time, or delete all records",
                )
            })
        }
        _ => Err(invalid(
            "body",
            "needs exactly one of beforeOffset, beforeTime and all",
        )),
    }
}

/// `error` is that of the first of the `failed` shards.
fn refusal(mut error: RequestError, failed: &[String], have_others_succeeded: bool) -> ApiError {
    let code = error.refusal.code;
    if code == ErrorCode::StartBeyondEnd {
        return ApiError::invalid("beforeOffset", error.message);
    }
    let noun = if failed.len() == 1 { "shard" } else { "shards" };
    error.message = format!("{noun} {}: {}", failed.join(", "), error.message);
    if have_others_succeeded {
        error.message += ". The records of the other shards are deleted";
    }
    if code.kind() == ErrorKind::DoNotRetry {
        return ApiError::conflict(code.name(), error.message);
    }
    error.into()
}
