//! The settings of share groups in DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.

use felix_broker_service::{
    access::Action,
    groups::{StoredChanges, change_share_settings},
};
use felix_catalogue::{Catalogue, GroupChanges, GroupEntry, GroupSettings, GroupSource, GroupStart};
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    messages::{alter_configs::AlteredResource, describe_configs::Config},
    share::{
        Rules, Settings,
        settings::{self, Declared},
    },
};
use felix_wire::StreamName;

use super::{group_name, session::Joined};
use crate::{
    client::{Client, stream_name},
    context::KafkaContext,
    groups::rights::are_enforced,
    topics::{is_open, may_manage, pending::try_catch_up, refusal},
};

const NOT_MANAGED: &str = "Kafka's clients may not change the settings of groups here; set kafka_manage_topics (spec.kafka.manageTopics in Kubernetes)";

/// The settings of a group as they are now.
pub(super) fn read(context: &KafkaContext, group_id: &str) -> Settings {
    let catalogue = context.broker.catalogue().current();
    catalogue
        .share_settings(group_id)
        .map(Settings::read)
        .unwrap_or_default()
}

/// What holds in one partition. The group may have other attempts on each stream.
pub(super) fn rules(client: &Client, settings: &Settings, joined: &Joined) -> Rules {
    let stream = joined.partition.reader.stream().name();
    let catalogue = client.broker.catalogue().current();
    let held = catalogue.group_settings(stream.as_str(), joined.member.group().as_str());
    settings.rules(held.max_attempts)
}

/// The groups of this name that have stored settings, ordered by their streams.
fn stored_groups<'a>(
    catalogue: &'a Catalogue,
    group: &'a str,
) -> impl Iterator<Item = (StreamName, &'a GroupEntry)> {
    let streams = catalogue.streams().iter();
    streams.filter_map(move |(name, entry)| {
        let stored = entry.groups.get(group)?;
        Some((StreamName::new(name).ok()?, stored))
    })
}

/// Kafka has one answer for all streams. So it is that of the first one which stores settings for the group, and which the client sees.
pub(crate) fn describe_settings(client: &Client, group_id: &str) -> Result<Vec<Config>, ErrorCode> {
    if are_enforced(client) && client.session.group_denial(group_id, None).is_some() {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    let catalogue = client.broker.catalogue().current();
    let mut declared = catalogue.share_settings(group_id).cloned().unwrap_or_default();
    let mut stored = stored_groups(&catalogue, group_id);
    if let Some((_, entry)) = stored.find(|(stream, _)| client.session.may(stream, Action::Metadata)) {
        let held = entry.settings();
        let start = match held.start {
            GroupStart::Earliest if held.is_declared => Some("earliest"),
            GroupStart::Latest => Some("latest"),
            GroupStart::Earliest | GroupStart::Time(_) => None,
        };
        settings::overrule(
            &mut declared,
            start,
            held.max_attempts,
            held.dead_letters.as_deref(),
        );
    }
    let attempts = GroupSettings::of_share_group(&declared).max_attempts;
    Ok(settings::describe(&declared, attempts))
}

pub(crate) async fn alter_settings(
    client: &Client,
    api: ApiKey,
    resource: &AlteredResource,
    validate_only: bool,
) -> Result<(), Refusal> {
    alter(client, api, resource, validate_only)
        .await
        .inspect_err(|refusal| {
            client.context.count_error(api, refusal.code);
            let api = api.name();
            let group = felix_access::printable(&resource.name);
            let reason = &refusal.message;
            let message = format_args!("{api} is refused for the group {group}: {reason}");
            client.context.warn("settings of share groups", message);
        })
}

async fn alter(
    client: &Client,
    api: ApiKey,
    resource: &AlteredResource,
    validate_only: bool,
) -> Result<(), Refusal> {
    let group = group_name(&resource.name)?;
    // Rules name streams and not groups. A team thus has the groups under its prefix.
    let name = stream_name(&resource.name)?;
    may_manage(client, &name).map_err(|mut refusal| {
        if refusal.code == ErrorCode::TopicAuthorizationFailed {
            refusal.code = ErrorCode::GroupAuthorizationFailed;
            refusal.message = format!("the settings of a group need the right `manage` for its name, which a team has only under its prefix: {}", refusal.message).into();
        } else if refusal.code == ErrorCode::PolicyViolation {
            refusal.message = NOT_MANAGED.into();
        }
        refusal
    })?;
    let decide = |present| {
        let kept = if api == ApiKey::AlterConfigs {
            Declared::new()
        } else {
            present
        };
        settings::changed(kept, &resource.changes)
    };
    if let Some(topic) = Settings::read(&decide(Declared::new())?).dead_letters {
        check_dead_letter_topic(client, &topic).await?;
    }
    try_catch_up(client).await;
    let changes = failure_changes(resource);
    let streams = &affected_streams(client, group.as_str(), &changes);
    let stored = StoredChanges { changes, streams };
    change_share_settings(&client.broker, &group, &stored, validate_only, decide)
        .await
        .map_err(refusal)??;
    if validate_only {
        return Ok(());
    }
    let who = client.session.owner();
    tracing::info!(%group, client = client.id, identity = who, "the settings of a share group were changed");
    Ok(())
}

/// AlterConfigs replaces all of Kafka's settings, but leaves a stream's own alone unless it names them.
fn failure_changes(resource: &AlteredResource) -> GroupChanges {
    let (max_attempts, dead_letters) = settings::failure_changes(&resource.changes);
    GroupChanges {
        max_attempts,
        dead_letters,
        ..GroupChanges::default()
    }
}

/// The streams on which the stored settings of the group follow a change. Those of a FelixStream cannot, but refuse another value to
/// each client that sees them.
fn affected_streams(client: &Client, group: &str, changes: &GroupChanges) -> Vec<String> {
    let catalogue = client.broker.catalogue().current();
    let mut streams = Vec::new();
    for (stream, entry) in stored_groups(&catalogue, group) {
        let is_managed = is_open(client) || client.session.manage_denial(&stream).is_none();
        let is_owned = entry.source == GroupSource::Owner && client.session.may(&stream, Action::Metadata);
        // The group may read its own dead letters beside its jobs.
        if (is_managed || is_owned) && changes.named_stream() != Some(stream.as_str()) {
            streams.push(stream.to_string());
        }
    }
    streams
}

/// Refuses a topic in which dead letters could get lost. A client learns nothing about one that it may not see.
async fn check_dead_letter_topic(client: &Client, topic: &StreamName) -> Result<(), Refusal> {
    // The client may just have created it through another broker.
    try_catch_up(client).await;
    let catalogue = client.broker.catalogue().current();
    let spec = catalogue.streams().get(topic.as_str()).map(|entry| &entry.spec);
    let keeps_all = spec.is_some_and(|spec| spec.syncs_before_ack() && spec.compaction.is_none());
    if !keeps_all || !client.session.may(topic, Action::Metadata) {
        let message = format!(
            "errors.deadletterqueue.topic.name: {topic} has to be a durable or quorum stream that is not compacted and has no syncInterval; create it first"
        );
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    // The broker writes the letters for whoever names their stream.
    if !client.session.may(topic, Action::Publish) {
        let message =
            format!("errors.deadletterqueue.topic.name: naming {topic} needs the right to publish to it");
        return Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, message));
    }
    Ok(())
}
