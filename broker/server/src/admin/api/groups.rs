//! The routes that list, reset, redrive and delete the consumer groups of a stream.

use std::collections::BTreeMap;

use axum::{
    Json,
    extract::{Path, Query, State, rejection::QueryRejection},
    http::StatusCode,
};
use felix_admin::{
    Group, GroupKind, GroupUsers, KAFKA_GROUP_PREFIX, MAX_REDRIVEN_OFFSETS, RedriveGroup, Redriven,
    UnfinishedJobs,
};
use felix_broker_service::{
    groups::{GroupPresence, IfExists, Placement, place_group, presence_of_group},
    routing::requests::ResetTo,
    streams::Stream,
};
use felix_catalogue::{Catalogue, GroupNames};
use felix_wire::{ErrorCode, Incarnation, ShardId, SubscriptionName};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Api, body::JsonBody, error::ApiError, group_settings::describe_settings};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ResetBody {
    to: Option<String>,
    #[serde(default)]
    offsets: BTreeMap<u32, u64>,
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
    let mut groups = api.node.stream_admin(&stream).groups().await?;
    let catalogue = api.broker.catalogue().current();
    for group in groups.iter_mut().filter(|group| group.kind == GroupKind::Shared) {
        group.share_settings = catalogue.share_settings(&group.name).cloned().unwrap_or_default();
    }
    for group in groups
        .iter_mut()
        .filter(|group| group.kind != GroupKind::Responders)
    {
        let mut settings = describe_settings(&catalogue, stream.name().as_str(), &group.name);
        // Only share consumers follow a limit that has no dead-letter stream.
        if group.users == GroupUsers::Felix && settings.dead_letters.is_none() {
            settings.max_attempts = None;
        }
        settings.ordered = group.kind == GroupKind::Ordered;
        group.settings = Some(settings);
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
    let name = parse_name(&name)?;
    Ok(Json(
        api.node
            .stream_admin(&stream)
            .unfinished_jobs(leader, &name, shard, from)
            .await?,
    ))
}

pub(super) async fn reset(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
    JsonBody(body): JsonBody<ResetBody>,
) -> Result<StatusCode, ApiError> {
    let stream = api.live_stream(&stream)?;
    let to = match (body.to, body.offsets.is_empty()) {
        (Some(to), true) => to,
        (None, false) => return reset_to_offsets(&api, &stream, &name, body.offsets).await,
        _ => return Err(ApiError::invalid("to", "give either it or offsets".to_owned())),
    };
    let to = parse_start(&to, api.broker.clock().now().0)
        .map_err(|message| ApiError::invalid("to", message.to_owned()))?;
    if let Some(group_id) = name.strip_prefix(KAFKA_GROUP_PREFIX) {
        api.coordinator.reset(&stream, group_id, to).await?;
        return Ok(StatusCode::NO_CONTENT);
    }
    api.node
        .stream_admin(&stream)
        .reset_group(&parse_name(&name)?, to)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn reset_to_offsets(
    api: &Api,
    stream: &Stream,
    name: &str,
    offsets: BTreeMap<u32, u64>,
) -> Result<StatusCode, ApiError> {
    if name.starts_with(KAFKA_GROUP_PREFIX) {
        let message =
            "are not for a consumer group of Kafka's clients; use `kafka-consumer-groups.sh --reset-offsets`";
        return Err(ApiError::invalid("offsets", message.to_owned()));
    }
    let name = parse_name(name)?;
    if matches!(
        presence_of_group(&api.broker, stream, &name).await?,
        GroupPresence::Absent | GroupPresence::NoRoom
    ) {
        return Err(ApiError::no_such_group());
    }
    let placement = Placement {
        offsets,
        start: ResetTo::Earliest,
        is_ordered: None,
        users: GroupUsers::Felix,
        if_exists: IfExists::Reset,
    };
    place_group(&api.broker, stream, &name, &placement).await?;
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
    Ok(Json(
        api.node
            .stream_admin(&stream)
            .redrive(location.broker, &name, request)
            .await?,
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
        let was_recorded = is_gone && api.node.stream_admin(&stream).forget_group(&name).await?;
        if !was_recorded {
            deleted?;
        }
        return Ok(StatusCode::NO_CONTENT);
    }
    let name = parse_name(&name)?;
    // The settings go first, or the brokers would create a declared group again.
    let mut had_settings = false;
    let stream_name = stream.name().as_str();
    // An undeclared group can be deleted while the catalogue is unavailable.
    api.broker.catalogue().catch_up().await.ok();
    if api
        .broker
        .catalogue()
        .current()
        .group(stream_name, name.as_str())
        .is_some()
    {
        let remove = |next: &mut Catalogue| next.remove_group_settings(stream_name, name.as_str());
        (had_settings, _) = api.node.change_catalogue(remove).await?;
    }
    if !api.node.stream_admin(&stream).delete_group(&name).await? && !had_settings {
        return Err(ApiError::no_such_group());
    }
    Ok(StatusCode::NO_CONTENT)
}

pub(super) fn parse_name(name: &str) -> Result<SubscriptionName, ApiError> {
    SubscriptionName::new(name).map_err(|error| ApiError::invalid("group", error.to_string()))
}

/// `now` is in nanoseconds since 1970.
pub(super) fn parse_start(text: &str, now: u64) -> Result<ResetTo, &'static str> {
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
