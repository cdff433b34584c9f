//! What quorum streams are compared with, and the bound that each ratio must keep. Pure.

use super::figure::Figure::{AckP50, AckP99, AckedBytes, Acks};
use super::row::Row;
use super::sides::Sides::Runs;

const BATCHES: &str = "quorum --target felix --payload 4096 --batch 64 --batches-in-flight 32";

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "quorum/sink/batches",
        title: "quorum, batch 64, 4 KiB",
        commands: &[
            BATCHES,
            "quorum --target sink --payload 4096 --batch 64 --batches-in-flight 32",
        ],
        lines: &[("sink", Runs(0, 1), AckedBytes, Some(0.85))],
    },
    Row {
        name: "quorum/sink/ack",
        title: "quorum, one record of 256 B in flight",
        commands: &["quorum --target felix", "quorum --target sink"],
        lines: &[
            ("sink", Runs(0, 1), AckP50, Some(1.4)),
            ("sink", Runs(0, 1), AckP99, None),
        ],
    },
    Row {
        name: "quorum/jetstream/batches",
        title: "quorum, batch 64, 4 KiB",
        commands: &[
            BATCHES,
            "quorum --target jetstream --payload 4096 --batch 64 --batches-in-flight 32",
        ],
        lines: &[("jetstream", Runs(0, 1), AckedBytes, Some(2.0))],
    },
    Row {
        name: "quorum/jetstream/64publishers",
        title: "quorum, 64 publishers of single records to 1 shard, 256 B",
        commands: &[
            "quorum --target felix --publishers 64",
            "quorum --target jetstream --publishers 64",
        ],
        lines: &[("jetstream", Runs(0, 1), Acks, Some(2.0))],
    },
];
