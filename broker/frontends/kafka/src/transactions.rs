//! A producer's requests to its coordinator: InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit and EndTxn.
//!
//! A transactional id belongs to the identity of its client. So it needs no right of its own, and nobody can fence another's producer.

pub(super) mod admin;
pub(super) mod awaited_offsets;

use felix_access::Right;
use felix_broker_service::access::Action;
use felix_catalogue::Catalogue;
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    messages::{
        add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse},
        add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse},
        by_topic,
        by_topic::ByTopic,
        end_txn::{EndTxnRequest, EndTxnResponse},
        init_producer_id::{InitProducerIdRequest, InitProducerIdResponse},
        txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse},
    },
    transactions::{Account, Caller, Init, Outcome, ProducerIdAndEpoch, Refused, TransactionalId},
};

use super::{
    client::{Client, stream_name},
    closed::Closed,
    external::wrong_broker,
    groups::{
        counted, loaded_for,
        offsets::{CheckedOffsets, check_offsets, loaded_for_commit},
        rights,
    },
    topics::pending::try_catch_up,
};

/// Refuses a client without any right.
pub(super) fn check_any_right(client: &Client) -> Result<(), Refusal> {
    if has_any_right(client) {
        return Ok(());
    }
    let message = "a transactional id needs the right to publish to a stream; add a rule to its spec.access";
    client.context.warn("transactions", message);
    // Clients give up at this error, and retry most others without end.
    Err(Refusal::new(
        ErrorCode::TransactionalIdAuthorizationFailed,
        message,
    ))
}

/// A transaction may have only records or only offsets, and its producer may start before its topics exist.
fn has_any_right(client: &Client) -> bool {
    let catalogue = client.broker.catalogue().current();
    let may_do_more_than_read = |topic: &String| {
        let mut actions = [Action::Publish, Action::Subscribe, Action::Manage].into_iter();
        actions.any(|action| may(client, topic, action))
    };
    !rights::are_enforced(client)
        || client.session.has_right_to_some_name(Right::Publish)
        || client.session.has_right_to_some_name(Right::Subscribe)
        || catalogue.streams().keys().any(may_do_more_than_read)
}

/// Nothing is logged.
fn may(client: &Client, topic: &str, action: Action) -> bool {
    stream_name(topic).is_ok_and(|name| client.session.may(&name, action))
}

fn own_id(client: &Client, name: String) -> TransactionalId {
    let owner = client.session.owner().unwrap_or_default();
    TransactionalId { owner, name }
}

fn account(client: &Client) -> Account {
    let address = || client.peer.socket.address.ip().to_canonical().to_string();
    Account {
        team: client.session.team().unwrap_or_default(),
        client: client.session.owner().unwrap_or_else(address),
    }
}

fn caller(client: &Client, name: String, instance: ProducerIdAndEpoch) -> Caller {
    Caller {
        id: own_id(client, name),
        instance,
        connection: client.peer.connection,
        resumes_after_timeout: client.peer.software.resumes_after_timeout(),
    }
}

/// Separates what a response can say from the end of the connection.
fn answer<T>(client: &Client, outcome: Result<T, Refused>) -> Result<Result<T, ErrorCode>, Closed> {
    match outcome {
        Ok(value) => Ok(Ok(value)),
        Err(Refused::StaleConnection) => Err(Closed::LateRequest),
        Err(Refused::Code(error)) => {
            if error == ErrorCode::NotCoordinator {
                wrong_broker::note(client);
            }
            Ok(Err(error))
        }
    }
}

pub(super) async fn init_producer_id(
    client: &Client,
    request: InitProducerIdRequest,
) -> Result<InitProducerIdResponse, Closed> {
    let Some(name) = request.transactional_id else {
        // As in Kafka, such a producer always gets a new id. It is random, so no broker stores it.
        let producer_id = rand::random_range(0..i64::MAX);
        return Ok(InitProducerIdResponse(Ok(ProducerIdAndEpoch {
            producer_id,
            epoch: 0,
        })));
    };
    let init = Init {
        id: own_id(client, name),
        account: account(client),
        timeout_ms: request.timeout_ms,
        current: request.current,
        connection: client.peer.connection,
    };
    let outcome = match check_any_right(client) {
        Ok(()) => answer(client, client.context.coordinator.init_producer(&init).await)?,
        Err(refusal) => Err(refusal.code),
    };
    Ok(InitProducerIdResponse(counted(
        client,
        ApiKey::InitProducerId,
        outcome,
    )))
}

