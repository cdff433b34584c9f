//! DeleteTopics, by name or by id.

use felix_admin::KAFKA_OWNER;
use felix_broker_service::streams::{CatalogueError, StreamManager, Unowned};
use felix_catalogue::ChangeError;
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal, TopicId,
    messages::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse},
};

use super::{may_manage, refusal, report};
use crate::{
    client::{Client, stream_name},
    topic_ids,
};

pub(crate) async fn delete_topics(client: &Client, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let ids = request
        .0
        .iter()
        .map(|topic| topic.id)
        .filter(|id| *id != TopicId::NONE)
        .collect();
    let names = topic_ids::names(client, &ids).await;
    let mut deleted = Vec::new();
    for mut topic in request.0 {
        let name = topic
            .name
            .as_ref()
            .or_else(|| names.found.get(&topic.id))
            .cloned();
        let mut outcome = if topic.name.is_some() == (topic.id != TopicId::NONE) {
            Err(Refusal::new(
                ErrorCode::InvalidRequest,
                "give either the topic's name or its id",
            ))
        } else if let Some(name) = &name {
            delete(client, name, topic.id).await
        } else if names.may_lag {
            let message = "the broker cannot reach the catalogue's leader to look up the id; try again";
            Err(Refusal::new(ErrorCode::NotController, message))
        } else {
            Err(unknown_id())
        };
        if let Err(refusal) = &mut outcome {
            if refusal.code == ErrorCode::PolicyViolation {
                refusal.code = ErrorCode::TopicDeletionDisabled;
            }
            report(
                client,
                ApiKey::DeleteTopics,
                name.as_deref().unwrap_or("of an unknown id"),
                refusal,
            );
            if topic.name.is_none() && refusal.code == ErrorCode::TopicAuthorizationFailed {
                // The usual message has the name, which this client must not learn.
                refusal.message = "deleting a topic needs the right manage".into();
            }
        } else {
            topic.name = name;
        }
        deleted.push((topic, outcome));
        tokio::task::consume_budget().await;
    }
    DeleteTopicsResponse(deleted)
}

/// With an id, a newer topic of the same name stays.
async fn delete(client: &Client, topic: &str, id: TopicId) -> Result<(), Refusal> {
    let name = stream_name(topic)?;
    may_manage(client, &name)?;
    let mut expected_version = None;
    if id != TopicId::NONE {
        let catalogue = client.broker.catalogue().current();
        if topic_ids::of(client, &catalogue, topic) != id {
            return Err(unknown_id());
        }
        expected_version = Some(catalogue.version());
    }
    let deleted = StreamManager::new(&client.broker).delete(
        name.as_str(),
        KAFKA_OWNER,
        expected_version,
        Unowned::Keep,
    );
    deleted.await.map_err(|error| {
        if matches!(error, CatalogueError::Change(ChangeError::VersionConflict { .. })) {
            // Clients send the request again after this error.
            return Refusal::new(
                ErrorCode::NotController,
                "the catalogue has changed meanwhile; try again",
            );
        }
        refusal(error)
    })?;
    client.session.log_managed(&name, "deleted");
    Ok(())
}

fn unknown_id() -> Refusal {
    Refusal::new(ErrorCode::UnknownTopicId, "no topic has this id")
}
