//! A subscription with a key filter gets the same records as a full one that is filtered afterwards. Other keys cost it nothing.

use std::{collections::BTreeSet, time::Duration};

use felix_broker::{EmbeddedBroker, StreamClass, settings::Bytes};
use felix_client::{
    Client, Delivery, ErrorCode, Gap, Lost, Position, Publisher, Record, SlowPolicy, Start, SubscribeBuilder,
    SubscribeError, Subscription,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::support::{
    STREAM, broker_of, broker_with, client_of,
    compression::{KINDS, assert_compressed, compressed_broker},
    metric, next, next_number, numbered, within,
};

const RING_BYTES: u64 = 1 << 20;
const SEED: u64 = 1;

/// The shard and offset of a record.
type Place = (u32, u64);

/// A subscription with a random filter, and what it has received.
struct Filtered {
    builder: SubscribeBuilder,
    keys: Vec<String>,
    prefixes: Vec<String>,
    /// `None` while it is closed.
    subscription: Option<Subscription>,
    position: Position,
    records: Vec<Place>,
    gaps: Vec<Gap>,
}

fn random_key(random: &mut StdRng) -> String {
    format!(
        "room.{}.{}",
        random.random_range(0..12),
        random.random_range(0..3)
    )
}

impl Filtered {
    async fn open(mut builder: SubscribeBuilder, random: &mut StdRng) -> Self {
        let keys = Vec::from_iter((0..random.random_range(1..4)).map(|_| random_key(random)));
        let prefixes = Vec::from_iter((0..random.random_range(0..2)).map(|_| {
            let key = random_key(random);
            key[..random.random_range(5..key.len())].to_owned()
        }));
        builder = keys.iter().fold(builder, SubscribeBuilder::key);
        builder = prefixes.iter().fold(builder, SubscribeBuilder::prefix);
        let subscription = within(builder.clone().open()).await.unwrap();
        Self {
            builder,
            keys,
            prefixes,
            position: subscription.position(),
            subscription: Some(subscription),
            records: Vec::new(),
            gaps: Vec::new(),
        }
    }

    fn matches(&self, key: &str) -> bool {
        self.keys.iter().any(|own| own == key) || self.prefixes.iter().any(|own| key.starts_with(own))
    }

    /// Resumes if it is closed, and reads what comes at once, but at most `limit` records.
    async fn read(&mut self, limit: usize) {
        let mut subscription = match self.subscription.take() {
            Some(open) => open,
            None => within(self.builder.clone().resume(self.position.clone()).open())
                .await
                .unwrap(),
        };
        for _ in 0..limit {
            let Ok(delivery) = tokio::time::timeout(Duration::from_millis(2), subscription.next()).await
            else {
                break;
            };
            match delivery.unwrap().unwrap() {
                Delivery::Record(record) => self.records.push((record.shard, record.offset)),
                Delivery::Gap(gap) => self.gaps.push(gap),
            }
        }
        self.position = subscription.position();
        self.subscription = Some(subscription);
    }

    /// Reads to the end, and compares with the records of a full subscription.
    async fn check(&mut self, all: &[(Place, Option<String>)]) {
        let is_matching = |key: &Option<String>| key.as_deref().is_some_and(|key| self.matches(key));
        let matching = all.iter().filter(|(_, key)| is_matching(key));
        let mut expected = BTreeSet::from_iter(matching.map(|(place, _)| *place));
        let is_ahead = |position: &Position, (shard, offset): &Place| {
            position.offsets().nth(*shard as usize) <= Some(*offset)
        };
        within(async {
            while expected.iter().any(|place| is_ahead(&self.position, place)) {
                self.read(usize::MAX).await;
            }
        })
        .await;
        for gap in &self.gaps {
            let range = (gap.shard, gap.from)..(gap.shard, gap.to.unwrap());
            let lost = expected.extract_if(range, |_| true).count() as u64;
            assert!(
                matches!(gap.lost, Lost::AtMost(limit) if limit >= lost),
                "{gap:?}"
            );
        }
        // The sort is stable, so it keeps the order within each shard.
        self.records.sort_by_key(|(shard, _)| *shard);
        assert_eq!(
            self.records,
            Vec::from_iter(expected),
            "{:?} {:?}",
            self.keys,
            self.prefixes
        );
    }
}

/// A full subscription and some filtered ones of an empty stream, which read, pause and resume at random.
pub(crate) struct Comparison {
    random: StdRng,
    publisher: Publisher,
    full: Subscription,
    all: Vec<(Place, Option<String>)>,
    filtered: Vec<Filtered>,
}

impl Comparison {
    /// The filtered subscriptions take their options from the builders in turn.
    pub(crate) async fn start(client: &Client, builders: &[SubscribeBuilder]) -> Self {
        let mut random = StdRng::seed_from_u64(SEED);
        let mut filtered = Vec::new();
        for builder in builders.iter().cycle().take(8) {
            filtered.push(Filtered::open(builder.clone(), &mut random).await);
        }
        Self {
            random,
            publisher: within(client.publisher(STREAM).open()).await.unwrap(),
            full: within(client.subscribe(STREAM).open()).await.unwrap(),
            all: Vec::new(),
            filtered,
        }
    }

    pub(crate) async fn run(&mut self, rounds: usize) {
        for _ in 0..rounds {
            self.publish().await;
            for filtered in &mut self.filtered {
                match self.random.random_range(0..8) {
                    0 => filtered.subscription = None,
                    1 | 2 => filtered.read(self.random.random_range(1..100)).await,
                    _ => {}
                }
            }
        }
    }

    /// Publishes less than the full subscription's window, and reads it there.
    async fn publish(&mut self) {
        let records = self.random.random_range(1..100);
        let random = &mut self.random;
        let mut key = random_key(random);
        let mut acks = Vec::new();
        let change = random.random_range(0.0..1.0);
        for _ in 0..records {
            if random.random_bool(change) {
                key = random_key(random);
            }
            let record = Record::new(vec![0; random.random_range(0..4000)]);
            let record = if random.random_bool(0.9) {
                record.key(key.clone())
            } else {
                record
            };
            acks.push(within(self.publisher.send(record)).await.unwrap());
        }
        for ack in acks {
            within(ack).await.unwrap();
            let Delivery::Record(record) = next(&mut self.full).await else {
                panic!("the full subscription has a gap");
            };
            let key = record.key.map(|key| String::from_utf8(key.to_vec()).unwrap());
            self.all.push(((record.shard, record.offset), key));
        }
    }

    /// Returns the number of gaps.
    pub(crate) async fn check(mut self) -> usize {
        for filtered in &mut self.filtered {
            filtered.check(&self.all).await;
        }
        assert!(self.filtered.iter().any(|filtered| !filtered.records.is_empty()));
        self.filtered.iter().map(|filtered| filtered.gaps.len()).sum()
    }
}

async fn broker(class: StreamClass, shards: u16) -> EmbeddedBroker {
    broker_with(|spec| {
        spec.class = class;
        spec.shards = shards;
        spec.ring_bytes = RING_BYTES;
        if class == StreamClass::Memory {
            spec.slow_subscriber.window_bytes = RING_BYTES;
            spec.slow_subscriber.allow_block = true;
        }
    })
    .await
}

#[tokio::test]
async fn a_memory_stream_gives_the_matching_records_or_a_gap() {
    let broker = broker(StreamClass::Memory, 2).await;
    let client = client_of(&broker).await;
    let builders =
        [SlowPolicy::DropNew, SlowPolicy::DropOld].map(|policy| client.subscribe(STREAM).policy(policy));
    let mut comparison = Comparison::start(&client, &builders.map(|builder| builder.window_bytes(1))).await;
    comparison.run(60).await;
    comparison.filtered[0].subscription = None;
    for _ in 0..40 {
        comparison.publish().await;
    }
    assert!(
        comparison.check().await > 0,
        "the ring has evicted what one has not read"
    );
}

#[tokio::test]
async fn a_durable_stream_gives_all_matching_records() {
    let broker = broker(StreamClass::Durable, 2).await;
    let client = client_of(&broker).await;
    let mut comparison = Comparison::start(&client, &[client.subscribe(STREAM)]).await;
    comparison.filtered[0].subscription = None;
    for _ in 0..40 {
        comparison.publish().await;
    }
    comparison.run(40).await;
    assert_eq!(comparison.check().await, 0);
    assert!(metric(&broker.metrics_text(), "felix_log_read_bytes_total") > Some(0));
}

#[tokio::test]
async fn compressed_streams_give_the_matching_records() {
    for kind in KINDS {
        let broker = compressed_broker(kind, |spec| {
            spec.shards = 2;
            if kind.0 == StreamClass::Durable {
                spec.ring_bytes = 64 << 10;
            }
        })
        .await;
        let client = client_of(&broker).await;
        let mut comparison = Comparison::start(&client, &[client.subscribe(STREAM)]).await;
        comparison.run(40).await;
        assert_eq!(comparison.check().await, 0);
        assert_compressed(&broker);
    }
}

#[tokio::test]
async fn compressed_batches_with_other_keys_are_unpacked_for_no_filter() {
    for kind in KINDS {
        let broker = compressed_broker(kind, |_| {}).await;
        let client = client_of(&broker).await;
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        let mut subscription = within(client.subscribe(STREAM).key("quiet").open())
            .await
            .unwrap();
        let unpacked = || metric(&broker.metrics_text(), "felix_unpacked_bytes_total").unwrap();
        // It is parked once it has got this.
        publish(&publisher, "quiet", 0..1).await;
        assert_eq!(next_number(&mut subscription).await, 0);
        let one_batch = unpacked();
        publish(&publisher, "busy", 1..20).await;
        publish(&publisher, "quiet", 20..21).await;
        assert_eq!(next_number(&mut subscription).await, 20);
        assert!(one_batch > 0 && unpacked() == 2 * one_batch);
    }
}

/// Publishes records of 64 KiB, one batch each.
async fn publish(publisher: &Publisher, key: &str, numbers: std::ops::Range<u64>) {
    for number in numbers {
        let record = Record::new(numbered(number, 64 << 10)).key(key);
        within(within(publisher.send(record)).await.unwrap())
            .await
            .unwrap();
    }
}

/// Waits until a subscription of one shard has learnt that nothing matches below `offset`.
async fn until_position(subscription: &mut Subscription, offset: u64) {
    within(async {
        while subscription.position().offsets().next() != Some(offset) {
            let delivery = tokio::time::timeout(Duration::from_millis(10), subscription.next()).await;
            assert!(delivery.is_err(), "{delivery:?}");
        }
    })
    .await;
}

#[tokio::test]
async fn other_keys_cause_no_gap_and_block_nobody_and_the_position_follows_them() {
    let broker = broker(StreamClass::Memory, 1).await;
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let subscribe = |policy| {
        client
            .subscribe(STREAM)
            .key("quiet")
            .policy(policy)
            .window_bytes(1)
    };
    let mut subscriptions = Vec::new();
    for policy in [SlowPolicy::Block, SlowPolicy::DropNew, SlowPolicy::DropOld] {
        subscriptions.push(within(subscribe(policy).open()).await.unwrap());
    }
    publish(&publisher, "busy", 0..50).await;
    until_position(&mut subscriptions[0], 50).await;
    let resumed = subscribe(SlowPolicy::DropNew).resume(subscriptions[0].position());
    subscriptions.push(within(resumed.open()).await.unwrap());
    publish(&publisher, "quiet", 50..51).await;
    for subscription in &mut subscriptions {
        assert_eq!(next_number(subscription).await, 50);
    }
}

#[tokio::test]
async fn a_log_without_a_match_is_read_to_its_end_and_only_once() {
    let broker = broker(StreamClass::Durable, 1).await;
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    publish(&publisher, "busy", 0..50).await;
    let subscribe = client.subscribe(STREAM).prefix("qu").start(Start::Earliest);
    let mut subscription = within(subscribe.open()).await.unwrap();
    until_position(&mut subscription, 50).await;
    let read = || metric(&broker.metrics_text(), "felix_log_read_bytes_total").unwrap();
    let before = read();
    publish(&publisher, "busy", 50..100).await;
    publish(&publisher, "quiet", 100..101).await;
    assert_eq!(next_number(&mut subscription).await, 100);
    assert!(before > 0 && read() == before);
}

#[tokio::test]
async fn a_parked_subscription_learns_that_its_stream_was_created_again() {
    let broker = broker(StreamClass::Memory, 1).await;
    let client = client_of(&broker).await;
    let mut subscription = within(client.subscribe(STREAM).key("quiet").open())
        .await
        .unwrap();
    broker.delete_stream(STREAM).await.unwrap();
    broker.create_stream(STREAM, Default::default()).await.unwrap();
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    publish(&publisher, "busy", 0..1).await;
    publish(&publisher, "quiet", 1..2).await;
    assert!(matches!(next(&mut subscription).await, Delivery::Gap(gap) if gap.to.is_none()));
    assert_eq!(next_number(&mut subscription).await, 1);
}

#[tokio::test]
async fn large_filters_count_in_the_memory_budget() {
    let broker = broker_of(|settings| settings.memory_budget = Some(Bytes(32 << 20)), |_| {}).await;
    let client = client_of(&broker).await;
    let keys = (0..64).map(|number| format!("{number:32}"));
    let builder = keys.fold(client.subscribe(STREAM), SubscribeBuilder::key);
    let mut open = Vec::new();
    let refused = loop {
        match within(builder.clone().open()).await {
            Ok(subscription) => open.push(subscription),
            Err(error) => break error,
        }
    };
    assert!(
        matches!(
            refused,
            SubscribeError::Refused {
                code: ErrorCode::Overloaded,
                ..
            }
        ),
        "{refused}"
    );
    // The budget has 6.25 MiB for readers, and each of these filters takes more than 24 KiB.
    assert!((1..250).contains(&open.len()), "{}", open.len());
}
