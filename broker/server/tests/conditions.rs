//! Conditions and gets on one broker: rivals in each class of stream, the sources of versions, and their expiry.

use felix_broker::EmbeddedBroker;
use felix_client::{
    Client, ErrorCode, ErrorKind, PublishError, Publisher, Record, Start, TableError, Version, VersionedAck,
    VersionedReceipt,
};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::support::{STREAM, broker_with, client_of, metric, next, publish, within};

pub(crate) async fn put_if(
    publisher: &Publisher,
    version: Version,
    key: &str,
    value: &str,
) -> Result<VersionedReceipt, PublishError> {
    within(within(publisher.send_if_unchanged(version, Record::new(value).key(key))).await?).await
}

async fn put(publisher: &Publisher, record: Record<'_>) -> VersionedReceipt {
    let ack = within(publisher.send(record)).await.unwrap();
    within(VersionedAck::from(ack)).await.unwrap()
}

pub(crate) async fn version_of(client: &Client, key: &str) -> Version {
    within(client.get(STREAM, key)).await.unwrap().version
}

pub(crate) async fn value_of(client: &Client, key: &str) -> Option<String> {
    let value = within(client.get(STREAM, key)).await.unwrap().value?;
    Some(String::from_utf8(value.into()).unwrap())
}

pub(crate) fn code_of(outcome: Result<VersionedReceipt, PublishError>) -> ErrorCode {
    let Err(PublishError::Refused { code, .. }) = outcome else {
        panic!("{outcome:?}")
    };
    code
}

/// Adds 1 to a key so many times.
pub(crate) async fn count_up(client: &Client, key: &str, times: u32) {
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for _ in 0..times {
        loop {
            let entry = within(client.get(STREAM, key)).await.unwrap();
            let count = entry
                .value
                .map_or(0, |value| str::from_utf8(&value).unwrap().parse().unwrap());
            match put_if(&publisher, entry.version, key, &(count + 1_u32).to_string()).await {
                Ok(_) => break,
                Err(error) => assert!(error.needs_new_version(), "{error}"),
            }
        }
    }
}

async fn open(spec: Value) -> (EmbeddedBroker, Client, Publisher) {
    let broker = broker_with(|_| {}).await;
    broker.delete_stream(STREAM).await.unwrap();
    broker
        .put_stream(
            STREAM,
            serde_json::from_value(crate::support::memory_unless_named(spec)).unwrap(),
        )
        .await
        .unwrap();
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    (broker, client, publisher)
}