/// Adds all partitions, or none.
pub(super) async fn add_partitions(
    client: &Client,
    request: AddPartitionsToTxnRequest,
) -> Result<AddPartitionsToTxnResponse, Closed> {
    let mut checked = check_partitions(client, &request.topics);
    // The client may have heard of a topic or a growth before this broker has.
    if errors(&checked).any(|error| error == ErrorCode::UnknownTopicOrPartition) {
        checked = if try_catch_up(client).await {
            check_partitions(client, &request.topics)
        } else {
            by_topic::map(&checked, |_, _, _| Err(ErrorCode::CoordinatorLoadInProgress))
        };
    }
    let added = if errors(&checked).next().is_some() {
        Err(ErrorCode::OperationNotAttempted)
    } else {
        let mut partitions = Vec::new();
        for topic in &request.topics {
            partitions.extend(
                topic
                    .partitions
                    .iter()
                    .map(|(index, ())| (topic.name.clone(), *index)),
            );
        }
        let caller = caller(client, request.transactional_id, request.producer);
        let coordinator = &client.context.coordinator;
        answer(client, coordinator.add_partitions(&caller, &partitions).await)?
    };
    let outcomes = by_topic::map(&checked, |_, _, checked| {
        counted(client, ApiKey::AddPartitionsToTxn, checked.and(added))
    });
    Ok(AddPartitionsToTxnResponse(outcomes))
}

fn errors(outcomes: &ByTopic<Result<(), ErrorCode>>) -> impl Iterator<Item = ErrorCode> {
    let partitions = outcomes.iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|(_, outcome)| outcome.err())
}

fn check_partitions(client: &Client, topics: &ByTopic<()>) -> ByTopic<Result<(), ErrorCode>> {
    let catalogue = client.broker.catalogue().current();
    let mut checked = by_topic::map(topics, |_, _, ()| Ok(()));
    for topic in &mut checked {
        let count = check_topic(client, &catalogue, &topic.name);
        for (index, outcome) in &mut topic.partitions {
            *outcome = match count {
                Ok(count) if (0..count).contains(index) => Ok(()),
                Ok(_) => Err(ErrorCode::UnknownTopicOrPartition),
                Err(error) => Err(error),
            };
        }
    }
    checked
}

/// Returns the number of its partitions. An open transaction holds up the topic's readers, so it needs the right to publish.
fn check_topic(client: &Client, catalogue: &Catalogue, topic: &str) -> Result<i32, ErrorCode> {
    let name = stream_name(topic).map_err(|refusal| refusal.code)?;
    let allowed = client.session.precheck(&name, Action::Publish);
    allowed.map_err(|_| ErrorCode::TopicAuthorizationFailed)?;
    let entry = catalogue
        .streams()
        .get(topic)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !entry.spec.syncs_before_ack() {
        let id = &client.id;
        let message = format_args!(
            "a transaction of the Kafka client {id} cannot write to {name}, which does not sync before an ack; use a durable stream without syncInterval or a quorum stream, or remove transactional.id"
        );
        client.context.warn("transactions", message);
        return Err(ErrorCode::PolicyViolation);
    }
    Ok(entry.spec.shards.into())
}

pub(super) async fn add_offsets(
    client: &Client,
    request: AddOffsetsToTxnRequest,
) -> Result<AddOffsetsToTxnResponse, Closed> {
    let caller = caller(client, request.transactional_id, request.producer);
    let coordinator = &client.context.coordinator;
    let added = match loaded_for(client, &request.group_id) {
        Ok(_) => answer(client, coordinator.add_offsets(&caller, &request.group_id).await)?,
        Err(error) => Err(error),
    };
    client.awaited_offsets.set(added.is_ok().then_some(caller.id));
    Ok(AddOffsetsToTxnResponse(counted(
        client,
        ApiKey::AddOffsetsToTxn,
        added,
    )))
}

/// Adds all offsets that are valid, or none.
pub(super) async fn commit_offsets(
    client: &Client,
    request: TxnOffsetCommitRequest,
) -> Result<TxnOffsetCommitResponse, Closed> {
    client.awaited_offsets.set(None);
    let membership = request.membership;
    let CheckedOffsets { outcomes, offsets } = check_offsets(client, &membership.group_id, request.topics);
    let stored = match loaded_for_commit(client, &membership, &offsets) {
        Ok(loaded) if !offsets.is_empty() => {
            let caller = caller(client, request.transactional_id, request.producer);
            let team = client.session.team();
            let coordinator = &client.context.coordinator;
            let storing = coordinator.commit_in_transaction(&caller, &membership, team.as_deref(), &offsets);
            answer(client, storing.await)?.inspect(|()| {
                rights::note_user(client, &loaded, &membership.group_id, membership.generation < 0)
            })
        }
        found => found.map(drop),
    };
    let outcomes = by_topic::map(&outcomes, |_, _, checked| {
        counted(client, ApiKey::TxnOffsetCommit, checked.and(stored))
    });
    Ok(TxnOffsetCommitResponse(outcomes))
}

pub(super) async fn end_transaction(
    client: &Client,
    request: EndTxnRequest,
) -> Result<EndTxnResponse, Closed> {
    client.awaited_offsets.set(None);
    let caller = caller(client, request.transactional_id, request.producer);
    let outcome = if request.commits {
        Outcome::Commit
    } else {
        Outcome::Abort
    };
    let coordinator = &client.context.coordinator;
    let ended = answer(client, coordinator.end_transaction(&caller, outcome).await)?;
    Ok(EndTxnResponse(counted(client, ApiKey::EndTxn, ended)))
}
