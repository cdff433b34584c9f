//! AlterConfigs and IncrementalAlterConfigs.

use felix_admin::KAFKA_OWNER;
use felix_broker_service::streams::StreamManager;
use felix_catalogue::{ChangeError, Compression, PutOutcome, StreamEntry, StreamSpec, TopicExtras};
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    messages::{
        alter_configs::{
            AlterConfigsRequest, AlterConfigsResponse, AlteredResource, IncrementalAlterConfigsRequest,
        },
        describe_configs::{GROUP, TOPIC},
    },
    topic_settings::Changes,
};

use super::{check_budget, compression, may_manage, owned_by_another, refusal, report, settings};
use crate::{
    client::{Client, stream_name},
    share,
};

pub(crate) async fn alter_configs(client: &Client, request: AlterConfigsRequest) -> AlterConfigsResponse {
    alter_all(client, ApiKey::AlterConfigs, request).await
}

pub(crate) async fn incremental_alter_configs(
    client: &Client,
    request: IncrementalAlterConfigsRequest,
) -> AlterConfigsResponse {
    alter_all(client, ApiKey::IncrementalAlterConfigs, request.0).await
}

async fn alter_all(client: &Client, api: ApiKey, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut altered = Vec::new();
    for resource in request.resources {
        let outcome = if resource.kind == GROUP {
            Box::pin(share::alter_settings(
                client,
                api,
                &resource,
                request.validate_only,
            ))
            .await
        } else {
            let outcome = alter(client, api, &resource, request.validate_only).await;
            outcome.inspect_err(|refusal| report(client, api, &resource.name, refusal))
        };
        altered.push((resource.kind, resource.name, outcome));
        tokio::task::consume_budget().await;
    }
    AlterConfigsResponse(altered)
}

async fn alter(
    client: &Client,
    api: ApiKey,
    resource: &AlteredResource,
    validate_only: bool,
) -> Result<(), Refusal> {
    if resource.kind != TOPIC {
        let message = "only the settings of topics and share groups can change; brokers take theirs from their flags, or from the FelixCluster";
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let name = stream_name(&resource.name)?;
    may_manage(client, &name)?;
    let broker = &client.broker;
    // Another broker may just have created or changed the topic.
    broker
        .catalogue()
        .catch_up()
        .await
        .map_err(|error| refusal(error.into()))?;
    let catalogue = broker.catalogue().current();
    let entry = catalogue.streams().get(name.as_str());
    let entry = entry.ok_or_else(|| refusal(ChangeError::NotFound.into()))?;
    let facts = settings::facts(client, &entry.spec, None);
    settings::warn_of_message_bytes(client, &name, &resource.changes, &facts);
    let decide = |entry: &StreamEntry| decide(client, api, entry, &resource.changes);
    let decided = decide(entry)?;
    let spec = decided.as_ref().map_or(&entry.spec, |(spec, _)| spec);
    compression::warn_if_ignored(client, &name, entry.owner.as_deref(), spec, &resource.changes);
    let Some((spec, extras)) = decided else {
        return Ok(());
    };
    let invalid = |error| refusal(ChangeError::Invalid(error).into());
    spec.check().map_err(invalid)?;
    StreamManager::new(broker)
        .check_max_bytes(&catalogue, name.as_str(), &spec)
        .await
        .map_err(invalid)?;
    if validate_only {
        return check_budget(client, &name, spec, &extras);
    }
    let changed = StreamManager::new(broker)
        .change_topic(name.as_str(), KAFKA_OWNER, decide)
        .await;
    if changed.map_err(refusal)?? == PutOutcome::Changed {
        client.session.log_managed(&name, "changed");
    }
    Ok(())
}

/// What the stream becomes, or `None` if it is like that already. MirrorMaker repeats all settings at each sync, so that case succeeds
/// for the streams of other owners too.
fn decide(
    client: &Client,
    api: ApiKey,
    entry: &StreamEntry,
    changes: &Changes,
) -> Result<Option<(StreamSpec, TopicExtras)>, Refusal> {
    let before = settings::read(entry);
    let facts = settings::facts(client, &entry.spec, entry.default_retention_bytes);
    let after = if api == ApiKey::AlterConfigs {
        before.replaced(changes, &facts)?
    } else {
        before.changed(changes, &facts)?
    };
    if entry.owner.as_deref() != Some(KAFKA_OWNER) {
        if before.is_repeated_by(&after, changes, &facts) {
            return Ok(None);
        }
        return Err(owned_by_another(entry));
    }
    let has_same_settings = after == before;
    let compression = if before.declares_compression() && !after.declares_compression() {
        Compression::Zstd
    } else {
        entry.spec.compression
    };
    let mut requested = entry.requested_spec();
    if before.max_bytes().is_some() {
        requested.max_bytes = after.max_bytes();
    }
    let (mut spec, extras) = settings::write(requested, after, entry.topic_replicas, changes);
    spec.compression = settings::compression(&spec, compression, changes);
    let is_same = has_same_settings && spec.compression == entry.spec.compression;
    let lifts_default = extras.lifts_default_retention && entry.default_retention_bytes.is_some();
    if is_same && !lifts_default {
        return Ok(None);
    }
    if spec.compaction.is_some() != entry.spec.compaction.is_some() {
        let message = "cleanup.policy: whether a topic is compacted cannot change, which it is if it was created with `compact`, or with `compact,delete` and retention.ms=-1; create another topic";
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    Ok(Some((spec, extras)))
}
