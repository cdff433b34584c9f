//! The client's publisher uses channels, leaves them and returns. Each record is stored once, and each key in order.

use std::{collections::HashMap, net::SocketAddr, time::Duration};

use felix_broker::EmbeddedBroker;
use felix_client::{Ack, Client, Delivery, PublishError, Publisher, Record, Start};
use felix_wire::{MAX_CHANNEL_BATCH_BYTES, shard_of_key};
use hyper::Method;
use serde_json::json;

use super::{Blocker, SHARDS, WINDOW_BYTES};
use crate::{
    conditions::version_of,
    several_brokers::test_cluster::until,
    support::{
        STREAM, TIMEOUT, broker_with, next, number_of, numbered,
        process::{self, Process},
        tap::Tap,
        until_metric, within,
    },
};

/// Enough for each shard to have some.
const KEYS: u32 = 128;
const SMALL_BYTES: usize = 100;
const HOUR: Duration = Duration::from_hours(1);

/// A publisher behind a [`Tap`]. It numbers its records.
pub(crate) struct Traffic<'a> {
    tap: &'a Tap,
    client: Client,
    publisher: Publisher,
    sent: u64,
}

impl<'a> Traffic<'a> {
    pub(crate) async fn open(tap: &'a Tap, address: SocketAddr) -> Self {
        Self::lingering(tap, address, Duration::ZERO).await
    }

    async fn lingering(tap: &'a Tap, address: SocketAddr, linger: Duration) -> Self {
        // With this timeout, no timer of the client makes up for a lost wake-up.
        let builder = tap.client_builder(address).delivery_timeout(HOUR);
        let client = within(builder.connect()).await.unwrap();
        let publisher = within(client.publisher(STREAM).linger(linger).open())
            .await
            .unwrap();
        Self {
            tap,
            client,
            publisher,
            sent: 0,
        }
    }

    async fn send(&mut self, key: u32, bytes: usize) -> Ack {
        let record = Record::new(numbered(self.sent, bytes)).key(key.to_string());
        let ack = within(self.publisher.send(record)).await.unwrap();
        self.sent += 1;
        ack
    }

    /// Sends a record for each key.
    async fn round(&mut self, bytes: usize) -> Vec<Ack> {
        let mut acks = Vec::new();
        for key in 0..KEYS {
            acks.push(self.send(key, bytes).await);
        }
        acks
    }

    /// Sends records that no channel takes, for these keys, between two rounds. Returns the acks of the second.
    async fn mixed_rounds(&mut self, large: &[u32], conditional: &[&str]) -> Vec<Ack> {
        let mut versions = Vec::new();
        for key in conditional {
            versions.push((*key, version_of(&self.client, key).await));
        }
        self.round(SMALL_BYTES).await;
        for key in large {
            drop(self.send(*key, MAX_CHANNEL_BATCH_BYTES).await);
        }
        for (key, version) in versions {
            let record = Record::new(numbered(self.sent, SMALL_BYTES)).key(key);
            let sending = self.publisher.send_if_unchanged(version, record);
            drop(within(sending).await.unwrap());
            self.sent += 1;
        }
        self.round(SMALL_BYTES).await
    }

    async fn flush(&self) {
        within(self.publisher.flush()).await.unwrap();
    }

    /// Waits until a whole round goes through channels.
    pub(crate) async fn until_on_channels(&mut self) {
        let own_batches = async || {
            let before = self.tap.seen().own_batches;
            self.round(SMALL_BYTES).await;
            self.flush().await;
            self.tap.seen().own_batches - before
        };
        until(own_batches, |batches| *batches == 0).await;
    }

    /// Leaves the client with batches that this broker has stored, and whose acks never come.
    pub(crate) async fn lose_acks_of(&mut self, broker: SocketAddr) {
        let before = self.tap.seen().lost_acks;
        self.tap.lose_acks_of(Some(broker));
        self.round(SMALL_BYTES).await;
        until(async || self.tap.seen(), |seen| seen.lost_acks > before).await;
        self.tap.lose_acks_of(None);
    }

