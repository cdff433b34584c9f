//! What the broker answers to raw frames on a shared QUIC stream.

use std::collections::VecDeque;

use bytes::Bytes;
use felix_broker::EmbeddedBroker;
use felix_client::{Client, Delivery, Start};
use felix_wire::{
    AuthMethod, ChannelId, ErrorCode, FEATURE_CHANNELS, FRAME_HEAD_LEN, Frame, Incarnation,
    MAX_CHANNEL_BATCH_BYTES, Offset, OpenChannel, ShardId, StreamName, Version,
};
use quinn::{Endpoint, RecvStream, SendStream};
use serde_json::{Value, json};

use super::{Blocker, SHARDS, WINDOW_BYTES};
use crate::{
    authentication::setup::{BOTH, CHECKOUT, closed_broker, rule, token, with},
    support::{
        STREAM, broker_with, client_of, number_of, numbered,
        syncs::Syncs,
        wire::{self, Target, encoded},
        within,
    },
    syncs_hang_or_fail::with_hanging_syncs,
};
use Answer::{Evicted, Opened, Refused, Stored};

/// What the broker says of a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Opened,
    Stored { offset: u64 },
    Refused(ErrorCode),
    Evicted { unanswered: u32 },
}

/// A shared QUIC stream on a connection of its own. Each channel's number is also its producer id.
struct Shared {
    send: SendStream,
    recv: RecvStream,
    selected: Option<u32>,
    answers: VecDeque<(u32, Answer)>,
    _held: (Endpoint, SendStream, RecvStream),
}

impl Shared {
    async fn connect(broker: &impl Target, token: Option<String>) -> Self {
        let Frame::Hello(mut hello) = wire::hello() else {
            panic!()
        };
        hello.features |= FEATURE_CHANNELS;
        if let Some(token) = token {
            hello.auth = AuthMethod::Token;
            hello.token = token.into();
        }
        let (endpoint, connection) = wire::connect(broker).await;
        let (mut control, mut answers) = within(connection.open_bi()).await.unwrap();
        within(control.write_all(&encoded(&Frame::Hello(hello))))
            .await
            .unwrap();
        let welcome = wire::read_frame(&mut answers).await;
        assert!(matches!(welcome, Frame::Welcome(welcome) if welcome.features & FEATURE_CHANNELS != 0));
        let (send, recv) = within(connection.open_bi()).await.unwrap();
        Self {
            send,
            recv,
            selected: None,
            answers: VecDeque::new(),
            _held: (endpoint, control, answers),
        }
    }

    async fn write(&mut self, bytes: &[u8]) {
        within(self.send.write_all(bytes)).await.unwrap();
    }

    /// The next answer must be that to this opening.
    async fn try_open(&mut self, channel: u32, stream: &str, shard: u32) -> Answer {
        self.write(&open_channel(channel, stream, shard)).await;
        let (answered, answer) = self.next().await;
        assert_eq!(answered, channel, "{answer:?}");
        answer
    }

    async fn open(&mut self, channel: u32, shard: u32) {
        assert_eq!(self.try_open(channel, STREAM, shard).await, Opened);
    }

    async fn write_to(&mut self, channel: u32, bytes: &[u8]) {
        self.write(&encoded(&Frame::Channel(ChannelId(channel)))).await;
        self.write(bytes).await;
    }

    async fn publish(&mut self, channel: u32, sequence: u64) {
        self.write_to(channel, &batch(channel, sequence, 8)).await;
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other frame is equally unexpected"
    )]
    async fn next(&mut self) -> (u32, Answer) {
        loop {
            if let Some(answer) = self.answers.pop_front() {
                return answer;
            }
            match wire::read_frame(&mut self.recv).await {
                Frame::Channel(channel) => self.selected = Some(channel.0),
                Frame::PublishOpened(_) => return (self.selected.unwrap(), Opened),
                Frame::Evicted(felix_wire::Evicted { channel, unanswered }) => {
                    return (channel.0, Evicted { unanswered });
                }
                Frame::Acks(acks) => {
                    for entry in acks.into_entries() {
                        let answer = match entry {
                            Ok(ack) => Stored {
                                offset: ack.base_offset.0,
                            },
                            Err(refusal) => Refused(refusal.code),
                        };
                        self.answers.push_back((self.selected.unwrap(), answer));
                    }
                }
                other => panic!("{other:?}"),
            }
        }
    }
}

