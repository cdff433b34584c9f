//! Who may use transactions, and what tools are told of them.

use kafka_protocol::{
    ResponseError,
    messages::{
        DescribeProducersRequest, DescribeTransactionsRequest, ListTransactionsRequest, TopicName,
        describe_producers_request::TopicRequest, describe_producers_response::ProducerState,
        describe_transactions_response::TransactionState,
    },
};

use super::{
    access::client_as,
    client::outcome,
    transactions::broker_with_producer,
    transactor::{COMMIT, Transactor, read_settled},
};
use crate::{authentication::setup::until, quotas::teams::broker_with_teams, support::STREAM};

/// The producer ids of the open transactions whose id matches.
async fn list_open(tool: &mut Transactor, pattern: &'static str) -> Result<Vec<i64>, ResponseError> {
    let request = ListTransactionsRequest::default()
        .with_state_filters(vec!["Ongoing".into()])
        .with_transactional_id_pattern(Some(pattern.into()));
    let response = tool.member.call(&request).await;
    let ids = response
        .transaction_states
        .iter()
        .map(|listed| listed.producer_id.0);
    outcome(response.error_code, ids.collect())
}

async fn describe(tool: &mut Transactor) -> Result<TransactionState, ResponseError> {
    let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![tool.name.clone()]);
    let described = tool.member.call(&request).await.transaction_states.remove(0);
    outcome(described.error_code, described)
}

async fn producers(tool: &mut Transactor) -> Result<Vec<ProducerState>, ResponseError> {
    let topic = TopicRequest::default()
        .with_name(TopicName(tool.member.kafka.topic.into()))
        .with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let partition = tool.member.call(&request).await.topics[0].partitions.remove(0);
    outcome(partition.error_code, partition.active_producers)
}

#[tokio::test]
async fn the_coordinator_and_the_partition_describe_an_open_transaction() {
    let (_broker, mut producer, _) = broker_with_producer().await;
    let first = producer.write(0..3).await;
    assert_eq!(list_open(&mut producer, "ba.*").await, Ok(vec![producer.id]));
    assert_eq!(list_open(&mut producer, "ba").await, Ok(vec![]));
    assert_eq!(
        list_open(&mut producer, "(").await,
        Err(ResponseError::InvalidRegularExpression)
    );
    let described = describe(&mut producer).await.unwrap();
    assert_eq!(
        (described.producer_id.0, described.transaction_timeout_ms),
        (producer.id, producer.timeout_ms)
    );
    let topic = &described.topics[0];
    assert_eq!((topic.topic.as_str(), &topic.partitions), (STREAM, &vec![0]));
    let active = producers(&mut producer).await.unwrap().remove(0);
    assert_eq!((active.producer_id.0, active.last_sequence), (producer.id, 2));
    assert!((0..=first).contains(&active.current_txn_start_offset));
    assert!(described.transaction_start_time_ms > 0 && active.last_timestamp > 0);

    producer.end(COMMIT).await.unwrap();
    until(async || &*describe(&mut producer).await.unwrap().transaction_state == "CompleteCommit").await;
    assert_eq!(producers(&mut producer).await, Ok(vec![]));
}

#[tokio::test]
async fn an_id_belongs_to_its_identity_and_readers_do_not_see_those_of_others() {
    let broker = broker_with_teams().await;
    let connect = async |account| {
        let mut kafka = client_as(&broker, account).await;
        kafka.topic = "shop.orders";
        kafka
    };
    let mut shop = Transactor::ready(connect("shop/app").await, "bank").await;
    shop.write(0..1).await;
    shop.member.group.0 = "shop.billing".into();
    shop.send_offset(1).await.unwrap();

    let mut stranger = Transactor::new(connect("stranger/app").await, "bank");
    assert_eq!(
        stranger.init().await,
        Err(ResponseError::TransactionalIdAuthorizationFailed)
    );
    assert_eq!(
        producers(&mut stranger).await,
        Err(ResponseError::TopicAuthorizationFailed)
    );
    for (account, seen) in [("shop/admin", 1), ("reports/app", 0)] {
        let mut other = Transactor::new(connect(account).await, "bank");
        assert_eq!(list_open(&mut other, "").await.unwrap().len(), seen);
        assert_eq!(producers(&mut other).await.unwrap().len(), seen);
        assert_eq!(describe(&mut other).await.iter().len(), seen);
        other.id = shop.id;
        other.epoch = shop.epoch;
        assert!(other.produce(1..2).await.is_err());
        assert_eq!(
            other.end(COMMIT).await,
            Err(ResponseError::InvalidProducerIdMapping)
        );
    }
    let mut reports = Transactor::ready(connect("reports/app").await, "bank").await;
    assert_eq!(reports.add().await, Err(ResponseError::TopicAuthorizationFailed));
    reports.member.group = shop.member.group.clone();
    assert_eq!(
        reports.send_offset(9).await,
        Err(ResponseError::GroupAuthorizationFailed)
    );

    shop.end(COMMIT).await.unwrap();
    assert_eq!(read_settled(&mut reports.member.kafka).await, [0]);
    assert_eq!(shop.member.committed().await, Ok(1));
}
