//! What consumer groups, subscriptions by key, requests and crowds of clients are compared with, and the bound that each ratio must keep. Pure.

use super::against::{Against, JETSTREAM, NATS};
use super::figure::Figure::{
    Bytes, CostOfDelivered, CostOfPublished, Deliveries, Deviation, P50, P99, Replies,
};
use super::row::{Ratio, Row};
use super::sides::Sides::{Best, Runs, Spread};

const WORK: Ratio = Ratio {
    against: JETSTREAM.differs(
        "Both are in memory, and workers acknowledge each record. The Felix client joins these acks, and JetStream gets a message for each.",
    ),
    sides: Best {
        own: 0,
        first_other: 1,
        ways: &[
            "work queue",
            "work queue, fast ingest",
            "work queue, fast ingest, 1 MiB in flight",
            "pull consumer, fast ingest",
        ],
    },
    figure: Deliveries,
    bound: Some(3.0),
};

const WORKERS: &[Ratio] = &[
    WORK,
    Ratio {
        against: Against::named(
            "the workers' mean count, for its standard deviation",
            "the workers' mean count",
        ),
        sides: Spread(0),
        figure: Deviation,
        bound: Some(0.1),
    },
];

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "patterns/work/1",
        title: "1 worker, batches of 64 records of 256 B",
        commands: &[
            "case --target felix --pattern work --batch 64",
            "case --target jetstream --pattern work --batch 64",
            "case --target jetstream --pattern work --batch 64 --ingest fast",
            "case --target jetstream --pattern work --batch 64 --ingest fast --in-flight 1048576",
            "case --target jetstream --pattern work --batch 64 --ingest fast --keep-acked",
        ],
        lines: &[WORK],
    },
    Row {
        name: "patterns/work/8",
        title: "8 workers, batches of 64 records of 256 B",
        commands: &[
            "case --target felix --pattern work --batch 64 --fanout 8",
            "case --target jetstream --pattern work --batch 64 --fanout 8",
            "case --target jetstream --pattern work --batch 64 --fanout 8 --ingest fast",
            "case --target jetstream --pattern work --batch 64 --fanout 8 --ingest fast --in-flight 1048576",
            "case --target jetstream --pattern work --batch 64 --fanout 8 --ingest fast --keep-acked",
        ],
        lines: WORKERS,
    },
    Row {
        name: "patterns/work/32",
        title: "32 workers, batches of 64 records of 256 B",
        commands: &[
            "case --target felix --pattern work --batch 64 --fanout 32",
            "case --target jetstream --pattern work --batch 64 --fanout 32",
            "case --target jetstream --pattern work --batch 64 --fanout 32 --ingest fast",
            "case --target jetstream --pattern work --batch 64 --fanout 32 --ingest fast --in-flight 1048576",
            "case --target jetstream --pattern work --batch 64 --fanout 32 --ingest fast --keep-acked",
        ],
        lines: WORKERS,
    },
    Row {
        name: "patterns/topics/idle",
        title: "10 subscribers of 10 keys beside 10,000 idle subscriptions, batches of 64 records of 256 B",
        commands: &[
            "case --target felix --pattern topics --topics 10 --fanout 10 --batch 64 --broker-arg=--memory-budget=4GiB --idle 10000",
            "case --target felix --pattern topics --topics 10 --fanout 10 --batch 64 --broker-arg=--memory-budget=4GiB",
        ],
        lines: &[Ratio {
            against: Against::named("no idle subscriptions", "the same without idle subscriptions"),
            sides: Runs { own: 0, other: 1 },
            figure: CostOfDelivered,
            bound: Some(1.1),
        }],
    },
    Row {
        name: "patterns/topics/100",
        title: "100 subscribers of 100 keys, 5,000 records/s, 256 B",
        commands: &[
            "case --target felix --pattern topics --topics 100 --fanout 100 --rate 5000",
            "case --target felix --pattern topics --topics 1 --fanout 100 --rate 5000",
            "case --target nats --pattern topics --topics 100 --fanout 100 --rate 5000",
        ],
        lines: &[
            Ratio {
                against: Against::named("one topic", "the same with one key"),
                sides: Runs { own: 0, other: 1 },
                figure: CostOfPublished,
                bound: Some(0.15),
            },
            Ratio {
                against: NATS,
                sides: Runs { own: 0, other: 2 },
                figure: CostOfPublished,
                bound: None,
            },
        ],
    },
    Row {
        name: "patterns/requests/1",
        title: "requests of 64 B from one client",
        commands: &[
            "case --target felix --pattern requests --payload 64 --near-shard",
            "case --target felix --acked --payload 64 --near-shard",
            "case --target nats --pattern requests --payload 64",
        ],
        lines: &[
            Ratio {
                against: Against::plain("a plain delivery"),
                sides: Runs { own: 0, other: 1 },
                figure: P50,
                bound: Some(2.3),
            },
            Ratio {
                against: NATS,
                sides: Runs { own: 0, other: 2 },
                figure: P50,
                bound: None,
            },
            Ratio {
                against: NATS,
                sides: Runs { own: 0, other: 2 },
                figure: Replies,
                bound: None,
            },
        ],
    },
    Row {
        name: "patterns/requests/50",
        title: "requests of 64 B from 50 clients on one connection",
        commands: &[
            "case --target felix --pattern requests --payload 64 --publishers 50 --near-shard",
            "case --target nats --pattern requests --payload 64 --publishers 50",
        ],
        lines: &[Ratio {
            against: NATS,
            sides: Runs { own: 0, other: 1 },
            figure: Replies,
            bound: Some(1.0),
        }],
    },
    Row {
        name: "patterns/requests/own-connections",
        title: "requests of 64 B from 20 clients with a connection each",
        commands: &[
            "case --target felix --pattern requests --payload 64 --publishers 20 --own-connections",
            "case --target nats --pattern requests --payload 64 --publishers 20 --own-connections",
        ],
        lines: &[Ratio {
            against: NATS,
            sides: Runs { own: 0, other: 1 },
            figure: Replies,
            bound: Some(1.0),
        }],
    },
    Row {
        name: "patterns/crowd/requests",
        title: "requests of 64 B from 400 clients with a connection each",
        commands: &[
            "case --target felix --pattern requests --payload 64 --publishers 400 --own-connections",
            "case --target nats --pattern requests --payload 64 --publishers 400 --own-connections",
        ],
        lines: &[Ratio {
            against: NATS,
            sides: Runs { own: 0, other: 1 },
            figure: Replies,
            bound: Some(1.0),
        }],
    },
    Row {
        name: "patterns/crowd/fanout",
        title: "one record of 256 B in flight, 10 subscribers",
        commands: &[
            "case --target felix --payload 256 --acked --fanout 10",
            "case --target felix --payload 256 --acked",
        ],
        lines: &[Ratio {
            against: Against::named("one subscriber", "the same with one subscriber"),
            sides: Runs { own: 0, other: 1 },
            figure: P99,
            bound: Some(2.0),
        }],
    },
    Row {
        name: "patterns/crowd/idle",
        title: "batches of 64 records of 1 KiB, 1 subscriber, beside 2,000 idle connections",
        commands: &[
            "case --target felix --payload 1024 --batch 64 --idle-connections 2000",
            "case --target felix --payload 1024 --batch 64",
        ],
        lines: &[Ratio {
            against: Against::named("no idle connections", "the same without idle connections"),
            sides: Runs { own: 0, other: 1 },
            figure: Bytes,
            bound: Some(0.95),
        }],
    },
];
