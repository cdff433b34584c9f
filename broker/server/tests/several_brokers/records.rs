//! Numbered records that are spread over the shards of a stream.

use std::{collections::BTreeMap, ops::Range};

use felix_client::{Client, Delivery, Publisher, Record, Start, Subscription};

use crate::support::{next, number_of, numbered, within};

/// Shard and offset by number.
pub(crate) type Stored = BTreeMap<u64, (u32, u64)>;

pub(crate) async fn publisher(client: &Client, stream: &str) -> Publisher {
    within(client.publisher(stream).open()).await.unwrap()
}

pub(crate) async fn from_the_start(client: &Client, stream: &str) -> Subscription {
    within(client.subscribe(stream).start(Start::Earliest).open())
        .await
        .unwrap()
}

pub(crate) async fn named(client: &Client, stream: &str, name: &str) -> Subscription {
    within(client.subscribe(stream).name(name).start(Start::Latest).open())
        .await
        .unwrap()
}

pub(crate) async fn send(publisher: &Publisher, numbers: Range<u64>, bytes: usize) -> Stored {
    let mut acks = Vec::new();
    let mut stored = Stored::new();
    for number in numbers {
        let record = Record::new(numbered(number, bytes)).key(numbered(number, 8));
        acks.push((number, within(publisher.send(record)).await.unwrap()));
    }
    for (number, ack) in acks {
        let ack = within(ack).await.unwrap();
        stored.insert(number, (ack.shard, ack.offset));
    }
    stored
}

/// Expects exactly these records, each once and in its shard's order. Returns the shards that had a gap.
pub(crate) async fn receive(subscription: &mut Subscription, mut expected: Stored) -> Vec<u32> {
    let mut last = BTreeMap::new();
    let mut gaps = Vec::new();
    while !expected.is_empty() {
        match next(subscription).await {
            Delivery::Record(record) => {
                let number = number_of(&record.value);
                assert_eq!(
                    expected.remove(&number),
                    Some((record.shard, record.offset)),
                    "record {number}"
                );
                assert!(last.insert(record.shard, number) < Some(number));
            }
            Delivery::Gap(gap) => gaps.push(gap.shard),
        }
    }
    gaps.sort_unstable();
    gaps
}

pub(crate) async fn receive_all(subscription: &mut Subscription, expected: Stored) {
    assert_eq!(
        receive(subscription, expected).await,
        [0_u32; 0],
        "these shards had a gap"
    );
}

/// The shards that a broker leads.
pub(crate) fn shards_of(leaders: &[u8], broker: u8) -> Vec<u32> {
    (0..)
        .zip(leaders)
        .filter(|(_, leader)| **leader == broker)
        .map(|(shard, _)| shard)
        .collect()
}
