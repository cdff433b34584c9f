//! What durable streams are compared with, and the bound that each ratio must keep. Pure.

use super::against::Against;
use super::figure::Figure::{AckP50, AckP99, Acks, AddedTime, Bytes, CaughtUp, Deliveries, Start};
use super::fio;
use super::row::{Ratio, Row};
use super::sides::MEMORY;
use super::sides::Sides::{AddedToAck, Appending, Best, Lower, LowerRun, Probe, Runs};

pub(super) const ONE_RECORD: &str = "case --target felix --class durable --payload 256 --acked --near-shard";
pub(super) const MANY_PUBLISHERS: &str = "case --target felix --class durable --payload 256 --publishers 64";
pub(super) const BATCHES: &str = "case --target felix --class durable --payload 4096 --batch 64";

const SYNCING: Against = Against::named("jetstream", "JetStream that syncs too");
const MEMORY_STREAMS: Against = Against::named("memory", "memory streams");
const PROBE: Against = Against::named("probe", "bare writes and syncs");
const THE_LOWER: Against = Against::named("the lower of both", "the lower of memory streams and bare syncs");
const FIO: Against = Against::plain("fio");
const LOWER_WITH_FIO: Against = Against::named("the lower of both", "the lower of a memory stream and fio");
const FROM_CACHE: Against = Against::named(
    "ring, log in the page cache",
    "reading the ring; the log is in the page cache",
);
const FROM_DEVICE: Against = Against::named(
    "ring, log on the device",
    "reading the ring; the log is on the device",
);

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
    "JetStream has a stream for each shard, and syncs the files of each. Felix syncs small writes of all shards in one journal.",
);

const JETSTREAM_TABLE: Against = Against::named("jetstream", "JetStream").differs(
    "JetStream removes a replaced message at once, and delivers one for each key. Felix also delivers those since its last snapshot.",
);

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "durable/ack",
        title: "one record of 256 B in flight, no subscriber",
        commands: &[
            "durable acks",
            "durable acks --class memory",
            "limits --json --probe disk --write 256",
        ],
        lines: &[
            Ratio {
                against: MEMORY_STREAMS,
                sides: Runs {
                    own: 0,
                    other: MEMORY,
                },
                figure: AckP50,
                bound: None,
            },
            Ratio {
                against: Against::named("probe, for the time added to memory", "a bare write and sync"),
                sides: AddedToAck,
                figure: AddedTime,
                bound: None,
            },
        ],
    },
    Row {
        name: "durable/64shards",
        title: "64 shards, each with one record of 256 B in flight",
        commands: &[
            "durable acks --shards 64 --transport tcp --retention-mib 1",
            "durable acks --shards 64 --transport tcp --class memory",
            "limits --json --probe disk --write 16384",
        ],
        lines: &[
            Ratio {
                against: MEMORY_STREAMS,
                sides: Runs {
                    own: 0,
                    other: MEMORY,
                },
                figure: Acks,
                bound: Some(0.7),
            },
            Ratio {
                against: PROBE,
                sides: Probe(Acks, 64.0),
                figure: Acks,
                bound: None,
            },
            Ratio {
                against: THE_LOWER,
                sides: Lower(Acks, 64.0),
                figure: Acks,
                bound: None,
            },
        ],
    },
    Row {
        name: "durable/1000shards",
        title: "1,000 shards, each with one record of 256 B in flight",
        commands: &[
            "durable acks --shards 1000",
            "durable acks --shards 1000 --class memory",
            "limits --json --probe disk --write 256000",
        ],
        lines: &[
            Ratio {
                against: MEMORY_STREAMS,
                sides: Runs {
                    own: 0,
                    other: MEMORY,
                },
                figure: Acks,
                bound: None,
            },
            Ratio {
                against: PROBE,
                sides: Probe(Acks, 1000.0),
                figure: Acks,
                bound: None,
            },
            Ratio {
                against: THE_LOWER,
                sides: Lower(Acks, 1000.0),
                figure: Acks,
                bound: None,
            },
        ],
    },
    Row {
        name: "durable/batches",
        title: "batches of 64 records of 4 KiB",
        // The probe syncs as much at once as the publisher may leave unacknowledged.
        commands: &[
            BATCHES,
            "case --target felix --payload 4096 --batch 64",
            "limits --json --probe disk --write 8388608",
            "limits --json --probe disk-append --write 8388608",
        ],
        lines: &[
            Ratio {
                against: MEMORY_STREAMS,
                sides: Runs {
                    own: 0,
                    other: MEMORY,
                },
                figure: Bytes,
                bound: None,
            },
            Ratio {
                against: PROBE,
                sides: Probe(Bytes, 8_388_608.0),
                figure: Bytes,
                bound: None,
            },
            Ratio {
                against: THE_LOWER,
                sides: Lower(Bytes, 8_388_608.0),
                figure: Bytes,
                bound: None,
            },
            Ratio {
                against: Against::named("probe that appends", "bare appends and syncs"),
                sides: Appending,
                figure: Bytes,
                bound: None,
            },
        ],
    },
    Row {
        name: "durable/fio/batches",
        title: "batches of 64 records of 4 KiB, with retention at work",
        commands: &[
            "case --target felix --payload 4096 --batch 64 --transport tcp --class durable --retention-mib 512",
            "case --target felix --payload 4096 --batch 64 --transport tcp",
            fio::LARGE_COMMITS,
        ],
        lines: &[
            Ratio {
                against: MEMORY_STREAMS,
                sides: Runs {
                    own: 0,
                    other: MEMORY,
                },
                figure: Bytes,
                bound: None,
            },
            Ratio {
                against: FIO,
                sides: Probe(Bytes, 8_388_608.0),
                figure: Bytes,
                bound: None,
            },
            Ratio {
                against: LOWER_WITH_FIO,
                sides: Lower(Bytes, 8_388_608.0),
                figure: Bytes,
                bound: Some(0.95),
            },
        ],
    },
    Row {
        name: "durable/fio/read",
        title: "reading the log from the device, beside a publisher",
        commands: &[
            "durable read --transport tcp --from disk",
            "durable read --transport tcp --from ring",
            fio::READS,
        ],
        lines: &[
            Ratio {
                against: FIO,
                sides: Runs { own: 0, other: 2 },
                figure: Bytes,
                bound: None,
            },
            Ratio {
                against: Against::named("the lower of both", "the lower of reading the ring and fio"),
                sides: LowerRun(Bytes),
                figure: Bytes,
                bound: None,
            },
        ],
    },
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
        name: "durable/read",
        title: "reading the log beside a publisher",
        commands: &[
            "durable read --from cache",
            "durable read --from disk",
            "durable read --from ring",
        ],
        lines: &[
            Ratio {
                against: FROM_CACHE,
                sides: Runs { own: 0, other: 2 },
                figure: Bytes,
                bound: Some(0.8),
            },
            Ratio {
                against: FROM_CACHE,
                sides: Runs { own: 0, other: 2 },
                figure: AckP99,
                bound: Some(1.5),
            },
            Ratio {
                against: FROM_DEVICE,
                sides: Runs { own: 1, other: 2 },
                figure: Bytes,
                bound: Some(0.8),
            },
            Ratio {
                against: FROM_DEVICE,
                sides: Runs { own: 1, other: 2 },
                figure: AckP99,
                bound: Some(1.5),
            },
        ],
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
