//! Publishers and subscriptions, and their errors.

use std::time::Duration;

use felix_broker::{EmbeddedConfig, embedded};
use felix_client::{
    BatchDelivery, Client, ConnectError, Delivery, ErrorCode, ErrorKind, Gap, GapReason, Header, Lost, Nanos,
    Position, PublishError, Reached, Receipt, Record, SlowPolicy, Start, SubscribeError, TrySendError,
};
use serde_json::json;

use super::support::{connect, first_record, memory, next_record, publish, start, within};

/// 12:00 on 4 May 2026.
const NOON: Nanos = Nanos(1_777_896_000_000_000_000);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_are_published_acknowledged_and_read() {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    broker.create_stream("orders", memory()).await.unwrap();
    let client = connect(&broker).await;
    let metadata = within(client.metadata("orders")).await.unwrap();
    assert_eq!((metadata.stream.as_str(), metadata.shards), ("orders", 1));
    assert_eq!(metadata.class, felix_client::StreamClass::Memory);
    assert!(!client.broker().unwrap().cluster_id.is_empty());
    assert!(client.transport_stats().unwrap().mtu_bytes >= 1200);

    let subscribe = client
        .subscribe("orders")
        .start(Start::Latest)
        .policy(SlowPolicy::DropOld)
        .window_bytes(65_536);
    let mut subscription = within(subscribe.open()).await.unwrap();
    assert_eq!(subscription.terms(), Some((SlowPolicy::DropOld, 65_536)));
    let publisher = client
        .publisher("orders")
        .batch_records(100)
        .batch_bytes(10_000)
        .buffer_bytes(100_000);
    let publisher = within(publisher.open()).await.unwrap();

    let listed = [Header {
        name: "listed",
        value: b"1",
    }];
    let record = Record::new("two beers")
        .key("table-4")
        .header("waiter", "b")
        .headers(&listed)
        .timestamp(NOON);
    let ack = within(publisher.send(record)).await.unwrap();
    let receipt: Receipt = within(ack).await.unwrap();
    assert_eq!(
        (receipt.shard, receipt.offset, receipt.reached),
        (0, 0, Reached::InMemory)
    );
    let ack = publisher.try_send(&Record::deletion("table-4")).unwrap();
    assert_eq!(within(ack).await.unwrap().offset, 1);

    let read = next_record(&mut subscription).await;
    assert_eq!((read.shard, read.offset, read.timestamp), (0, 0, NOON));
    assert_eq!(
        (read.key.as_deref(), &*read.value),
        (Some(&b"table-4"[..]), &b"two beers"[..])
    );
    assert_eq!((read.deletes, read.headers.len()), (false, 2));
    assert_eq!(read.headers.get("waiter"), Some(&b"b"[..]));
    let names: Vec<_> = read.headers.iter().map(|header| header.name.to_owned()).collect();
    assert_eq!(names, ["listed", "waiter"]);
    assert!(next_record(&mut subscription).await.deletes);

    within(publisher.flush()).await.unwrap();
    within(publisher.close()).await.unwrap();
    within(client.close()).await;
    assert!(within(subscription.next()).await.unwrap().is_none());
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_are_filled_by_hand_and_a_saved_position_leads_to_them() {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    broker.create_stream("orders", memory()).await.unwrap();
    let client = connect(&broker).await;
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    let subscription = within(client.subscribe("orders").open()).await.unwrap();
    let saved = subscription.position().to_string();
    drop(subscription);

    let mut batch = publisher.batch();
    for value in ["a", "b", "c"] {
        assert!(
            within(publisher.fill(&mut batch, &Record::new(value)))
                .await
                .unwrap()
                .is_none()
        );
    }
    assert_eq!((batch.records(), batch.is_empty()), (3, false));
    let ack = within(publisher.send_batch(batch)).await.unwrap();
    assert_eq!(within(ack).await.unwrap().offset, 0);
    let resumed = client
        .subscribe("orders")
        .resume(saved.parse::<Position>().unwrap());
    let mut resumed = within(resumed.open()).await.unwrap();
    let Some(BatchDelivery::Batch(batch)) = within(resumed.next_batch()).await.unwrap() else {
        panic!("not a batch")
    };
    let values: Vec<_> = batch
        .records()
        .map(|record| record.unwrap().to_received().value)
        .collect();
    assert_eq!(values, ["a", "b", "c"]);
    assert!(resumed.next_batch_buffered().is_none() && resumed.next_buffered().is_none());
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_say_what_to_do() {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    let client = connect(&broker).await;
    let error = within(client.publisher("unknown").open()).await.unwrap_err();
    assert!(
        matches!(
            &error,
            PublishError::Refused {
                code: ErrorCode::UnknownStream,
                ..
            }
        ),
        "{error}"
    );
    assert_eq!(error.kind(), ErrorKind::DoNotRetry);
    let error = within(client.subscribe("unknown").open()).await.unwrap_err();
    assert!(
        matches!(
            &error,
            SubscribeError::Refused {
                code: ErrorCode::UnknownStream,
                ..
            }
        ),
        "{error}"
    );
    let error = within(client.metadata("no name")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::DoNotRetry);

    broker.create_stream("orders", memory()).await.unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    let large = vec![0; 2 << 20];
    let error = publisher.try_send(&Record::new(&large)).unwrap_err();
    assert!(
        matches!(
            error,
            TrySendError::Failed(PublishError::RecordTooLarge { limit: 1_048_576, .. })
        ),
        "{error}"
    );

    let stranger = Client::builder(&broker.addr().to_string()).ca_pem("no certificate");
    assert!(matches!(stranger.connect().await, Err(ConnectError::Ca { .. })));
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_begins_anew_is_told_as_a_gap() {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    broker.create_stream("orders", memory()).await.unwrap();
    let client = connect(&broker).await;
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    within(within(publisher.send(Record::new("old"))).await.unwrap())
        .await
        .unwrap();
    let mut subscription = within(client.subscribe("orders").start(Start::Earliest).open())
        .await
        .unwrap();
    next_record(&mut subscription).await;
    let position = subscription.position();
    drop((subscription, publisher));
    broker.delete_stream("orders").await.unwrap();
    broker.create_stream("orders", memory()).await.unwrap();

    let mut subscription = within(client.subscribe("orders").resume(position).open())
        .await
        .unwrap();
    let Some(Delivery::Gap(gap)) = within(subscription.next()).await.unwrap() else {
        panic!("the new life is not told")
    };
    let Gap {
        shard,
        from,
        to,
        reason,
        lost,
    } = gap;
    assert_eq!((shard, from, to), (0, 1, None));
    assert_eq!((reason, lost), (GapReason::FormerIncarnation, Lost::Unknown));
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_of_a_compressed_stream_arrive_as_they_were_sent() {
    for codec in ["zstd", "lz4"] {
        let spec = json!({"class": "durable", "compression": codec, "deduplicationWindow": 1000});
        let (broker, client) = start(spec).await;
        let publisher = client.publisher("orders").linger(Duration::from_millis(5));
        let publisher = within(publisher.open()).await.unwrap();
        let value = "beer ".repeat(1000);
        publish(&publisher, Record::new(value.clone())).await;
        assert_eq!(publisher.deduplication_window(), Some(1000));
        assert_eq!(first_record(&client, "orders").await.value, value);
        within(client.close()).await;
        within(broker.shutdown()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_tells_its_state() {
    let (broker, client) = start(json!({"class": "memory"})).await;
    let subscription = within(client.subscribe("orders").open()).await.unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    publish(&publisher, Record::new("beer")).await;
    let state = client.state();
    assert!(state.is_connected && state.is_healthy() && state.round_trip.is_some());
    assert!(publisher.unreachable_shards().is_empty() && subscription.unreachable_shards().is_empty());

    let mut changes = client.state_changes();
    assert!(within(changes.next()).await.unwrap().is_connected);
    within(broker.shutdown()).await;
    while within(changes.next()).await.unwrap().is_healthy() {}
    within(client.close()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_begins_with_the_last_records() {
    let (broker, client) = start(json!({"class": "durable", "maxBytes": 1 << 30})).await;
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    for value in ["beer", "wine", "tea"] {
        publish(&publisher, Record::new(value)).await;
    }
    let last = client.subscribe("orders").start(Start::Last(2));
    let mut last = within(last.open()).await.unwrap();
    assert_eq!(next_record(&mut last).await.value, "wine");
    assert_eq!(next_record(&mut last).await.value, "tea");
    within(client.close()).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_key_stays_in_order_while_a_stream_gets_more_shards() {
    let (broker, client) = start(json!({"class": "durable"})).await;
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    let mut orders = within(client.subscribe("orders").open()).await.unwrap();
    let mut rounds = [0; 16];
    let mut has_used_a_new_shard = false;
    for round in 0.. {
        for key in 0..16 {
            publish(&publisher, Record::new(vec![round]).key(vec![key])).await;
        }
        if round == 0 {
            let spec = serde_json::from_value(json!({"class": "durable", "shards": 4})).unwrap();
            broker.put_stream("orders", spec).await.unwrap();
        }
        for _ in 0..16 {
            let record = next_record(&mut orders).await;
            let next_round = &mut rounds[usize::from(record.key.unwrap()[0])];
            assert_eq!(record.value[0], *next_round);
            *next_round += 1;
            has_used_a_new_shard |= record.shard > 0;
        }
        if has_used_a_new_shard {
            break;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    within(client.close()).await;
    within(broker.shutdown()).await;
}
