//! Refuses a client of another machine while the broker checks no tokens. Kafka's clients retry a closed connection without end, so the
//! requests with which they begin get errors that they report.

use std::collections::BTreeSet;

use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal, TopicId,
    messages::{
        find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse},
        metadata::{MetadataRequest, MetadataResponse, TopicMetadata},
    },
};

use super::{brokers, closed::Closed, output::Response, request::Request, sasl::Login};

/// Responds to Metadata or FindCoordinator.
pub(super) async fn refuse(
    login: &Login,
    api: ApiKey,
    mut request: Request,
    reason: String,
) -> Result<Response, Closed> {
    if api == ApiKey::FindCoordinator {
        let response = refuse_coordinator(request.decode().await?, reason);
        return Ok(request.respond(&response));
    }
    let MetadataRequest { topics, .. } = request.decode().await?;
    // An empty listing would look like a result.
    let names = topics.ok_or(Closed::OtherMachine(reason))?;
    Ok(request.respond(&refuse_topics(login, names)))
}

fn refuse_coordinator(request: FindCoordinatorRequest, reason: String) -> FindCoordinatorResponse {
    let code = if request.is_group {
        ErrorCode::GroupAuthorizationFailed
    } else {
        ErrorCode::TransactionalIdAuthorizationFailed
    };
    FindCoordinatorResponse {
        keys: request.keys,
        coordinator: Err(Refusal::new(code, reason)),
    }
}

fn refuse_topics(login: &Login, names: Vec<String>) -> MetadataResponse {
    let topics = BTreeSet::from_iter(names).into_iter().map(|name| TopicMetadata {
        name: Some(name),
        id: TopicId::NONE,
        partitions: Err(ErrorCode::TopicAuthorizationFailed),
    });
    let context = login.context();
    // Clients ignore a response without brokers.
    let own = brokers::only_own(context, login.peer());
    MetadataResponse {
        topics: topics.collect(),
        cluster_id: context.broker.identity().cluster_id.clone(),
        controller_id: own.node_id,
        brokers: vec![own],
    }
}
