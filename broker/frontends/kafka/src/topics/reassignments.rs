//! Reassignments of partitions. Felix places replicas itself, so only a reassignment that moves nothing succeeds. Tools use one to
//! change the replication factor between 2 and 3, which both mean a quorum stream.

use std::collections::BTreeSet;

use felix_admin::KAFKA_OWNER;
use felix_broker_service::streams::StreamManager;
use felix_catalogue::{
    ChangeError, PutOutcome, REPLICATION_FACTOR, StreamClass, StreamEntry, StreamSpec, TopicExtras,
    kafka_node_id,
};
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    messages::{
        Topic,
        reassignments::{
            AlterReassignmentsRequest, AlterReassignmentsResponse, ListReassignmentsRequest,
            ListReassignmentsResponse,
        },
    },
};

use super::{may_manage, owned_by_another, refusal, report};
use crate::client::{Client, stream_name};

/// A partition's number and its new replicas.
type Assignment = (i32, Option<Vec<i32>>);

pub(crate) async fn list_reassignments(_: &Client, _: ListReassignmentsRequest) -> ListReassignmentsResponse {
    ListReassignmentsResponse
}

pub(crate) async fn alter_reassignments(
    client: &Client,
    request: AlterReassignmentsRequest,
) -> AlterReassignmentsResponse {
    let mut topics = Vec::new();
    for Topic { name, partitions } in request.0 {
        let outcome = reassign(client, &name, &partitions).await;
        if let Err(refusal) = &outcome {
            report(client, ApiKey::AlterPartitionReassignments, &name, refusal);
        }
        let partitions = partitions
            .iter()
            .map(|(index, _)| (*index, outcome.clone()))
            .collect();
        topics.push(Topic { name, partitions });
        tokio::task::consume_budget().await;
    }
    AlterReassignmentsResponse(topics)
}

async fn reassign(client: &Client, topic: &str, assignments: &[Assignment]) -> Result<(), Refusal> {
    let name = stream_name(topic)?;
    may_manage(client, &name)?;
    let broker = &client.broker;
    broker
        .catalogue()
        .catch_up()
        .await
        .map_err(|error| refusal(error.into()))?;
    let catalogue = broker.catalogue().current();
    let entry = catalogue
        .streams()
        .get(topic)
        .ok_or_else(|| refusal(ChangeError::NotFound.into()))?;
    let brokers = BTreeSet::from_iter(catalogue.members().keys().copied().map(kafka_node_id));
    let decide = |entry: &StreamEntry| decide(entry, &brokers, assignments);
    if decide(entry)?.is_none() {
        return Ok(());
    }
    let changed = StreamManager::new(broker)
        .change_topic(topic, KAFKA_OWNER, decide)
        .await;
    if changed.map_err(refusal)?? == PutOutcome::Changed {
        client.session.log_managed(&name, "changed");
    }
    Ok(())
}

/// What the stream becomes, or `None` if it is like that already.
fn decide(
    entry: &StreamEntry,
    brokers: &BTreeSet<i32>,
    assignments: &[Assignment],
) -> Result<Option<(StreamSpec, TopicExtras)>, Refusal> {
    let listed = entry.listed_replicas();
    let mut factors = vec![listed; entry.shards.len()];
    for (index, replicas) in assignments {
        let index = index.cast_unsigned() as usize;
        let Some(shard) = entry.shards.get(index) else {
            return Err(Refusal::new(
                ErrorCode::UnknownTopicOrPartition,
                "the topic has no such partition",
            ));
        };
        let Some(replicas) = replicas else {
            return Err(Refusal::new(
                ErrorCode::NoReassignmentInProgress,
                "there is no reassignment to cancel",
            ));
        };
        let holders = BTreeSet::from_iter(shard.holders().map(kafka_node_id));
        let named = BTreeSet::from_iter(replicas.iter().copied());
        // A client cannot know where an unlisted replica is, so any broker stands for it.
        let moves = named.intersection(&holders).count() < listed.min(named.len());
        // A broker without peers is no member, but it is a holder.
        let has_unknown = named.difference(&holders).any(|id| !brokers.contains(id));
        if moves || has_unknown || named.len() != replicas.len() {
            return Err(real_reassignment());
        }
        factors[index] = replicas.len();
    }
    let all_have = |wanted: usize| factors.iter().all(|factor| *factor == wanted);
    let replicas = match entry.spec.class {
        _ if all_have(listed) => return Ok(None),
        StreamClass::Quorum if all_have(2) => Some(2),
        StreamClass::Quorum if all_have(REPLICATION_FACTOR) => None,
        StreamClass::Memory | StreamClass::Durable | StreamClass::Quorum => return Err(real_reassignment()),
    };
    if entry.owner.as_deref() != Some(KAFKA_OWNER) {
        return Err(owned_by_another(entry));
    }
    let extras = TopicExtras {
        settings: entry.topic_settings.clone(),
        replicas,
        lifts_default_retention: false,
    };
    Ok(Some((entry.requested_spec(), extras)))
}

fn real_reassignment() -> Refusal {
    let message = "Felix places replicas itself, and a topic keeps its class; leave the replicas as they are, or create another topic. Only the factors 2 and 3 can replace each other, for all partitions at once";
    Refusal::new(ErrorCode::InvalidReplicaAssignment, message)
}
