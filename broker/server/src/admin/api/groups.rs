//! The routes that list, reset, redrive and delete the consumer groups of a stream.

use axum::{
    Json,
    extract::{Path, Query, State, rejection::QueryRejection},
    http::StatusCode,
};
use felix_admin::{
    Group, GroupKind, KAFKA_GROUP_PREFIX, MAX_REDRIVEN_OFFSETS, RedriveGroup, Redriven, UnfinishedJobs,
};
use felix_broker_service::{
    RequestError,
    access::group_names,
    routing::{
        request_leader,
        requests::{DeleteGroup, ListGroups, ListJobs, Redrive, ResetGroup, ResetTo},
    },
    streams::Stream,
    wiring::{group_admin, request_leaders},
};
use felix_catalogue::GroupNames;
use felix_wire::{ErrorCode, Incarnation, ShardId, SubscriptionName};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Api, body::JsonBody, error::ApiError};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ResetBody {
    to: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UnfinishedQuery {
    shard: u32,
    #[serde(default)]
    from: u64,
}

/// A [`felix_admin::GroupList`], with the names as the catalogue stores them.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct GroupList {
    groups: Vec<Group>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group_names: Option<GroupNames>,
}

pub(super) async fn list(
    State(api): State<Api>,
    Path(stream): Path<String>,
) -> Result<Json<GroupList>, ApiError> {
    let stream = api.live_stream(&stream)?;
    let mut groups = groups_of(&api, &stream).await?;
    let catalogue = api.broker.catalogue().current();
    for group in groups.iter_mut().filter(|group| group.kind == GroupKind::Shared) {
        group.share_settings = catalogue.share_settings(&group.name).cloned().unwrap_or_default();
    }
    groups.extend(api.coordinator.groups(&stream).await?);
    groups.sort_by(|one, other| one.name.cmp(&other.name));
    let kafka_groups = groups
        .iter_mut()
        .filter_map(|group| Some((group.name.clone(), group.namespace.take()?)));
    let names = catalogue.group_names(stream.name().as_str(), kafka_groups.collect());
    let group_names = (names != GroupNames::default()).then_some(names);
    Ok(Json(GroupList { groups, group_names }))
}

pub(super) async fn unfinished(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
    query: Result<Query<UnfinishedQuery>, QueryRejection>,
) -> Result<Json<UnfinishedJobs>, ApiError> {
    let stream = api.live_stream(&stream)?;
    let Query(UnfinishedQuery { shard, from }) = query?;
    let no_shard = || ApiError::invalid("shard", format!("must be below {}", stream.shard_count()));
    let leader = stream.location(ShardId(shard)).ok_or_else(no_shard)?.broker;
    let request = ListJobs {
        stream: stream.name().to_string(),
        name: parse_name(&name)?.to_string(),
        shard,
        from,
    };
    Ok(Json(request_leader(&api.broker, leader, &request).await?))
}

