//! ListTransactions, DescribeTransactions and DescribeProducers.
//!
//! A client sees its own transactional ids, and the unfinished transactions of others in the topics that it may write to or manage.
//! All three requests follow that rule, because `kafka-transactions` takes a transaction for hanging if only a partition shows it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use felix_broker_service::{RequestError, access::Action, table::ShardTransactions};
use felix_core::OpenTransaction;
use felix_kafka_protocol::{
    ApiKey, ErrorCode, NANOS_PER_MILLI, Refusal,
    groups::Pattern,
    messages::{
        by_topic,
        describe_producers::{ActiveProducer, DescribeProducersRequest, DescribeProducersResponse},
        describe_transactions::{
            DescribeTransactionsRequest, DescribeTransactionsResponse, DescribedTransaction,
        },
        list_transactions::{ListTransactionsRequest, ListTransactionsResponse, ListedTransaction},
    },
    transactions::{Description, ProducerIdAndEpoch, State},
};
use tokio::{task::consume_budget, time::Instant};

use super::may;
use crate::{
    client::Client,
    coordinator::{home, shard_producer},
    groups::counted,
    partition::Partition,
};

/// How long DescribeProducers waits for logs that are being recovered.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);

fn sees_others(client: &Client, topic: &str) -> bool {
    may(client, topic, Action::Publish) || may(client, topic, Action::Manage)
}

/// The ids that the client may see and that `has_name` selects. The client's own ones are last.
async fn visible(client: &Client, has_name: impl Fn(&str) -> bool) -> Result<Vec<Description>, ErrorCode> {
    let loaded = client.context.coordinator.loaded()?;
    // A coordinator that was replaced may not know it yet. Admin clients retry this error, and not `CoordinatorNotAvailable`.
    loaded
        .confirm()
        .await
        .map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
    // The response may have megabytes, and counts like a read of the log until it is sent.
    client.broker.disk_reads().wait_for_capacity().await;
    let owner = client.session.owner().unwrap_or_default();
    let mut found = loaded.describe_transactions(|id, state| {
        let is_unfinished = matches!(state, State::Ongoing | State::PrepareCommit | State::PrepareAbort);
        (id.owner == owner || is_unfinished) && has_name(&id.name)
    })?;
    found.retain(|found| {
        let mut partitions = found.partitions.iter();
        found.id.owner == owner || partitions.any(|(topic, _)| sees_others(client, topic))
    });
    found.sort_by_key(|found| found.id.owner == owner);
    Ok(found)
}

pub(crate) async fn list_transactions(
    client: &Client,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    // Boxed, so that the task of each connection stays small.
    let listed = Box::pin(list(client, &request)).await;
    ListTransactionsResponse {
        unknown_states: request.unknown_states(),
        transactions: counted(client, ApiKey::ListTransactions, listed),
    }
}