#[tokio::test]
async fn rivals_lose_no_update_in_any_class_of_stream() {
    for spec in [
        json!({"shards": 3}),
        json!({"class": "durable", "shards": 3}),
        json!({"class": "durable", "compaction": {}}),
    ] {
        let (broker, client, _) = open(spec).await;
        join_all(["a", "a", "a", "a", "b", "b"].map(|key| count_up(&client, key, 10))).await;
        assert_eq!(value_of(&client, "a").await.unwrap(), "40");
        assert_eq!(value_of(&client, "b").await.unwrap(), "20");
        assert_eq!(value_of(&client, "c").await, None);
        let metrics = broker.metrics_text();
        let conflicts = metric(&metrics, r#"felix_publish_requests_total{result="Conflict"}"#).unwrap();
        assert_eq!(
            metric(&metrics, "felix_publish_conditions_total"),
            Some(60 + conflicts)
        );
        assert_eq!(metric(&metrics, "felix_gets_total"), Some(63 + conflicts));
    }
}

#[tokio::test]
async fn a_conflict_names_its_record_and_fails_its_whole_batch_and_no_other() {
    let (_broker, client, publisher) = open(json!({"class": "durable"})).await;
    let empty = version_of(&client, "a").await;
    put(&publisher, Record::new("0").key("other")).await;
    let first = put_if(&publisher, empty, "a", "1").await.unwrap();
    let mut acks = Vec::new();
    for version in [empty, first.version] {
        let mut batch = publisher.batch();
        batch.push(&Record::new("2").key("a")).unwrap();
        batch.push(&Record::deletion("a")).unwrap();
        acks.push(
            within(publisher.send_batch_if_unchanged(version, batch))
                .await
                .unwrap(),
        );
    }
    let outcomes = within(join_all(acks)).await;
    assert!(
        matches!(
            outcomes[0],
            Err(PublishError::Refused {
                code: ErrorCode::Conflict,
                detail: 1
            })
        ),
        "{outcomes:?}"
    );
    let stored = outcomes[1].clone().unwrap();
    let deleted = within(client.get(STREAM, "a")).await.unwrap();
    assert_eq!(
        (stored.offset, deleted.value, deleted.version),
        (2, None, stored.version)
    );
    assert!(
        deleted
            .record
            .is_some_and(|record| record.deletes && record.offset == 3)
    );
    assert_eq!(
        code_of(put_if(&publisher, first.version, "a", "3").await),
        ErrorCode::Conflict
    );
    within(publisher.flush()).await.unwrap();

    let keyless = within(publisher.send_if_unchanged(empty, Record::new("x")))
        .await
        .unwrap_err();
    assert!(keyless.to_string().contains("the same key"), "{keyless}");
    let too_long = within(client.get(STREAM, [0; 2049])).await.unwrap_err();
    assert!(too_long.to_string().contains("use a table"), "{too_long}");
}

#[tokio::test]
async fn compressed_and_large_records_are_changes_and_can_be_got() {
    let (_broker, client, publisher) = open(json!({"class": "durable", "compression": "zstd"})).await;
    // The shard looks at keys from its first condition on, so the two rounds differ.
    for bytes in [5000, 500_000] {
        let value = "x".repeat(bytes);
        let before = version_of(&client, "a").await;
        put(&publisher, Record::new(&value).key("a")).await;
        assert_eq!(
            code_of(put_if(&publisher, before, "a", "").await),
            ErrorCode::Conflict
        );
        put_if(&publisher, before, &format!("b{bytes}"), &value)
            .await
            .unwrap();
        assert_eq!(value_of(&client, "a").await, Some(value));
    }
}

#[tokio::test]
async fn the_version_of_a_subscription_covers_only_what_it_has_yielded() {
    let (_broker, client, publisher) = open(json!({})).await;
    let mut batch = publisher.batch();
    for value in ["1", "2"] {
        batch.push(&Record::new(value).key("a")).unwrap();
    }
    within(within(publisher.send_batch(batch)).await.unwrap())
        .await
        .unwrap();
    let subscribe = client.subscribe(STREAM).key("a").start(Start::Earliest);
    let mut subscription = within(subscribe.open()).await.unwrap();
    assert_eq!(subscription.version("b"), None);
    for _ in 0..2 {
        let outcome = put_if(&publisher, subscription.version("a").unwrap(), "a", "3").await;
        assert_eq!(code_of(outcome), ErrorCode::Conflict);
        next(&mut subscription).await;
    }
    put_if(&publisher, subscription.version("a").unwrap(), "a", "3")
        .await
        .unwrap();
}

#[tokio::test]
async fn a_table_gives_versions_and_can_wait_until_it_is_current() {
    let (_broker, client, publisher) = open(json!({"class": "durable", "compaction": {}, "shards": 2})).await;
    let table = within(client.table(STREAM).open()).await.unwrap();
    let filtered = within(client.table(STREAM).key("a").open()).await.unwrap();
    let empty = table.entry("a").unwrap();
    assert!(matches!(filtered.entry("b"), Err(TableError::NoVersion)));
    for number in 0..20 {
        let value = number.to_string();
        put(&publisher, Record::new(&value).key("a")).await;
        within(table.wait_until_current()).await.unwrap();
        let entry = table.entry("a").unwrap();
        assert_eq!(entry.value.unwrap(), value);
        put_if(&publisher, entry.version, "a", "last").await.unwrap();
    }
    assert_eq!(
        code_of(put_if(&publisher, empty.version, "a", "").await),
        ErrorCode::Conflict
    );
    within(filtered.wait_until_current()).await.unwrap();
    let receipt = put_if(&publisher, filtered.entry("a").unwrap().version, "a", "end").await;
    within(table.wait_for(receipt.unwrap())).await.unwrap();
    table.close();
    assert!(matches!(
        table.wait_until_current().await,
        Err(TableError::Closed)
    ));
}

#[tokio::test]
async fn a_version_expires_with_the_records_after_it_and_with_its_incarnation() {
    let (broker, client, publisher) =
        open(json!({"ringBytes": 65536, "slowSubscriber": {"windowBytes": 4096}})).await;
    let old = version_of(&client, "a").await;
    put(&publisher, Record::new("1").key("a")).await;
    for number in 0..10 {
        publish(&client, number..number + 1, 20_000).await;
    }
    assert_eq!(
        code_of(put_if(&publisher, old, "a", "2").await),
        ErrorCode::VersionExpired
    );
    assert_eq!(value_of(&client, "a").await, None);

    let former = version_of(&client, "a").await;
    broker.delete_stream(STREAM).await.unwrap();
    let missing = within(client.get(STREAM, "a")).await.unwrap_err();
    assert_eq!(missing.kind(), ErrorKind::DoNotRetry, "{missing}");
    broker
        .create_stream(STREAM, felix_broker::StreamSpec::memory())
        .await
        .unwrap();
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    publish(&client, 0..20, 8).await;
    assert_eq!(
        code_of(put_if(&publisher, former, "a", "2").await),
        ErrorCode::VersionExpired
    );
    count_up(&client, "a", 1).await;
}