    /// Keeps records in flight until `event` is over.
    pub(crate) async fn during<T>(&mut self, event: impl Future<Output = T>) -> T {
        let sending = async {
            loop {
                let mut acks = self.round(SMALL_BYTES).await;
                within(acks.swap_remove(0)).await.unwrap();
            }
        };
        tokio::select! {
            biased;
            never = sending => never,
            outcome = event => outcome,
        }
    }

    /// Sends a last round, behind which no duplicate can hide, and reads the stream.
    pub(crate) async fn check_stored(mut self) {
        self.round(SMALL_BYTES).await;
        within(self.publisher.close()).await.unwrap();
        let subscription = self.client.subscribe(STREAM).start(Start::Earliest);
        let mut subscription = within(subscription.open()).await.unwrap();
        let mut last_of_key = HashMap::new();
        for _ in 0..self.sent {
            let Delivery::Record(record) = next(&mut subscription).await else {
                panic!("a gap")
            };
            let number = number_of(&record.value);
            let last = last_of_key.insert(record.key.clone(), number);
            assert!(
                last < Some(number),
                "{number} follows {last:?} in shard {}",
                record.shard
            );
        }
    }
}

fn is_in_shard_0(key: &str) -> bool {
    shard_of_key(key.as_bytes(), SHARDS.into()).0 == 0
}

async fn wide_broker() -> EmbeddedBroker {
    broker_with(|spec| spec.shards = SHARDS).await
}

async fn put_durable(broker: &Process, shards: u16) {
    let body = json!({"owner": "test", "spec": {"class": "durable", "shards": shards}});
    let path = format!("/api/v1/streams/{STREAM}");
    let (status, response) = broker.api().call(Method::PUT, &path, Some(body)).await;
    assert!(status < 300, "{response}");
}

#[tokio::test]
async fn a_publisher_of_many_shards_has_one_quic_stream() {
    for (shards, shared_streams, own_streams) in [(SHARDS - 1, 0, 15), (SHARDS, 1, 0), (100, 1, 0)] {
        let broker = broker_with(|spec| spec.shards = shards).await;
        let tap = Tap::new();
        let mut traffic = Traffic::open(&tap, tap.listen(broker.addr(), broker.ca_pem())).await;
        traffic.round(SMALL_BYTES).await;
        traffic.flush().await;
        let seen = tap.seen();
        assert_eq!(
            (seen.shared_streams, seen.own_streams),
            (shared_streams, own_streams)
        );
    }
}

#[tokio::test]
async fn shards_leave_their_channels_for_a_stall_a_large_record_or_a_condition_and_return() {
    let (broker, blocker) = Blocker::with_broker().await;
    let tap = Tap::new();
    let mut traffic = Traffic::open(&tap, tap.listen(broker.addr(), broker.ca_pem())).await;
    let stalled = (0..KEYS).find(|key| is_in_shard_0(&key.to_string())).unwrap();
    let waiting = loop {
        let ack = traffic.send(stalled, WINDOW_BYTES).await;
        let has_moved = async || (ack.try_take(), tap.seen().own_streams);
        if until(has_moved, |(outcome, own)| outcome.is_some() || *own > 0)
            .await
            .1
            > 0
        {
            break ack;
        }
    };
    assert_eq!(tap.seen().evictions, 1);

    let acks = traffic.mixed_rounds(&[stalled, 1, 2], &["a", "b"]).await;
    for (key, ack) in acks.into_iter().enumerate() {
        if !is_in_shard_0(&key.to_string()) {
            within(ack).await.unwrap();
        }
    }
    assert!(waiting.try_take().is_none());
    let seen = tap.seen();
    assert!(seen.evictions > 1 && seen.own_streams > 1, "{seen:?}");

    blocker.leave();
    traffic.until_on_channels().await;
    assert_eq!(tap.seen().shared_streams, 1);
    traffic.check_stored().await;
}

