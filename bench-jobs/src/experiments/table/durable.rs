//! What durable streams are compared with, and the bound that each ratio must keep. Pure.

use super::against::Against;
use super::figure::Figure::{Acks, CaughtUp, Deliveries, Start};
use super::row::{Ratio, Row};
use super::sides::Sides::{Best, Runs};

pub(super) const ONE_RECORD: &str = "case --target felix --class durable --payload 256 --acked --near-shard";
pub(super) const MANY_PUBLISHERS: &str = "case --target felix --class durable --payload 256 --publishers 64";
pub(super) const BATCHES: &str = "case --target felix --class durable --payload 4096 --batch 64";

const SYNCING: Against = Against::named("jetstream", "JetStream that syncs too");

/// The ways to publish batches to a JetStream that syncs before each ack. It may also form larger batches than Felix.
pub(super) const WAYS_OF_BATCHES: &[&str] = &[
    "single messages",
    "fast ingest",
    "atomic batches of 64",
    "atomic batches of 1,000",
];

/// The same for 64 publishers.
pub(super) const WAYS_OF_PUBLISHERS: &[&str] = &["single messages", "joined into atomic batches"];

pub(super) const JETSTREAM_BATCHES: Against = SYNCING.differs(
    "An atomic batch is stored whole or not at all, at up to 1,000 messages. Felix promises that for its batch of 64, and syncs several together.",
);

pub(super) const JETSTREAM_PUBLISHERS: Against = SYNCING.differs(
    "The Felix client joins the records of its tasks by itself. With NATS the program has to join them, and the benchmark does that at no cost.",
);

pub(super) const JETSTREAM_STREAMS: Against = SYNCING.differs(
    "JetStream has a stream for each shard, and syncs the files of each. Felix syncs the writes of all shards in one journal.",
);

const JETSTREAM_TABLE: Against = Against::named("jetstream", "JetStream").differs(
    "JetStream removes a replaced message at once, and delivers one for each key. Felix also delivers those since its last snapshot.",
);

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "durable/64publishers",
        title: "64 publishers on one shard, each with one record of 256 B in flight",
        commands: &[MANY_PUBLISHERS, ONE_RECORD],
        lines: &[Ratio {
            against: Against::plain("one publisher"),
            sides: Runs { own: 0, other: 1 },
            figure: Deliveries,
            bound: Some(8.0),
        }],
    },
    Row {
        name: "durable/jetstream/acked",
        title: "one record of 256 B in flight, near_shard",
        commands: &[
            ONE_RECORD,
            "case --target jetstream --class durable --payload 256 --acked",
        ],
        lines: &[Ratio {
            against: SYNCING.differs("Both sync before each ack, and deliver to one subscriber."),
            sides: Runs { own: 0, other: 1 },
            figure: Acks,
            bound: Some(1.3),
        }],
    },
    Row {
        name: "durable/jetstream/64publishers",
        title: "64 publishers on one shard, each with one record of 256 B in flight",
        commands: &[
            MANY_PUBLISHERS,
            "case --target jetstream --class durable --payload 256 --publishers 64",
            // A case has at least two batches in flight, which is twice what Felix has here.
            "case --target jetstream --class durable --payload 256 --batch 64 --in-flight 32768 --ingest atomic",
        ],
        lines: &[Ratio {
            against: JETSTREAM_PUBLISHERS,
            sides: Best {
                own: 0,
                first_other: 1,
                ways: WAYS_OF_PUBLISHERS,
            },
            figure: Acks,
            bound: Some(3.0),
        }],
    },
    Row {
        name: "durable/jetstream/batches",
        title: "batches of 64 records of 4 KiB",
        commands: &[
            BATCHES,
            // In these two ways JetStream syncs each message by itself. With more in flight, its subscriber would give up on a slow disk.
            "case --target jetstream --class durable --payload 4096 --batch 64 --in-flight 2097152",
            "case --target jetstream --class durable --payload 4096 --batch 64 --in-flight 2097152 --ingest fast",
            "case --target jetstream --class durable --payload 4096 --batch 64 --ingest atomic",
            "case --target jetstream --class durable --payload 4096 --batch 1000 --ingest atomic",
        ],
        lines: &[Ratio {
            against: JETSTREAM_BATCHES,
            sides: Best {
                own: 0,
                first_other: 1,
                ways: WAYS_OF_BATCHES,
            },
            figure: Acks,
            bound: Some(3.0),
        }],
    },
    Row {
        name: "durable/jetstream/64shards",
        title: "64 shards, each with one record of 256 B in flight",
        commands: &[
            "durable acks --shards 64",
            "durable acks --shards 64 --target jetstream",
        ],
        lines: &[Ratio {
            against: JETSTREAM_STREAMS,
            sides: Runs { own: 0, other: 1 },
            figure: Acks,
            bound: None,
        }],
    },
    Row {
        name: "durable/jetstream/join",
        title: "a late joiner of a million keys of 100 B",
        commands: &[
            "durable join",
            "durable join --from jetstream-last",
            "durable join --from jetstream-all",
        ],
        lines: &[Ratio {
            against: JETSTREAM_TABLE,
            sides: Best {
                own: 0,
                first_other: 1,
                ways: &["the last message for each subject", "all messages"],
            },
            figure: CaughtUp,
            bound: Some(0.5),
        }],
    },
    Row {
        name: "durable/start",
        title: "start after kill -9 with 5 GiB, until the first ack",
        commands: &[
            "durable start --keep --log-mib 5120",
            "durable start --keep --log-mib 50",
        ],
        lines: &[Ratio {
            against: Against::named("50 MiB", "the same with 50 MiB"),
            sides: Runs { own: 0, other: 1 },
            figure: Start,
            bound: Some(1.5),
        }],
    },
];
