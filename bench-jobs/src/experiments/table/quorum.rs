//! What quorum streams are compared with, and the bound that each ratio must keep. Pure.

use super::against::Against;
use super::durable::{
    JETSTREAM_BATCHES, JETSTREAM_PUBLISHERS, JETSTREAM_STREAMS, WAYS_OF_BATCHES, WAYS_OF_PUBLISHERS,
};
use super::figure::Figure::{AckP50, AckP99, AckedBytes, Acks};
use super::row::{Ratio, Row};
use super::sides::Sides::{Best, Runs};

pub(super) const BATCHES: &str = "quorum --target felix --payload 4096 --batch 64 --batches-in-flight 32";

const SINK: Against = Against::named("sink", "three processes that only write and sync");

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "quorum/sink/batches",
        title: "batches of 64 records of 4 KiB, with retention at work",
        commands: &[
            "quorum --target felix --payload 4096 --batch 64 --batches-in-flight 32 --transport tcp --retention-mib 256",
            "quorum --target sink --payload 4096 --batch 64 --batches-in-flight 32 --transport tcp --retention-mib 256",
        ],
        lines: &[Ratio {
            against: SINK,
            sides: Runs { own: 0, other: 1 },
            figure: AckedBytes,
            bound: Some(0.9),
        }],
    },
    Row {
        name: "quorum/sink/ack",
        title: "one record of 256 B in flight",
        commands: &["quorum --target felix", "quorum --target sink"],
        lines: &[
            Ratio {
                against: SINK,
                sides: Runs { own: 0, other: 1 },
                figure: AckP50,
                bound: Some(1.4),
            },
            Ratio {
                against: SINK,
                sides: Runs { own: 0, other: 1 },
                figure: AckP99,
                bound: None,
            },
        ],
    },
    Row {
        name: "quorum/jetstream/batches",
        title: "batches of 64 records of 4 KiB",
        commands: &[
            BATCHES,
            "quorum --target jetstream --payload 4096 --batch 64 --batches-in-flight 32",
            "quorum --target jetstream --payload 4096 --batch 64 --batches-in-flight 32 --ingest fast",
            "quorum --target jetstream --payload 4096 --batch 64 --batches-in-flight 32 --ingest atomic",
            "quorum --target jetstream --payload 4096 --batch 1000 --batches-in-flight 2 --ingest atomic",
        ],
        lines: &[Ratio {
            against: JETSTREAM_BATCHES,
            sides: Best {
                own: 0,
                first_other: 1,
                ways: WAYS_OF_BATCHES,
            },
            figure: AckedBytes,
            bound: Some(2.0),
        }],
    },
    Row {
        name: "quorum/jetstream/64publishers",
        title: "64 publishers on one shard, each with one record of 256 B in flight",
        commands: &[
            "quorum --target felix --publishers 64",
            "quorum --target jetstream --publishers 64",
            "quorum --target jetstream --batch 64 --ingest atomic",
        ],
        lines: &[Ratio {
            against: JETSTREAM_PUBLISHERS,
            sides: Best {
                own: 0,
                first_other: 1,
                ways: WAYS_OF_PUBLISHERS,
            },
            figure: Acks,
            bound: Some(2.0),
        }],
    },
    Row {
        name: "quorum/jetstream/64shards",
        title: "64 shards, each with one record of 256 B in flight",
        commands: &[
            "durable acks --class quorum --shards 64",
            "durable acks --class quorum --shards 64 --target jetstream",
        ],
        lines: &[Ratio {
            against: JETSTREAM_STREAMS,
            sides: Runs { own: 0, other: 1 },
            figure: Acks,
            bound: None,
        }],
    },
];