pub(super) async fn reset(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
    JsonBody(body): JsonBody<ResetBody>,
) -> Result<StatusCode, ApiError> {
    let stream = api.live_stream(&stream)?;
    let to = parse_start(&body.to, api.broker.clock().now().0)
        .map_err(|message| ApiError::invalid("to", message.to_owned()))?;
    if let Some(group_id) = name.strip_prefix(KAFKA_GROUP_PREFIX) {
        api.coordinator.reset(&stream, group_id, to).await?;
        return Ok(StatusCode::NO_CONTENT);
    }
    let name = parse_name(&name)?;
    // All shards are checked first, so that a refused reset usually changes none.
    let groups = groups_of(&api, &stream).await?;
    let group = groups.iter().find(|group| group.name == name.as_str());
    if !group.ok_or_else(ApiError::no_such_group)?.members.is_empty() {
        return Err(ApiError::group_has_members());
    }
    let request = ResetGroup {
        stream: stream.name().to_string(),
        name: name.to_string(),
        to,
    };
    let shards = request_leaders(&api.broker, &stream, &request).await?;
    check_all_shards_reached(&stream, shards.iter().sum())?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn redrive(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
    JsonBody(mut request): JsonBody<RedriveGroup>,
) -> Result<Json<Redriven>, ApiError> {
    let stream = api.live_stream(&stream)?;
    let name = parse_name(&name)?;
    if request.offsets.len() > MAX_REDRIVEN_OFFSETS {
        let message = format!("has more than {MAX_REDRIVEN_OFFSETS} entries; send several requests");
        return Err(ApiError::invalid("offsets", message));
    }
    let incarnation = request.incarnation.parse::<Incarnation>().map_err(|_| {
        let message = "must be 32 hexadecimal digits; take it from the dead letter's header";
        ApiError::invalid("incarnation", message.to_owned())
    })?;
    request.incarnation = incarnation.to_string();
    // A former stream of this name may have had more shards.
    let Some(location) = stream.location(ShardId(request.shard)) else {
        return Ok(Json(Redriven {
            gone: request.offsets,
            busy: Vec::new(),
        }));
    };
    let request = Redrive {
        stream: stream.name().to_string(),
        name: name.to_string(),
        request,
    };
    Ok(Json(
        request_leader(&api.broker, location.broker, &request).await?,
    ))
}

pub(super) async fn delete(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
) -> Result<StatusCode, ApiError> {
    let stream = api.live_stream(&stream)?;
    if let Some(group_id) = name.strip_prefix(KAFKA_GROUP_PREFIX) {
        let deleted = api.coordinator.delete(&stream, group_id).await;
        // Kafka's clients may have deleted the group, or it may have expired.
        let refusal = deleted.as_ref().err();
        let is_gone = refusal.is_none_or(|error| error.refusal.code == ErrorCode::UnknownGroup);
        let was_recorded = is_gone && group_names::forget_if_unused(&api.broker, &stream, &name).await?;
        if !was_recorded {
            deleted?;
        }
        return Ok(StatusCode::NO_CONTENT);
    }
    let name = parse_name(&name)?;
    let request = |up_to| DeleteGroup {
        stream: stream.name().to_string(),
        name: name.to_string(),
        up_to,
    };
    // The leader of shard 0 is asked first. It returns the highest generation to delete, so that a new group of the same name stays.
    let mut was_known = false;
    let mut up_to = u64::MAX;
    let mut reached = 0;
    for leader in stream.leaders() {
        let (knew, bound, shards) = request_leader(&api.broker, leader, &request(up_to)).await?;
        was_known |= knew;
        up_to = bound;
        reached += shards;
    }
    check_all_shards_reached(&stream, reached)?;
    // If shard 0 once lost the group, other shards may have a generation above its bound.
    let is_left_over =
        |group: &Group| group.name == name.as_str() && group.shards.iter().all(|part| part.shard != 0);
    if groups_of(&api, &stream).await?.iter().any(is_left_over) {
        request_leaders(&api.broker, &stream, &request(u64::MAX)).await?;
    }
    let was_recorded = group_names::forget_if_unused(&api.broker, &stream, name.as_str()).await?;
    if !was_known && !was_recorded {
        return Err(ApiError::no_such_group());
    }
    Ok(StatusCode::NO_CONTENT)
}

fn check_all_shards_reached(stream: &Stream, reached: usize) -> Result<(), RequestError> {
    if reached >= stream.shard_count() as usize {
        return Ok(());
    }
    let message = "a shard is getting another leader, so the change is incomplete; repeat it";
    Err(RequestError::new(ErrorCode::NotLeader, message))
}

async fn groups_of(api: &Api, stream: &Stream) -> Result<Vec<Group>, ApiError> {
    let request = ListGroups(stream.name().to_string());
    let parts = request_leaders(&api.broker, stream, &request).await?;
    Ok(group_admin::merge(parts.concat()))
}

fn parse_name(name: &str) -> Result<SubscriptionName, ApiError> {
    SubscriptionName::new(name).map_err(|error| ApiError::invalid("group", error.to_string()))
}

/// `now` is in nanoseconds since 1970.
fn parse_start(text: &str, now: u64) -> Result<ResetTo, &'static str> {
    let text = text.trim();
    match text.to_lowercase().as_str() {
        "earliest" => Ok(ResetTo::Earliest),
        "latest" => Ok(ResetTo::Latest),
        _ => {
            let time: Timestamp = text.parse().map_err(
                |_| "must be earliest, latest, or a time with its zone such as 2026-05-04T12:00:00Z",
            )?;
            let nanoseconds = u64::try_from(time.as_nanosecond().max(0)).ok();
            let past = nanoseconds.filter(|time| *time <= now);
            past.map(ResetTo::Time)
                .ok_or("is in the future; send an earlier time, or latest")
        }
    }
}
