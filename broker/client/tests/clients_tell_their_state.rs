//! The state of a client follows its brokers, although the program neither publishes nor reads.

use felix_client::{Client, ClientState, ErrorCode, Record, Start};

use crate::support::{Broker, STREAM};

async fn until(client: &Client, holds: impl Fn(&ClientState) -> bool) -> ClientState {
    let mut changes = client.state_changes();
    loop {
        let state = changes.next().await.unwrap();
        if holds(&state) {
            return state;
        }
    }
}

#[tokio::test]
async fn a_client_that_has_opened_nothing_reconnects() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut changes = client.state_changes();
    let first = changes.next().await.unwrap();
    assert!(first.is_healthy() && first.round_trip.is_some(), "{first:?}");
    broker.drop_connections();
    until(&client, |state| state.is_healthy() && state.reconnects > 0).await;
    assert!(changes.next().await.unwrap().reconnects > 0);
    client.close().await;
    assert_eq!(changes.next().await, None);
    assert!(!client.state().is_connected);
}

#[tokio::test]
async fn a_shard_is_unreachable_while_it_has_no_leader() {
    let broker = Broker::start(3).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let unread = client.subscribe(STREAM).open().await.unwrap();
    let other = client.subscribe(STREAM).shard(2).open().await.unwrap();
    broker.away(Some(1));
    broker.drop_connections();
    let expected = [vec![1], vec![1], vec![]];
    while [
        publisher.unreachable_shards(),
        unread.unreachable_shards(),
        other.unreachable_shards(),
    ] != expected
    {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let state = until(&client, |state| state.unreachable_shards[STREAM] == [1]).await;
    assert!(state.is_connected && !state.is_healthy());
    broker.away(None);
    until(&client, ClientState::is_healthy).await;
}

#[tokio::test]
async fn an_idle_publisher_recovers_when_its_right_is_back() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let _publisher = client.publisher(STREAM).open().await.unwrap();
    broker.close_to_publishers(Some(ErrorCode::Forbidden));
    broker.drop_connections();
    until(&client, |state| state.is_connected && !state.is_healthy()).await;
    broker.close_to_publishers(None);
    until(&client, ClientState::is_healthy).await;
}

#[tokio::test]
async fn what_has_ended_needs_no_shards() {
    let broker = Broker::start(2).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    publisher.begin_close();
    drop(client.subscribe(STREAM).open().await.unwrap());
    let finished = client.subscribe(STREAM).start(Start::Earliest).until_end();
    let mut finished = finished.open().await.unwrap();
    assert!(finished.next().await.unwrap().is_none());
    broker.stop().await;
    let state = until(&client, |state| !state.is_connected).await;
    assert!(state.unreachable_shards.is_empty(), "{state:?}");
}

#[tokio::test]
async fn bytes_count_until_they_are_acknowledged() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let ack = publisher.try_send(&Record::new(vec![0; 1000])).unwrap();
    assert!((1000..1300).contains(&publisher.unacknowledged_bytes()));
    assert_eq!(
        client.state().unacknowledged_bytes,
        publisher.unacknowledged_bytes()
    );
    ack.await.unwrap();
    assert_eq!(client.state().unacknowledged_bytes, 0);
}
