//! A proxy between clients and broker drops, reorders or duplicates datagrams. Each record is still acknowledged, and delivered once, in
//! order and unchanged.

use std::time::Duration;

use crate::support::{
    STREAM, TIMEOUT, broker_with_lanes, client_through, next, numbered, until_metric,
    wire::{encoded, greeted, read_frame, subscribe},
    within,
};
use felix_broker::{EmbeddedBroker, settings::Millis};
use felix_client::{Client, Delivery, Record};
use felix_lossy_proxy::{Counts, Faults, Path};
use felix_wire::Frame;
use quinn::RecvStream;
use tokio::task::JoinSet;

/// How often the fault comes, in percent.
const RATES: [f64; 3] = [0.1, 1.0, 5.0];
const RECORD_BYTES: usize = 1000;
/// Records that are published at once.
const ROUND: u64 = 1000;
/// Minimum number of faults on each path before a test may pass.
const FAULTS: u64 = 5;

/// A value whose bytes all depend on its number.
fn value(number: u64) -> Vec<u8> {
    let mut value = numbered(number, RECORD_BYTES);
    for (index, byte) in value[8..].iter_mut().enumerate() {
        *byte = number.wrapping_mul(31).wrapping_add(index as u64) as u8;
    }
    value
}

/// Publishes and subscribes through paths with these faults until enough of them have come.
async fn all_is_delivered(broker: &EmbeddedBroker, faults: Faults, seed: u64, wanted: fn(Counts) -> u64) {
    let path = |seed| Path::before(broker.addr(), faults, seed).unwrap();
    let paths = [path(seed), path(seed + 1000)];
    let publishing = client_through(&paths[0], broker).await;
    let subscribing = client_through(&paths[1], broker).await;
    let mut subscription = within(subscribing.subscribe(STREAM).open()).await.unwrap();
    let publisher = within(publishing.publisher(STREAM).open()).await.unwrap();
    let mut next_number = 0;
    while paths.iter().any(|path| wanted(path.counts()) < FAULTS) {
        let numbers = next_number..next_number + ROUND;
        next_number = numbers.end;
        let publisher = publisher.clone();
        let sending = numbers.clone();
        let publishing = tokio::spawn(async move {
            let mut acks = Vec::new();
            for number in sending {
                acks.push(within(publisher.send(Record::new(value(number)))).await.unwrap());
            }
            let mut offsets = Vec::new();
            for ack in acks {
                offsets.push(within(ack).await.unwrap().offset);
            }
            // Stored once each, in the order in which they were sent.
            assert!(offsets.windows(2).all(|pair| pair[1] == pair[0] + 1));
        });
        for number in numbers {
            let Delivery::Record(record) = next(&mut subscription).await else {
                unreachable!("nothing may be lost before record {number}");
            };
            assert!(record.value == value(number), "record {number} is another");
        }
        within(publishing).await.unwrap();
    }
    within(publisher.close()).await.unwrap();
}

async fn at_every_rate(faults: fn(f64) -> Faults, wanted: fn(Counts) -> u64) {
    let broker = broker_with_lanes(2, |_| {}).await;
    for (seed, percent) in (1..).zip(RATES) {
        all_is_delivered(&broker, faults(percent / 100.0), seed, wanted).await;
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn datagrams_are_lost() {
    let lost = |lost| Faults { lost, ..Faults::NONE };
    at_every_rate(lost, |counts| counts.lost).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn datagrams_overtake_others() {
    let late = |late| Faults { late, ..Faults::NONE };
    at_every_rate(late, |counts| counts.late).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn datagrams_come_twice() {
    let twice = |twice| Faults {
        twice,
        ..Faults::NONE
    };
    at_every_rate(twice, |counts| counts.twice).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_of_it_at_once() {
    let broker = broker_with_lanes(2, |_| {}).await;
    let fewest = |counts: Counts| counts.lost.min(counts.late).min(counts.twice);
    all_is_delivered(&broker, Faults::of_each(5.0), 9, fewest).await;
    broker.shutdown().await;
}

/// How many records were stored, by the end of a subscription that has got all of them.
async fn stored(mut recv: RecvStream) -> u64 {
    let mut stored = 0;
    // The last frame announces the broker's shutdown.
    while let Frame::Deliver(delivered) = read_frame(&mut recv).await {
        stored = delivered.to.0;
    }
    stored
}

/// How many records of a client were acknowledged, and how many were stored, when a broker has stopped in the middle.
async fn acknowledged_and_stored(seed: u64) -> (u64, u64) {
    let broker = broker_with_lanes(1, |settings| {
        settings.shutdown_drain_timeout_ms = Millis(TIMEOUT);
    })
    .await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&subscribe(None, 0))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
    let reading = tokio::spawn(stored(recv));

    let lossy = Faults {
        lost: 0.1,
        ..Faults::NONE
    };
    let path = Path::before(broker.addr(), lossy, seed).unwrap();
    let builder = Client::builder(&path.address().to_string()).ca_pem(broker.ca_pem());
    let builder = builder
        .server_name("localhost")
        // Each lost datagram of the handshake doubles the wait for the next attempt.
        .connect_timeout(TIMEOUT)
        .transport(felix_client::Transport::Udp);
    // What is not acknowledged by then never will be.
    let builder = builder.delivery_timeout(Duration::from_secs(20));
    let client = within(builder.connect()).await.unwrap();
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let mut acks = Vec::new();
    let sending = async {
        loop {
            acks.push(publisher.send(Record::new(value(0))).await.unwrap());
        }
    };
    let stopping = async {
        until_metric(&broker, "felix_publish_records_total", |stored| stored > 100).await;
        within(broker.shutdown()).await;
    };
    tokio::select! {
        () = stopping => {}
        () = sending => {}
    }
    let mut acknowledged = 0;
    for ack in acks {
        acknowledged += u64::from(within(ack).await.is_ok());
    }
    (acknowledged, within(reading).await.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_broker_has_stored_before_it_stops_is_acknowledged() {
    let mut brokers: JoinSet<_> = (0..10).map(acknowledged_and_stored).collect();
    while let Some(counts) = brokers.join_next().await {
        let (acknowledged, stored) = counts.unwrap();
        assert_eq!(acknowledged, stored);
    }
}
