//! The routes that declare groups and change their settings, and the conversion of those settings.

use std::collections::BTreeMap;

use axum::{
    Json,
    extract::{Path, Query, State, rejection::QueryRejection},
    http::StatusCode,
};
use felix_admin::{DeclaredGroup, KAFKA_GROUP_PREFIX, StoredGroup};
use felix_broker_service::{
    BrokerContext,
    groups::{
        Declaration, DeclarationError, PlacementError, check_dead_letter_stream, declare_group,
        declare_groups_of_owner,
    },
    routing::requests::ResetTo,
};
use felix_catalogue::{Catalogue, GroupChanges, GroupEntry, GroupSource, GroupSpec, GroupStart, StreamEntry};
use felix_wire::{ErrorKind, StreamName, SubscriptionName};
use jiff::Timestamp;
use serde::{Deserialize, Deserializer};

use super::{
    Api,
    body::JsonBody,
    error::ApiError,
    groups::{parse_name, parse_start},
    restores::{IncarnationQuery, incarnation},
    streams::{self, OneStream},
};

/// A [`felix_admin::GroupChanges`] that rejects unknown fields.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(super) struct GroupBody {
    start: Option<String>,
    offsets: BTreeMap<u32, u64>,
    ordered: Option<bool>,
    #[serde(deserialize_with = "given")]
    max_attempts: Option<Option<u32>>,
    #[serde(deserialize_with = "given")]
    backoff_first_ms: Option<Option<u32>>,
    #[serde(deserialize_with = "given")]
    backoff_max_ms: Option<Option<u32>>,
    #[serde(deserialize_with = "given")]
    dead_letters: Option<Option<String>>,
}

