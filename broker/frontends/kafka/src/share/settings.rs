//! The settings of share groups in DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.

use felix_broker_service::{access::Action, groups::change_share_settings};
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    messages::{alter_configs::AlteredResource, describe_configs::Config},
    share::{
        Settings,
        settings::{self, Declared},
    },
};
use felix_wire::StreamName;

use super::group_name;
use crate::{
    client::{Client, stream_name},
    context::KafkaContext,
    groups::rights::are_enforced,
    topics::{may_manage, pending::try_catch_up, refusal},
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

pub(crate) fn describe_settings(client: &Client, group_id: &str) -> Result<Vec<Config>, ErrorCode> {
    if are_enforced(client) && client.session.group_denial(group_id, None).is_some() {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    let catalogue = client.broker.catalogue().current();
    let none = Declared::new();
    Ok(settings::describe(
        catalogue.share_settings(group_id).unwrap_or(&none),
    ))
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
    if validate_only {
        return Ok(());
    }
    change_share_settings(&client.broker, &group, decide)
        .await
        .map_err(refusal)??;
    let who = client.session.owner();
    tracing::info!(%group, client = client.id, identity = who, "the settings of a share group were changed");
    Ok(())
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
    Ok(())
}