async fn list(
    client: &Client,
    request: &ListTransactionsRequest,
) -> Result<Vec<ListedTransaction>, ErrorCode> {
    let context = &client.broker;
    let found = match visible(client, |_| true).await {
        // Flink aborts the transactions that it finds, so the list must not look empty during an election.
        Err(ErrorCode::NotCoordinator) if home::exists(context) => {
            let leader = home::leader(context).await;
            let own = context.cluster().map(|cluster| cluster.node_id());
            if leader.ok().zip(own).is_none_or(|(leader, own)| leader == own) {
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
            // Clients ask every broker.
            Vec::new()
        }
        Err(ErrorCode::NotCoordinator) => Vec::new(),
        found => found?,
    };
    let pattern = request.pattern.as_deref().map(Pattern::new).transpose();
    let pattern = pattern.map_err(|refusal| refusal.code)?;
    let now_ms = context.clock().now().0 / NANOS_PER_MILLI;
    let mut matching = Vec::new();
    for found in found {
        let age_ms = found
            .started_at_ms
            .map(|start| now_ms.saturating_sub(start.cast_unsigned()));
        let has_name = pattern
            .as_ref()
            .is_none_or(|pattern| pattern.matches(&found.id.name));
        let listed = ListedTransaction {
            transactional_id: found.id.name,
            producer_id: found.instance.producer_id,
            state: found.state.name(),
        };
        if has_name && request.matches(&listed, age_ms) {
            matching.push(listed);
        }
        consume_budget().await;
    }
    Ok(matching)
}

pub(crate) async fn describe_transactions(
    client: &Client,
    DescribeTransactionsRequest(names): DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    // An id that is repeated must not multiply the response.
    let names = BTreeSet::from_iter(names);
    let found = visible(client, |name| names.contains(name)).await;
    let error = found
        .as_ref()
        .err()
        .copied()
        .unwrap_or(ErrorCode::TransactionalIdNotFound);
    let mut by_name = BTreeMap::new();
    for found in found.unwrap_or_default() {
        by_name.insert(found.id.name.clone(), describe(client, found));
    }
    let described = names.into_iter().map(|name| {
        let outcome = by_name.remove(&name).ok_or(error);
        (name, counted(client, ApiKey::DescribeTransactions, outcome))
    });
    DescribeTransactionsResponse(described.collect())
}

fn describe(client: &Client, mut found: Description) -> DescribedTransaction {
    found.partitions.sort_unstable();
    let mut topics = by_topic::collect(
        found
            .partitions
            .into_iter()
            .map(|(topic, index)| (topic, index, ())),
    );
    topics.retain(|topic| may(client, &topic.name, Action::Metadata));
    DescribedTransaction {
        state: found.state.name(),
        timeout_ms: found.timeout_ms,
        started_at_ms: found.started_at_ms,
        producer: found.instance,
        topics,
    }
}

pub(crate) async fn describe_producers(
    client: &Client,
    DescribeProducersRequest(mut topics): DescribeProducersRequest,
) -> DescribeProducersResponse {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    by_topic::remove_repeated(&mut topics);
    client.broker.disk_reads().wait_for_capacity().await;
    let mut described = by_topic::map(&topics, |_, _, ()| Ok(Vec::new()));
    for topic in &mut described {
        for (index, outcome) in &mut topic.partitions {
            let found = client
                .partition(&topic.name, *index, Action::Metadata, deadline)
                .await;
            *outcome = found.and_then(|partition| producers(client, &partition));
            if let Err(refusal) = outcome {
                client
                    .context
                    .count_error(ApiKey::DescribeProducers, refusal.code);
            }
            consume_budget().await;
        }
    }
    DescribeProducersResponse(described)
}

/// A shard knows Kafka's id of a producer only while that has an open transaction.
fn producers(client: &Client, partition: &Partition) -> Result<Vec<ActiveProducer>, Refusal> {
    let transactions = ShardTransactions::new(partition.reader.shard());
    let mut open = transactions.open().map_err(RequestError::from)?;
    if !sees_others(client, partition.reader.stream().name().as_str()) {
        let owner = client.session.owner().unwrap_or_default();
        open.retain(|OpenTransaction { transaction, .. }| {
            transaction.producer == shard_producer(transaction.kafka_id.cast_unsigned(), &owner)
        });
    }
    let describe = |open: OpenTransaction| {
        let transaction = open.transaction;
        let next = transactions.next_sequence(&transaction);
        let last = next.and_then(|next| next.0.checked_sub(1));
        ActiveProducer {
            producer: ProducerIdAndEpoch {
                producer_id: transaction.kafka_id,
                epoch: transaction.epoch.0.try_into().unwrap_or(i16::MAX),
            },
            // Kafka's sequences wrap.
            last_sequence: last.map_or(-1, |last| (last % (1 << 31)) as i32),
            timestamp: (open.since.0 / NANOS_PER_MILLI).cast_signed(),
            start_offset: partition.to_kafka(open.begin),
        }
    };
    Ok(open.into_iter().map(describe).collect())
}
