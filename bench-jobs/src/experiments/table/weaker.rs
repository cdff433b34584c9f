//! Felix against a NATS that promises less. Where Felix meets the bound with its stronger promise, it needs no mode with the weaker
//! one. Pure.
//!
//! The first command of each row measures Felix. The others measure NATS, and the fastest of them counts.

use super::against::Against;
use super::durable::{BATCHES, MANY_PUBLISHERS, ONE_RECORD};
use super::figure::Figure::{AckedBytes, Acks};
use super::quorum;
use super::row::{Ratio, Row};
use super::sides::Sides::Best;

/// The share of NATS's rate that Felix has to reach.
const BOUND: Option<f64> = Some(0.8);

const PERIODIC_SYNC: Against = Against::named("jetstream-periodic", "JetStream that syncs every two minutes").differs(
    "JetStream acknowledges before it syncs, so a power failure can lose acknowledged messages. With async writes, a crash of the server \
     can too. Felix syncs first.",
);

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "weaker/periodic/batches",
        title: "durable, batches of 64 records of 4 KiB",
        commands: &[
            BATCHES,
            "case --target jetstream --class durable --payload 4096 --batch 64 --sync periodic",
            "case --target jetstream --class durable --payload 4096 --batch 64 --sync periodic --ingest fast",
            "case --target jetstream --class durable --payload 4096 --batch 64 --sync async --ingest fast",
            "case --target jetstream --class durable --payload 4096 --batch 64 --sync periodic --ingest atomic",
        ],
        lines: &[Ratio {
            against: PERIODIC_SYNC,
            sides: Best {
                own: 0,
                first_other: 1,
                ways: &[
                    "single messages",
                    "fast ingest",
                    "fast ingest, async writes",
                    "atomic batches",
                ],
            },
            figure: Acks,
            bound: BOUND,
        }],
    },
    Row {
        name: "weaker/periodic/64publishers",
        title: "durable, 64 publishers, each with one record of 256 B in flight",
        commands: &[
            MANY_PUBLISHERS,
            "case --target jetstream --class durable --payload 256 --publishers 64 --sync periodic",
            "case --target jetstream --class durable --payload 256 --publishers 64 --sync async",
            "case --target jetstream --class durable --payload 256 --batch 64 --in-flight 32768 --sync async --ingest fast",
        ],
        lines: &[Ratio {
            against: PERIODIC_SYNC,
            sides: Best {
                own: 0,
                first_other: 1,
                ways: &[
                    "single messages",
                    "async writes",
                    "all publishers joined, fast ingest, async writes",
                ],
            },
            figure: Acks,
            bound: BOUND,
        }],
    },
    Row {
        name: "weaker/periodic/acked",
        title: "durable, one record of 256 B in flight, near_shard",
        commands: &[
            ONE_RECORD,
            "case --target jetstream --class durable --payload 256 --acked --sync periodic",
            "case --target jetstream --class durable --payload 256 --acked --sync async",
        ],
        lines: &[Ratio {
            against: PERIODIC_SYNC.differs("Felix waits for the disk here, and JetStream does not."),
            sides: Best {
                own: 0,
                first_other: 1,
                ways: &["single messages", "async writes"],
            },
            figure: Acks,
            bound: None,
        }],
    },
    Row {
        name: "weaker/periodic/replicas",
        title: "quorum, batches of 64 records of 4 KiB",
        commands: &[
            quorum::BATCHES,
            "durable acks --class quorum --target jetstream --payload 4096 --batch 64 --batches-in-flight 32 --sync periodic",
            "durable acks --class quorum --target jetstream --payload 4096 --batch 64 --batches-in-flight 32 --sync periodic --ingest fast",
            "durable acks --class quorum --target jetstream --payload 4096 --batch 64 --batches-in-flight 32 --sync periodic --ingest atomic",
        ],
        lines: &[Ratio {
            against: PERIODIC_SYNC,
            sides: Best {
                own: 0,
                first_other: 1,
                ways: &["single messages", "fast ingest", "atomic batches"],
            },
            figure: AckedBytes,
            bound: BOUND,
        }],
    },
];
