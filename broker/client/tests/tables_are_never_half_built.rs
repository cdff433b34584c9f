//! Tests what the readers of a table see while it is built, and after it has ended.

use felix_client::{Client, ErrorCode, Record, Table, TableError};

use crate::support::{Broker, STREAM};

/// A broker whose stream is a quorum stream.
async fn broker(shards: usize) -> Broker {
    let broker = Broker::start(shards).await;
    broker.elect(1, &[(0, broker.address)]);
    broker
}

async fn publish(client: &Client, entries: &[(&str, &str)]) {
    let publisher = client.publisher(STREAM).open().await.unwrap();
    for (key, value) in entries {
        let ack = publisher.send(Record::new(*value).key(*key)).await.unwrap();
        ack.await.unwrap();
    }
}

fn text(table: &Table) -> String {
    let entries = table.snapshot().unwrap().into_iter();
    let entries = entries.map(|(key, value)| format!("{}={}", key.escape_ascii(), value.escape_ascii()));
    Vec::from_iter(entries).join(" ")
}

#[tokio::test]
async fn the_former_values_stay_until_the_rebuild_is_complete() {
    let broker = broker(1).await;
    let client = broker.client().await;
    publish(&client, &[("beer", "4"), ("tea", "2"), ("wine", "7")]).await;
    let table = client.table(STREAM).open().await.unwrap();
    let changes = table.changes().unwrap();

    // The table gets the gap only when the new incarnation has its records.
    broker.close_to_subscribers(Some(ErrorCode::NotLeader));
    broker.new_incarnation();
    publish(&client, &[("beer", "5"), ("tea", "2")]).await;
    broker.close_to_subscribers(None);
    // This runtime has one thread, so the loop sees the table whenever its task waits.
    while !table.is_rebuilding() {
        assert_eq!(text(&table), "beer=4 tea=2 wine=7");
        tokio::task::yield_now().await;
    }
    while table.is_rebuilding() {
        assert_eq!(text(&table), "beer=4 tea=2 wine=7");
        tokio::task::yield_now().await;
    }
    assert_eq!(text(&table), "beer=5 tea=2");

    client.close().await;
    let mut reported = Vec::new();
    while let Some(change) = changes.next().await.unwrap() {
        assert!(change.after_gap);
        reported.push((change.key, change.value));
    }
    assert_eq!(
        reported,
        [("wine".into(), None), ("beer".into(), Some("5".into()))]
    );
    assert!(matches!(table.get("beer"), Err(TableError::Closed)));
}

#[tokio::test]
async fn a_table_says_when_it_does_not_follow_its_stream() {
    let broker = broker(2).await;
    let client = broker.client().await;
    publish(&client, &[("beer", "4")]).await;
    let table = client.table(STREAM).open().await.unwrap();
    assert!(table.is_following());

    broker.close_to_subscribers(Some(ErrorCode::NotLeader));
    broker.drop_connections();
    while table.is_following() {
        tokio::task::yield_now().await;
    }
    assert_eq!(text(&table), "beer=4");
    broker.close_to_subscribers(None);
    while !table.is_following() {
        tokio::task::yield_now().await;
    }
    table.close();
    assert!(!table.is_following());
}

#[tokio::test]
async fn a_table_ends_with_its_runtime() {
    let broker = broker(2).await;
    let builder = broker.builder();
    let program = tokio::task::spawn_blocking(move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let open = async { builder.connect().await.unwrap().table(STREAM).open().await };
        runtime.enable_all().build().unwrap().block_on(open).unwrap()
    });
    assert!(matches!(program.await.unwrap().len(), Err(TableError::Closed)));
}