#[tokio::test]
async fn a_durable_stream_has_each_record_once_after_a_restart() {
    let restart = async |is_killed: bool| {
        let directory = tempfile::tempdir().unwrap();
        let broker = process::start(directory.path(), None).await;
        put_durable(&broker, SHARDS).await;
        let tap = Tap::new();
        let mut traffic = Traffic::open(&tap, tap.listen(broker.quic, &broker.ca_pem())).await;
        traffic.until_on_channels().await;
        if is_killed {
            traffic.lose_acks_of(broker.quic).await;
        }
        let addresses = broker.addresses();
        let restarting = async {
            if is_killed {
                broker.kill().await;
            } else {
                assert!(broker.terminate().await.success());
            }
            process::start_at(directory.path(), addresses).await
        };
        let _broker = traffic.during(restarting).await;
        traffic.until_on_channels().await;
        traffic.mixed_rounds(&[1], &["a"]).await;
        traffic.check_stored().await;
    };
    tokio::join!(restart(true), restart(false));
}

#[tokio::test]
async fn a_stream_that_grows_has_each_key_in_order() {
    // The first stream is too narrow for channels until it grows.
    let grow = async |shards: u16| {
        let directory = tempfile::tempdir().unwrap();
        let broker = process::start(directory.path(), None).await;
        put_durable(&broker, shards).await;
        let tap = Tap::new();
        let mut traffic = Traffic::open(&tap, tap.listen(broker.quic, &broker.ca_pem())).await;
        traffic.during(put_durable(&broker, 2 * SHARDS)).await;
        let highest_shard = async || {
            let acks = futures::future::try_join_all(traffic.round(SMALL_BYTES).await);
            within(acks)
                .await
                .unwrap()
                .iter()
                .map(|receipt| receipt.shard)
                .max()
        };
        until(highest_shard, |shard| *shard >= Some(SHARDS.into())).await;
        traffic.until_on_channels().await;
        traffic.mixed_rounds(&[1], &["a"]).await;
        traffic.check_stored().await;
    };
    tokio::join!(grow(4), grow(SHARDS));
}

#[tokio::test]
async fn a_lingering_batch_is_sent_by_its_timer_by_flush_and_by_close() {
    let broker = wide_broker().await;
    let tap = Tap::new();
    let address = tap.listen(broker.addr(), broker.ca_pem());
    let mut brief = Traffic::lingering(&tap, address, Duration::from_millis(10)).await;
    // The second round finds the tasks asleep.
    for _ in 0..2 {
        for ack in brief.round(SMALL_BYTES).await {
            within(ack).await.unwrap();
        }
    }

    let mut long = Traffic::lingering(&tap, address, 2 * TIMEOUT).await;
    let is_stored = |ack: &Ack| matches!(ack.try_take(), Some(Ok(_)));
    let acks = long.round(SMALL_BYTES).await;
    // These acks give the lingering batches the time to come too early.
    brief.round(SMALL_BYTES).await;
    brief.flush().await;
    assert!(!acks.iter().any(is_stored));
    long.flush().await;
    assert!(acks.iter().all(is_stored));
    let acks = long.round(SMALL_BYTES).await;
    within(long.publisher.close()).await.unwrap();
    assert!(acks.iter().all(is_stored));
    assert_eq!(tap.seen().own_streams, 0);

    within(brief.publisher.close()).await.unwrap();
    until_metric(&broker, "felix_publishers", |open| open == 0).await;
}

#[tokio::test]
async fn a_record_on_a_channel_times_out_and_the_shard_goes_on() {
    let broker = wide_broker().await;
    let tap = Tap::new();
    let builder = tap.client_builder(tap.listen(broker.addr(), broker.ca_pem()));
    let builder = builder.delivery_timeout(Duration::from_millis(300));
    let client = within(builder.connect()).await.unwrap();
    // On a busy machine, anything may take longer than this timeout.
    let open = async || client.publisher(STREAM).open().await;
    let publisher = until(open, Result::is_ok).await.unwrap();
    let send = async || within(publisher.send(Record::new("v").key("a")).await?).await;

    tap.lose_acks_of(Some(broker.addr()));
    let outcome = send().await;
    assert!(
        matches!(outcome, Err(PublishError::TimedOut { .. })),
        "{outcome:?}"
    );
    tap.lose_acks_of(None);
    until(send, Result::is_ok).await.unwrap();
    assert_eq!(tap.seen().own_streams, 0);
}
