//! What consumer groups, subscriptions by key and requests are compared with, and the bound that each ratio must keep. Pure.

use super::figure::Figure::{self, CostOfDelivered, CostOfPublished, Deliveries, Deviation, P50, Replies};
use super::row::Row;
use super::sides::Sides::{self, Runs, Spread};

const WORKERS: &[(&str, Sides, Figure, Option<f64>)] = &[
    ("jetstream", Runs(0, 1), Deliveries, Some(3.0)),
    (
        "the workers' mean count, for its standard deviation",
        Spread(0),
        Deviation,
        Some(0.1),
    ),
];

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "patterns/work/1",
        title: "1 worker, batch 64, 256 B",
        commands: &[
            "case --target felix --pattern work --batch 64",
            "case --target jetstream --pattern work --batch 64",
        ],
        lines: &[("jetstream", Runs(0, 1), Deliveries, Some(3.0))],
    },
    Row {
        name: "patterns/work/8",
        title: "8 workers, batch 64, 256 B",
        commands: &[
            "case --target felix --pattern work --batch 64 --fanout 8",
            "case --target jetstream --pattern work --batch 64 --fanout 8",
        ],
        lines: WORKERS,
    },
    Row {
        name: "patterns/work/32",
        title: "32 workers, batch 64, 256 B",
        commands: &[
            "case --target felix --pattern work --batch 64 --fanout 32",
            "case --target jetstream --pattern work --batch 64 --fanout 32",
        ],
        lines: WORKERS,
    },
    Row {
        name: "patterns/topics/idle",
        title: "10 subscribers of 10 topics beside 10,000 idle subscriptions, batch 64, 256 B",
        commands: &[
            "case --target felix --pattern topics --topics 10 --fanout 10 --batch 64 --broker-arg=--memory-budget=4GiB --idle 10000",
            "case --target felix --pattern topics --topics 10 --fanout 10 --batch 64 --broker-arg=--memory-budget=4GiB",
        ],
        lines: &[("no idle subscriptions", Runs(0, 1), CostOfDelivered, Some(1.1))],
    },
    Row {
        name: "patterns/topics/100",
        title: "100 subscribers of 100 topics, 5,000 records/s, 256 B",
        commands: &[
            "case --target felix --pattern topics --topics 100 --fanout 100 --rate 5000",
            "case --target felix --pattern topics --topics 1 --fanout 100 --rate 5000",
            "case --target nats --pattern topics --topics 100 --fanout 100 --rate 5000",
        ],
        lines: &[
            ("one topic", Runs(0, 1), CostOfPublished, Some(0.15)),
            ("nats", Runs(0, 2), CostOfPublished, None),
        ],
    },
    Row {
        name: "patterns/requests/1",
        title: "requests of 1 client, 64 B",
        commands: &[
            "case --target felix --pattern requests --payload 64 --near-shard",
            "case --target felix --acked --payload 64 --near-shard",
            "case --target nats --pattern requests --payload 64",
        ],
        lines: &[
            ("a plain delivery", Runs(0, 1), P50, Some(2.3)),
            ("nats", Runs(0, 2), P50, None),
        ],
    },
    Row {
        name: "patterns/requests/50",
        title: "requests of 50 clients, 64 B",
        commands: &[
            "case --target felix --pattern requests --payload 64 --publishers 50 --near-shard",
            "case --target nats --pattern requests --payload 64 --publishers 50",
        ],
        lines: &[("nats", Runs(0, 1), Replies, Some(1.0))],
    },
];