fn open_channel(channel: u32, stream: &str, shard: u32) -> Bytes {
    let Frame::OpenPublish(mut publish) = wire::open_publish(channel.into()) else {
        panic!()
    };
    publish.stream = StreamName::new(stream).unwrap();
    publish.shard = ShardId(shard);
    let channel = ChannelId(channel);
    encoded(&Frame::OpenChannel(OpenChannel { channel, publish }))
}

/// A publish frame whose record has its sequence as its number.
fn batch(channel: u32, sequence: u64, value_bytes: usize) -> Bytes {
    wire::batch(channel.into(), sequence, &numbered(sequence, value_bytes)).freeze()
}

/// The same with a batch that has `excess` bytes more than a channel takes.
fn largest_batch(channel: u32, sequence: u64, excess: usize) -> Bytes {
    let overhead =
        batch(channel, sequence, MAX_CHANNEL_BATCH_BYTES).len() - FRAME_HEAD_LEN - MAX_CHANNEL_BATCH_BYTES;
    batch(channel, sequence, MAX_CHANNEL_BATCH_BYTES - overhead + excess)
}

fn condition() -> Bytes {
    encoded(&Frame::Condition(Version {
        incarnation: Incarnation(1),
        shard: ShardId(0),
        offset: Offset(0),
    }))
}

/// The numbers of a shard's records.
async fn stored(client: &Client, shard: u32) -> Vec<u64> {
    let subscription = client.subscribe(STREAM).shard(shard).start(Start::Earliest);
    let mut subscription = within(subscription.until_end().open()).await.unwrap();
    let mut numbers = Vec::new();
    while let Some(Delivery::Record(record)) = within(subscription.next()).await.unwrap() {
        numbers.push(number_of(&record.value));
    }
    numbers
}

/// The spec of a memory stream that [`CHECKOUT`] may use.
fn open_spec() -> Value {
    json!({"class": "memory", "ringBytes": 8 << 20, "access": [rule(CHECKOUT, BOTH)]})
}

fn limited_spec() -> Value {
    with(open_spec(), "publishBytesPerSecond", 100 << 20)
}

fn forbidden_spec() -> Value {
    with(open_spec(), "access", [rule(CHECKOUT, &["subscribe"])])
}

async fn put_stream(broker: &EmbeddedBroker, name: &str, spec: Value) {
    let spec = serde_json::from_value(spec).unwrap();
    within(broker.put_stream(name, spec)).await.unwrap();
}

#[tokio::test]
async fn each_channel_gets_the_acks_and_refusals_of_its_own_batches() {
    let broker = broker_with(|spec| spec.shards = 3).await;
    let mut shared = Shared::connect(&broker, None).await;
    for (channel, shard) in [(7, 2), (8, 0), (9, 1)] {
        shared.open(channel, shard).await;
    }
    // The first channel needs no selection.
    shared.write(&batch(7, 0, 8)).await;
    assert_eq!(shared.next().await, (7, Stored { offset: 0 }));
    let cases = [
        (8, 0, Stored { offset: 0 }),
        (7, 1, Stored { offset: 1 }),
        (9, 0, Stored { offset: 0 }),
        (8, 5, Refused(ErrorCode::SequenceGap)),
        (7, 1, Stored { offset: 1 }),
        (7, 2, Stored { offset: 2 }),
        (8, 1, Stored { offset: 1 }),
    ];
    for (channel, sequence, _) in cases {
        shared.publish(channel, sequence).await;
    }
    for (channel, _, answer) in cases {
        assert_eq!(shared.next().await, (channel, answer));
    }
    let client = client_of(&broker).await;
    for (shard, records) in [(0, 2), (1, 1), (2, 3)] {
        assert_eq!(stored(&client, shard).await, Vec::from_iter(0..records));
    }
}

