//! What durable streams are compared with, and the bound that each ratio must keep. Pure.

use super::figure::Figure::{AckP50, AckP99, Acks, Bytes, Deliveries, P50, Start};
use super::row::Row;
use super::sides::MEMORY;
use super::sides::Sides::{AddedToAck, Appending, Lower, Probe, Runs};

const ONE_RECORD: &str = "case --target felix --class durable --payload 256 --acked --near-shard";
const MANY_PUBLISHERS: &str = "case --target felix --class durable --payload 256 --publishers 64";

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "durable/ack",
        title: "durable, one record of 256 B in flight",
        commands: &[
            "durable acks",
            "durable acks --class memory",
            "limits --json --probe disk --write 256",
        ],
        lines: &[
            ("memory", Runs(0, MEMORY), AckP50, None),
            ("probe, for the time added to memory", AddedToAck, P50, Some(1.5)),
        ],
    },
    Row {
        name: "durable/64shards",
        title: "durable, 64 shards, each with one record of 256 B in flight",
        commands: &[
            "durable acks --shards 64",
            "durable acks --shards 64 --class memory",
            "limits --json --probe disk --write 16384",
        ],
        lines: &[
            ("memory", Runs(0, MEMORY), Acks, None),
            ("probe", Probe(Acks, 64.0), Acks, None),
            ("the lower of both", Lower(Acks, 64.0), Acks, Some(0.7)),
        ],
    },
    Row {
        name: "durable/1000shards",
        title: "durable, 1,000 shards, each with one record of 256 B in flight",
        commands: &[
            "durable acks --shards 1000",
            "durable acks --shards 1000 --class memory",
            "limits --json --probe disk --write 256000",
        ],
        lines: &[
            ("memory", Runs(0, MEMORY), Acks, None),
            ("probe", Probe(Acks, 1000.0), Acks, None),
            ("the lower of both", Lower(Acks, 1000.0), Acks, None),
        ],
    },
    Row {
        name: "durable/batches",
        title: "durable, batch 64, 1 to 1, 4 KiB",
        // The probe syncs as much at once as the publisher may leave unacknowledged.
        commands: &[
            "case --target felix --class durable --payload 4096 --batch 64",
            "case --target felix --payload 4096 --batch 64",
            "limits --json --probe disk --write 8388608",
            "limits --json --probe disk-append --write 8388608",
        ],
        lines: &[
            ("memory", Runs(0, MEMORY), Bytes, None),
            ("probe", Probe(Bytes, 8_388_608.0), Bytes, None),
            ("the lower of both", Lower(Bytes, 8_388_608.0), Bytes, Some(0.9)),
            ("probe that appends", Appending, Bytes, None),
        ],
    },
    Row {
        name: "durable/64publishers",
        title: "durable, 64 publishers of single records to 1 shard, 256 B",
        commands: &[MANY_PUBLISHERS, ONE_RECORD],
        lines: &[("one publisher", Runs(0, 1), Deliveries, Some(8.0))],
    },
    Row {
        name: "durable/jetstream/acked",
        title: "durable, batch 1, acked, 256 B, 1 to 1",
        commands: &[
            ONE_RECORD,
            "case --target jetstream --class durable --payload 256 --acked",
        ],
        lines: &[("jetstream", Runs(0, 1), Acks, Some(1.3))],
    },
    Row {
        name: "durable/jetstream/64publishers",
        title: "durable, 64 publishers of single records to 1 shard, 256 B",
        commands: &[
            MANY_PUBLISHERS,
            "case --target jetstream --class durable --payload 256 --publishers 64",
        ],
        lines: &[("jetstream", Runs(0, 1), Acks, Some(3.0))],
    },
    Row {
        name: "durable/jetstream/batches",
        title: "durable, batch 64, 1 to 1, 4 KiB",
        commands: &[
            // JetStream syncs each message by itself. With more in flight, its subscriber would give up on a slow disk.
            "case --target felix --class durable --payload 4096 --batch 64 --in-flight 2097152",
            "case --target jetstream --class durable --payload 4096 --batch 64 --in-flight 2097152",
        ],
        lines: &[("jetstream", Runs(0, 1), Acks, Some(3.0))],
    },
    Row {
        name: "durable/read",
        title: "durable, reading the log beside a publisher",
        commands: &[
            "durable read --from cache",
            "durable read --from disk",
            "durable read --from ring",
        ],
        lines: &[
            ("ring, log in the page cache", Runs(0, 2), Bytes, Some(0.8)),
            ("ring, log in the page cache", Runs(0, 2), AckP99, Some(1.5)),
            ("ring, log on the device", Runs(1, 2), Bytes, Some(0.8)),
            ("ring, log on the device", Runs(1, 2), AckP99, Some(1.5)),
        ],
    },
    Row {
        name: "durable/start",
        title: "durable, start after kill -9 with 5 GiB, until the first ack",
        commands: &[
            "durable start --keep --log-mib 5120",
            "durable start --keep --log-mib 50",
        ],
        lines: &[("50 MiB", Runs(0, 1), Start, Some(1.5))],
    },
];
