//! `felix_delivery_seconds` leaves out readers of old records, and shows a reader that has caught up and is then slow.

use std::time::Duration;

use felix_broker::EmbeddedBroker;
use felix_client::{Record, Start};
use felix_wire::{Credit, Frame};
use serde_json::json;

use crate::{
    kafka::client::{batch, broker_with},
    support::{
        STREAM, client_of, metric, next_number, numbered, publish, until_metric,
        wire::{encoded, greeted, read_frame, subscribe},
        within,
    },
};

const MEASURED: &str = "felix_delivery_seconds_count";
/// How long a slow reader pauses, and a bucket below that.
const PAUSE: Duration = Duration::from_millis(60);
const BELOW_PAUSE: &str = "felix_delivery_seconds_bucket{le=\"0.05\"}";

fn measured(broker: &EmbeddedBroker) -> u64 {
    metric(&broker.metrics_text(), MEASURED).unwrap()
}

fn measured_as_slow(broker: &EmbeddedBroker) -> u64 {
    let text = broker.metrics_text();
    metric(&text, MEASURED).unwrap() - metric(&text, BELOW_PAUSE).unwrap()
}

#[tokio::test]
async fn a_replay_is_measured_only_after_it_has_caught_up() {
    for (class, prefix) in [("memory", None), ("durable", None), ("durable", Some("table"))] {
        let (broker, _) = broker_with(json!({ "class": class })).await;
        let client = client_of(&broker).await;
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        let send = async |number| {
            let record = Record::new(numbered(number, 8)).key("table-4");
            within(within(publisher.send(record)).await.unwrap())
                .await
                .unwrap();
        };
        send(0).await;
        let mut replay = client.subscribe(STREAM).start(Start::Earliest);
        if let Some(prefix) = prefix {
            replay = replay.prefix(prefix);
        }
        let mut replay = within(replay.open()).await.unwrap();
        assert_eq!(next_number(&mut replay).await, 0);
        until_metric(&broker, "felix_subscribe_records_total", |sent| sent == 1).await;
        assert_eq!(measured(&broker), 0, "{class} {prefix:?}");

        // The next record may be stored before the subscription has found itself at the end.
        within(async {
            let mut number = 0;
            while measured(&broker) == 0 {
                number += 1;
                send(number).await;
                assert_eq!(next_number(&mut replay).await, number);
            }
        })
        .await;
    }
}

#[tokio::test]
async fn a_live_subscription_that_is_slow_shows() {
    let (broker, _) = broker_with(json!({ "class": "durable" })).await;
    let client = client_of(&broker).await;
    let (_endpoint, connection, _control, _responses) = greeted(&broker).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    // One byte of credit lets one batch through.
    within(send.write_all(&encoded(&subscribe(None, 1))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
    publish(&client, 0..1, 100).await;
    until_metric(&broker, MEASURED, |count| count == 1).await;
    let before = measured_as_slow(&broker);

    publish(&client, 1..2, 100).await;
    tokio::time::sleep(PAUSE).await;
    let credit = Frame::Credit(Credit { limit: 1 << 20 });
    within(send.write_all(&encoded(&credit))).await.unwrap();
    until_metric(&broker, MEASURED, |count| count == 2).await;
    assert_eq!(measured_as_slow(&broker), before + 1);
}

#[tokio::test]
async fn a_kafka_consumer_is_measured_from_the_end_of_its_partition_until_it_seeks() {
    let (broker, mut kafka) = broker_with(json!({ "class": "durable" })).await;
    kafka.produce(&batch(0..1, 100)).await.unwrap();
    assert_eq!(kafka.fetch(0).await.unwrap().numbers(), [(0, 0)]);
    assert_eq!(measured(&broker), 0, "it has read history");

    kafka.produce(&batch(1..2, 100)).await.unwrap();
    tokio::time::sleep(PAUSE).await;
    assert_eq!(kafka.fetch(1).await.unwrap().numbers(), [(1, 1)]);
    assert_eq!((measured(&broker), measured_as_slow(&broker)), (1, 1));

    assert_eq!(kafka.fetch(0).await.unwrap().numbers().len(), 2);
    assert_eq!(measured(&broker), 1, "it has gone back");
}