#[tokio::test]
async fn a_stalled_shard_is_evicted_and_the_others_go_on() {
    const BATCHES: u64 = 16;
    let (broker, blocker) = Blocker::with_broker().await;
    let mut shared = Shared::connect(&broker, None).await;
    shared.open(1, 0).await;
    shared.open(2, u32::from(SHARDS) - 1).await;
    for sequence in 0..BATCHES {
        shared.write_to(1, &batch(1, sequence, WINDOW_BYTES / 4)).await;
    }
    shared.publish(2, 0).await;
    let mut taken = 0;
    let mut answer = shared.next().await;
    while answer == (1, Stored { offset: taken }) {
        taken += 1;
        answer = shared.next().await;
    }
    assert_eq!(answer, (1, Evicted { unanswered: 0 }));
    assert!((1..BATCHES).contains(&taken), "{taken}");
    assert_eq!(shared.next().await, (2, Stored { offset: 0 }));

    // The producer continues on a QUIC stream of its own.
    blocker.leave();
    let client = client_of(&broker).await;
    let (_endpoint, connection, _control, _answers) = wire::greeted(&broker).await;
    let (mut send, mut recv) = wire::publisher_again(&connection, 1).await;
    assert_eq!(stored(&client, 0).await, Vec::from_iter(0..taken));
    within(send.write_all(&batch(1, taken, 8))).await.unwrap();
    assert_eq!(wire::responses(&mut recv, 1).await, [Ok(taken)]);
}

#[tokio::test]
async fn an_eviction_counts_the_batches_whose_acks_follow() {
    let (broker, disk) = with_hanging_syncs(1 << 20).await;
    let mut shared = Shared::connect(&broker, None).await;
    shared.open(1, 0).await;
    for sequence in 0..3 {
        shared.publish(1, sequence).await;
    }
    shared.write(&condition()).await;
    shared.publish(1, 3).await;
    assert_eq!(shared.next().await, (1, Evicted { unanswered: 3 }));
    // Frames are handled in order, so the fourth batch was read before the sync ends.
    shared.open(2, 0).await;
    disk.set(Syncs::Normal);
    for offset in 1..=3 {
        assert_eq!(shared.next().await, (1, Stored { offset }));
    }
    shared.publish(2, 0).await;
    assert_eq!(shared.next().await, (2, Stored { offset: 4 }));
}

#[tokio::test]
async fn a_broker_that_stops_acknowledges_what_it_has_taken() {
    let (broker, disk) = with_hanging_syncs(1 << 20).await;
    let mut shared = Shared::connect(&broker, None).await;
    shared.open(1, 0).await;
    for sequence in 0..3 {
        shared.publish(1, sequence).await;
    }
    // Frames are handled in order, so the batches are taken before this is answered.
    assert_eq!(shared.try_open(2, "unknown", 0).await, Evicted { unanswered: 0 });
    let reading = async {
        assert_eq!(shared.next().await, (1, Evicted { unanswered: 3 }));
        disk.set(Syncs::Normal);
        for offset in 1..=3 {
            assert_eq!(shared.next().await, (1, Stored { offset }));
        }
        assert_eq!(wire::try_read_frame(&mut shared.recv).await, None);
    };
    let (status, ()) = tokio::join!(broker.terminate(), reading);
    assert!(status.success());
}

