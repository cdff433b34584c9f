//! What quorum streams are compared with, and the bound that each ratio must keep. Pure.

use super::durable::{
    JETSTREAM_BATCHES, JETSTREAM_PUBLISHERS, JETSTREAM_STREAMS, WAYS_OF_BATCHES, WAYS_OF_PUBLISHERS,
};
use super::figure::Figure::{AckedBytes, Acks};
use super::row::{Ratio, Row};
use super::sides::Sides::{Best, Runs};

pub(super) const BATCHES: &str =
    "durable acks --class quorum --target felix --payload 4096 --batch 64 --batches-in-flight 32";

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "quorum/jetstream/batches",
        title: "batches of 64 records of 4 KiB",
        commands: &[
            BATCHES,
            "durable acks --class quorum --target jetstream --payload 4096 --batch 64 --batches-in-flight 32",
            "durable acks --class quorum --target jetstream --payload 4096 --batch 64 --batches-in-flight 32 --ingest fast",
            "durable acks --class quorum --target jetstream --payload 4096 --batch 64 --batches-in-flight 32 --ingest atomic",
            "durable acks --class quorum --target jetstream --payload 4096 --batch 1000 --batches-in-flight 2 --ingest atomic",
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
            "durable acks --class quorum --target felix --publishers 64",
            "durable acks --class quorum --target jetstream --publishers 64",
            "durable acks --class quorum --target jetstream --batch 64 --ingest atomic",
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
