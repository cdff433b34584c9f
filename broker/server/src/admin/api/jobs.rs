//! The route that lists and searches the unfinished jobs of a group.

use axum::{
    Json,
    extract::{Path, Query, State, rejection::QueryRejection},
};
use felix_admin::{JobList, JobQuery, KAFKA_GROUP_PREFIX, MAX_LISTED_JOBS};
use felix_wire::SubscriptionName;

use super::{Api, error::ApiError};

/// The longest text to search for, in bytes.
const MAX_KEY_BYTES: usize = 1024;

pub(super) async fn list(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
    query: Result<Query<JobQuery>, QueryRejection>,
) -> Result<Json<JobList>, ApiError> {
    let stream = api.live_stream(&stream)?;
    let Query(query) = query?;
    check(&query, stream.shard_count())?;
    if name.starts_with(KAFKA_GROUP_PREFIX) {
        let message =
            "is a consumer group of Kafka, which has only committed offsets; the list of groups has those";
        return Err(ApiError::invalid("group", message.to_owned()));
    }
    let name = SubscriptionName::new(&name).map_err(|error| ApiError::invalid("group", error.to_string()))?;
    let list = api.node.stream_admin(&stream).jobs(&name, &query).await;
    list.map(Json).ok_or_else(ApiError::no_such_group)
}

fn check(query: &JobQuery, shards: u32) -> Result<(), ApiError> {
    let (field, message) = if query
        .limit
        .is_some_and(|limit| !(1..=MAX_LISTED_JOBS).contains(&limit))
    {
        ("limit", format!("must be between 1 and {MAX_LISTED_JOBS}"))
    } else if query
        .key
        .as_ref()
        .is_some_and(|key| !(1..=MAX_KEY_BYTES).contains(&key.len()))
    {
        (
            "key",
            format!("must have between 1 and {MAX_KEY_BYTES} bytes; give a part of the key"),
        )
    } else if query.exact && query.key.is_none() {
        ("exact", "must come with a key".to_owned())
    } else if query.shard.is_some_and(|shard| shard >= shards) {
        ("shard", format!("must be below {shards}"))
    } else if query.from.is_some() && query.shard.is_none() {
        (
            "from",
            "must come with a shard, because each shard has its own offsets".to_owned(),
        )
    } else {
        return Ok(());
    };
    Err(ApiError::invalid(field, message))
}