#[tokio::test]
async fn an_opening_that_is_refused_or_rate_limited_is_evicted() {
    let broker = closed_broker(json!({})).await;
    put_stream(&broker, "limited", limited_spec()).await;
    put_stream(&broker, "forbidden", forbidden_spec()).await;
    let mut shared = Shared::connect(&broker, Some(token(CHECKOUT))).await;
    shared.open(9, 0).await;
    let cases = [("unknown", 0), (STREAM, 1), ("limited", 0), ("forbidden", 0)];
    for (channel, (stream, shard)) in (1..).zip(cases) {
        let answer = shared.try_open(channel, stream, shard).await;
        assert_eq!(answer, Evicted { unanswered: 0 }, "{stream}");
        shared.publish(channel, 0).await;
    }
    shared.publish(9, 0).await;
    assert_eq!(shared.next().await, (9, Stored { offset: 0 }));
}

#[tokio::test]
async fn what_only_a_quic_stream_of_its_own_can_handle_evicts_an_open_channel() {
    enum Cause {
        Frame(Bytes),
        Spec(Value),
        Deletion,
    }
    let broker = closed_broker(json!({})).await;
    let mut shared = Shared::connect(&broker, Some(token(CHECKOUT))).await;
    shared.open(9, 0).await;
    let cases = [
        ("large", Cause::Frame(largest_batch(1, 1, 1))),
        ("conditional", Cause::Frame(condition())),
        ("limited", Cause::Spec(limited_spec())),
        ("forbidden", Cause::Spec(forbidden_spec())),
        ("deleted", Cause::Deletion),
    ];
    for (channel, (stream, cause)) in (1..).zip(cases) {
        put_stream(&broker, stream, open_spec()).await;
        assert_eq!(shared.try_open(channel, stream, 0).await, Opened);
        shared.write_to(channel, &largest_batch(channel, 0, 0)).await;
        assert_eq!(shared.next().await, (channel, Stored { offset: 0 }), "{stream}");
        match cause {
            Cause::Frame(frame) => shared.write(&frame).await,
            Cause::Spec(spec) => put_stream(&broker, stream, spec).await,
            Cause::Deletion => within(broker.delete_stream(stream)).await.unwrap(),
        }
        assert_eq!(
            shared.next().await,
            (channel, Evicted { unanswered: 0 }),
            "{stream}"
        );
        shared.publish(channel, 1).await;
        let offset = u64::from(channel) - 1;
        shared.publish(9, offset).await;
        assert_eq!(shared.next().await, (9, Stored { offset }), "{stream}");
    }
}

#[tokio::test]
async fn the_frames_of_a_closed_or_unknown_channel_are_skipped() {
    let broker = broker_with(|_| {}).await;
    let mut shared = Shared::connect(&broker, None).await;
    shared.open(1, 0).await;
    shared.open(2, 0).await;
    for channel in [1, 3] {
        let close = encoded(&Frame::CloseChannel(ChannelId(channel)));
        for frame in [
            close,
            batch(channel, 0, 8),
            condition(),
            largest_batch(channel, 0, 1),
        ] {
            shared.write_to(channel, &frame).await;
        }
    }
    shared.publish(2, 0).await;
    assert_eq!(shared.next().await, (2, Stored { offset: 0 }));
}

#[tokio::test]
async fn a_number_that_is_in_use_or_a_foreign_frame_is_a_protocol_violation() {
    let broker = broker_with(|spec| spec.shards = 2).await;
    for frame in [open_channel(1, STREAM, 1), encoded(&wire::open_publish(1))] {
        let mut shared = Shared::connect(&broker, None).await;
        shared.open(1, 0).await;
        shared.write(&frame).await;
        let answer = wire::read_frame(&mut shared.recv).await;
        let is_violation =
            matches!(&answer, Frame::Error(error) if error.code == ErrorCode::ProtocolViolation);
        assert!(is_violation, "{answer:?}");
        assert_eq!(wire::try_read_frame(&mut shared.recv).await, None);
    }
}
