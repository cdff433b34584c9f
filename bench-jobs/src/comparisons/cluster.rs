//! What a shard in a cluster of three brokers is compared with. Pure.

use super::figure::Figure::{Bytes, P50};
use super::row::Row;
use super::sides::Sides::Runs;

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "cluster/batches",
        title: "3 brokers, direct, batch 64, 1 to 1, 1 KiB",
        commands: &[
            "case --target felix --payload 1024 --batch 64 --near-shard --cluster direct",
            "case --target felix --payload 1024 --batch 64 --near-shard",
            "case --target felix --payload 1024 --batch 64 --near-shard --cluster passed-on",
        ],
        lines: &[
            ("one broker", Runs(0, 1), Bytes, Some(0.95)),
            ("through another broker", Runs(0, 2), Bytes, None),
        ],
    },
    Row {
        name: "cluster/acked",
        title: "3 brokers, direct, batch 1, acked, 256 B, 1 to 1",
        commands: &[
            "case --target felix --payload 256 --acked --near-shard --cluster direct",
            "case --target felix --payload 256 --acked --near-shard",
            "case --target felix --payload 256 --acked --near-shard --cluster passed-on",
        ],
        lines: &[
            ("one broker", Runs(0, 1), P50, None),
            ("through another broker", Runs(0, 2), P50, None),
        ],
    },
];
