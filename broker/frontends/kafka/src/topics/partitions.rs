//! CreatePartitions. Tools take `InvalidPartitions` to mean that a topic has enough partitions, and go on in silence. So no other
//! refusal has that code.

use std::time::Duration;

use felix_admin::KAFKA_OWNER;
use felix_broker_service::{
    access::Action,
    streams::{CatalogueError, StreamManager},
};
use felix_catalogue::{Catalogue, ChangeError, GrowthRefusal, MAX_SHARDS, Partitioner, StreamEntry};
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse, NewPartitions},
};
use tokio::time::{Instant, timeout_at};

use super::{manual_assignment, may_manage, owned_by_another, refusal, report};
use crate::client::{Client, stream_name};

/// A request waits this long for former growths to complete. Kafka has no such phase, so its clients would not try again.
const FORMER_GROWTH_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn create_partitions(
    client: &Client,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let deadline = Instant::now() + FORMER_GROWTH_TIMEOUT;
    // Another broker may just have created or grown a topic.
    let caught_up = client.broker.catalogue().catch_up().await;
    let caught_up = caught_up.map_err(|error| refusal(error.into()));
    let mut outcomes = Vec::new();
    for topic in request.topics {
        let outcome = match &caught_up {
            Ok(()) => grow(client, &topic, request.validate_only, deadline).await,
            Err(refusal) => Err(refusal.clone()),
        };
        let outcome =
            outcome.inspect_err(|refusal| report(client, ApiKey::CreatePartitions, &topic.name, refusal));
        outcomes.push((topic.name, outcome));
        tokio::task::consume_budget().await;
    }
    CreatePartitionsResponse(outcomes)
}

async fn grow(
    client: &Client,
    topic: &NewPartitions,
    validate_only: bool,
    deadline: Instant,
) -> Result<(), Refusal> {
    let name = stream_name(&topic.name)?;
    let catalogue = client.broker.catalogue().current();
    let entry = catalogue.streams().get(name.as_str());
    // Programs ask for their partitions at each start, also if they may not add any.
    if !client.session.may(&name, Action::Metadata) {
        may_manage(client, &name)?;
    }
    let entry = entry.ok_or_else(|| refusal(ChangeError::NotFound.into()))?;
    if topic.count <= entry.spec.shards.into() {
        let message = format!("Topic already has {} partition(s).", entry.spec.shards);
        return Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    }
    may_manage(client, &name)?;
    let shards = check(entry, topic)?;

    let is_growing = |catalogue: &Catalogue| {
        catalogue
            .streams()
            .get(name.as_str())
            .is_some_and(StreamEntry::is_growing)
    };
    let mut catalogues = client.broker.catalogue().watch();
    // After the deadline, the catalogue's refusal says what the former growth waits for.
    timeout_at(deadline, catalogues.wait_for(|catalogue| !is_growing(catalogue)))
        .await
        .ok();
    let grown = StreamManager::new(&client.broker)
        .grow(name.as_str(), KAFKA_OWNER, shards, validate_only)
        .await;
    grown.map_err(|failed| {
        // Another request has been faster.
        if let CatalogueError::Change(ChangeError::Growth(GrowthRefusal::Fewer { .. })) = failed {
            return Refusal::new(ErrorCode::InvalidPartitions, failed.to_string());
        }
        refusal(failed)
    })?;
    if !validate_only {
        client.session.log_managed(&name, "changed");
    }
    Ok(())
}

/// Returns the new number of shards.
fn check(entry: &StreamEntry, topic: &NewPartitions) -> Result<u16, Refusal> {
    if entry.owner.as_deref() != Some(KAFKA_OWNER) {
        return Err(owned_by_another(entry));
    }
    if topic.has_assignments {
        return Err(manual_assignment());
    }
    if entry.spec.partitioner != Partitioner::Kafka && entry.spec.shards == 1 {
        let message = "with several partitions, this stream would refuse records with keys from Kafka's clients, because it lacks `partitioner: kafka`; create another topic, or use `felix streams update --shards`";
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    let shards = u16::try_from(topic.count)
        .ok()
        .filter(|shards| *shards <= MAX_SHARDS);
    shards.ok_or_else(|| {
        let message = format!("a topic can have at most {MAX_SHARDS} partitions");
        Refusal::new(ErrorCode::PolicyViolation, message)
    })
}