/// Tells null from a field that is left out.
fn given<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OwnerBody {
    owner: String,
    groups: BTreeMap<String, GroupBody>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RestoredGroup {
    source: GroupSource,
    since: String,
    spec: GroupBody,
}

impl GroupBody {
    /// No start may be later than `now`, in nanoseconds since 1970.
    fn changes(self, now: u64) -> Result<GroupChanges, ApiError> {
        if !self.offsets.is_empty() {
            let message = "count only when one group is created; to move a group, reset it";
            return Err(ApiError::invalid("offsets", message.to_owned()));
        }
        if let Some(Some(letters)) = &self.dead_letters {
            StreamName::new(letters).map_err(|error| ApiError::invalid("deadLetters", error.to_string()))?;
        }
        let start = self.start.map(|text| parse_start(&text, now)).transpose();
        let start = start.map_err(|message| ApiError::invalid("start", message.to_owned()))?;
        Ok(GroupChanges {
            start: start.map(|start| match start {
                ResetTo::Earliest => GroupStart::Earliest,
                ResetTo::Latest => GroupStart::Latest,
                ResetTo::Time(time) => GroupStart::Time(time),
            }),
            ordered: self.ordered,
            max_attempts: self.max_attempts,
            backoff_first_ms: self.backoff_first_ms,
            backoff_max_ms: self.backoff_max_ms,
            dead_letters: self.dead_letters,
        })
    }

    fn spec(self, now: u64) -> Result<GroupSpec, ApiError> {
        Ok(self.changes(now)?.applied_to(&GroupSpec::default()))
    }
}

/// The groups that a stream's owner declares.
pub(super) fn parse_specs(
    broker: &BrokerContext,
    groups: BTreeMap<String, GroupBody>,
) -> Result<BTreeMap<String, GroupSpec>, ApiError> {
    let mut specs = BTreeMap::new();
    for (name, body) in groups {
        parse_group(&name)?;
        specs.insert(name, body.spec(broker.clock().now().0)?);
    }
    Ok(specs)
}

fn parse_group(name: &str) -> Result<SubscriptionName, ApiError> {
    if name.starts_with(KAFKA_GROUP_PREFIX) {
        let message = "names a consumer group of Kafka's clients, which has no settings; for a share group, leave out `kafka:`";
        return Err(ApiError::invalid("group", message.to_owned()));
    }
    parse_name(name)
}

pub(super) async fn create(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
    JsonBody(mut body): JsonBody<GroupBody>,
) -> Result<Json<DeclaredGroup>, ApiError> {
    let mut offsets = std::mem::take(&mut body.offsets);
    if offsets.is_empty() && body.start.is_none() {
        let mut committed = committed_offsets(&api, &stream, [&name]).await?;
        offsets = committed.remove(&name).unwrap_or_default();
    }
    declare(&api, &stream, &name, body, Declaration::Create(offsets)).await
}

/// Where Kafka's consumer groups with these names stand. A group that is declared under such a name is their successor, and goes on there.
async fn committed_offsets(
    api: &Api,
    stream: &str,
    names: impl IntoIterator<Item = &String>,
) -> Result<BTreeMap<String, BTreeMap<u32, u64>>, ApiError> {
    let catalogue = api.broker.catalogue().current();
    let is_new = |name: &&String| !catalogue.is_group_declared(stream, name);
    let names = Vec::from_iter(names.into_iter().filter(is_new).cloned());
    let Some(stream) = api.live_stream(stream).ok().filter(|_| !names.is_empty()) else {
        return Ok(BTreeMap::new());
    };
    let mut found = BTreeMap::new();
    for group in api.coordinator.groups(&stream).await? {
        let id = group
            .name
            .strip_prefix(KAFKA_GROUP_PREFIX)
            .unwrap_or_default()
            .to_owned();
        if names.contains(&id) {
            let committed = group
                .shards
                .iter()
                .map(|shard| (shard.shard as i32, shard.position.cast_signed()));
            found.insert(
                id,
                api.coordinator
                    .felix_offsets(&stream, &committed.collect())
                    .await?,
            );
        }
    }
    Ok(found)
}

pub(super) async fn update(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
    JsonBody(body): JsonBody<GroupBody>,
) -> Result<Json<DeclaredGroup>, ApiError> {
    if body.start.is_some() {
        let message = "counts only for a new group; to move a group, reset it";
        return Err(ApiError::invalid("start", message.to_owned()));
    }
    declare(&api, &stream, &name, body, Declaration::Update).await
}

async fn declare(
    api: &Api,
    stream_name: &str,
    name: &str,
    body: GroupBody,
    declaration: Declaration,
) -> Result<Json<DeclaredGroup>, ApiError> {
    let group = parse_group(name)?;
    let changes = body.changes(api.broker.clock().now().0)?;
    // The stream may just have been created through another broker.
    api.broker.catalogue().catch_up().await?;
    let stream = api.live_stream(stream_name)?;
    let (created, catalogue) = declare_group(&api.broker, &stream, &group, changes, declaration).await?;
    let settings = describe_settings(&catalogue, stream_name, name);
    Ok(Json(DeclaredGroup { created, settings }))
}

pub(super) async fn remove(
    State(api): State<Api>,
    Path((stream, name)): Path<(String, String)>,
) -> Result<StatusCode, ApiError> {
    parse_group(&name)?;
    let remove = |next: &mut Catalogue| next.remove_group_settings(&stream, &name);
    api.node.change_catalogue(remove).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn put_of_owner(
    State(api): State<Api>,
    Path(name): Path<String>,
    JsonBody(body): JsonBody<OwnerBody>,
) -> Result<Json<OneStream>, ApiError> {
    let stream = api.live_stream(&name)?;
    let without_start = body.groups.iter().filter(|(_, group)| group.start.is_none());
    let names = Vec::from_iter(without_start.map(|(name, _)| name));
    let offsets = committed_offsets(&api, &name, names).await?;
    let specs = parse_specs(&api.broker, body.groups)?;
    let catalogue = declare_groups_of_owner(&api.broker, &stream, &body.owner, &specs, offsets).await?;
    let response = streams::response(&api.broker, &catalogue, &name).await;
    response.map(Json).ok_or_else(ApiError::no_such_stream)
}

pub(super) async fn restore(
    State(api): State<Api>,
    Path(name): Path<String>,
    query: Result<Query<IncarnationQuery>, QueryRejection>,
    JsonBody(body): JsonBody<BTreeMap<String, RestoredGroup>>,
) -> Result<StatusCode, ApiError> {
    let incarnation = incarnation(query)?;
    let mut groups = BTreeMap::new();
    for (name, group) in body {
        parse_group(&name)?;
        let since = group.since.parse::<Timestamp>().ok();
        let since_ns = since.and_then(|since| since.as_nanosecond().try_into().ok());
        let no_time = || ApiError::invalid("since", "must be a time in RFC 3339".to_owned());
        let entry = GroupEntry {
            source: group.source,
            since_ns: since_ns.ok_or_else(no_time)?,
            // The clock of the former cluster may have been ahead.
            spec: group.spec.spec(u64::MAX)?,
        };
        groups.insert(name, entry);
    }
    let put = |next: &mut Catalogue| next.restore_groups(&name, &incarnation, &groups);
    api.node.change_catalogue(put).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// What holds for a group.
pub(super) fn describe_settings(
    catalogue: &Catalogue,
    stream: &str,
    group: &str,
) -> felix_admin::GroupSettings {
    let settings = catalogue.group_settings(stream, group);
    let entry = catalogue.streams().get(stream);
    felix_admin::GroupSettings {
        declared: settings.is_declared,
        owner: entry
            .and_then(|entry| entry.owner_of_group(group))
            .map(str::to_owned),
        start: settings.is_declared.then(|| describe_start(settings.start)),
        ordered: settings.is_ordered,
        max_attempts: settings.max_attempts,
        backoff_first_ms: settings.backoff_first_ms,
        backoff_max_ms: settings.backoff_max_ms,
        dead_letters: settings.dead_letters,
    }
}

/// The settings that a stream stores.
pub(super) fn describe_stored(
    broker: &BrokerContext,
    stream: &str,
    entry: &StreamEntry,
) -> BTreeMap<String, StoredGroup> {
    let warning = |letters: &String| {
        let jobs = broker.catalogue().streams().get(stream)?;
        Some(check_dead_letter_stream(broker, &jobs, letters).err()?.message)
    };
    let describe = |GroupEntry {
                        source,
                        since_ns,
                        spec,
                    }: &GroupEntry| StoredGroup {
        source: match source {
            GroupSource::Member => felix_admin::GroupSource::Member,
            GroupSource::Command => felix_admin::GroupSource::Command,
            GroupSource::Owner => felix_admin::GroupSource::Owner,
        },
        since: describe_time(*since_ns),
        spec: felix_admin::GroupSpec {
            start: (spec.start != GroupStart::Earliest).then(|| describe_start(spec.start)),
            ordered: spec.ordered,
            max_attempts: spec.max_attempts,
            backoff_first_ms: spec.backoff_first_ms,
            backoff_max_ms: spec.backoff_max_ms,
            dead_letters: spec.dead_letters.clone(),
        },
        warning: spec.dead_letters.as_ref().and_then(warning),
    };
    let groups = entry.groups.iter();
    groups
        .map(|(name, group)| (name.clone(), describe(group)))
        .collect()
}

fn describe_start(start: GroupStart) -> String {
    match start {
        GroupStart::Earliest => "earliest".to_owned(),
        GroupStart::Latest => "latest".to_owned(),
        GroupStart::Time(time) => describe_time(time),
    }
}

fn describe_time(nanoseconds: u64) -> String {
    let time = Timestamp::from_nanosecond(nanoseconds.into());
    time.unwrap_or_default().to_string()
}

impl From<DeclarationError> for ApiError {
    fn from(error: DeclarationError) -> Self {
        match error {
            DeclarationError::Catalogue(error) => error.into(),
            DeclarationError::Placement(error) => error.into(),
            DeclarationError::DeadLetters(error) if error.refusal.code.kind() == ErrorKind::DoNotRetry => {
                Self::invalid("deadLetters", error.message)
            }
            DeclarationError::DeadLetters(error) => error.into(),
        }
    }
}

impl From<PlacementError> for ApiError {
    fn from(error: PlacementError) -> Self {
        match error {
            PlacementError::Offsets(message) => Self::invalid("offsets", message),
            PlacementError::Request(error) => error.into(),
        }
    }
}
