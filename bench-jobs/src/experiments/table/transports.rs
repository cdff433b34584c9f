//! QUIC over TCP against QUIC over UDP, and Felix against NATS, on a path that loses or delays IP packets.
//! These ratios have no bounds. Pure.

use super::against::Against;
use super::figure::Figure::{Bytes, P50, P99};
use super::row::{Ratio, Row};
use super::sides::Sides::Runs;

const UDP: Against = Against::named("udp", "Felix over UDP").differs(
    "Both use Cubic. One process forwards each IP packet between clients and broker, which also limits the throughput.",
);

const NATS: Against = super::against::NATS.differs(
    "QUIC and the kernel's TCP both use Cubic. Core NATS acknowledges nothing. One process forwards each IP packet.",
);

/// The same case over TCP and over UDP.
macro_rules! both {
    ($flags:literal) => {
        &[
            concat!("case --target felix --transport tcp ", $flags),
            concat!("case --target felix --transport udp ", $flags),
        ]
    };
}

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "transports/loss/throughput",
        title: "1 % of packets lost, batches of 64 records of 1 KiB",
        commands: both!("--packet-loss 1 --payload 1024 --batch 64"),
        lines: &[Ratio {
            against: UDP,
            sides: Runs { own: 0, other: 1 },
            figure: Bytes,
            bound: None,
        }],
    },
    Row {
        name: "transports/loss/nats/udp",
        title: "1 % of packets lost, batches of 64 records of 1 KiB",
        commands: &[
            "case --target felix --transport udp --packet-loss 1 --payload 1024 --batch 64",
            "case --target nats --packet-loss 1 --payload 1024 --batch 64",
        ],
        lines: &[Ratio {
            against: NATS,
            sides: Runs { own: 0, other: 1 },
            figure: Bytes,
            bound: None,
        }],
    },
    Row {
        name: "transports/loss/nats/auto",
        title: "1 % of packets lost, batches of 64 records of 1 KiB",
        commands: &[
            "case --target felix --transport auto --packet-loss 1 --payload 1024 --batch 64 --warmup 0.8",
            "case --target nats --packet-loss 1 --payload 1024 --batch 64",
        ],
        lines: &[Ratio {
            against: NATS,
            sides: Runs { own: 0, other: 1 },
            figure: Bytes,
            bound: None,
        }],
    },
    Row {
        name: "transports/loss/latency",
        title: "1 % of packets lost, one record of 256 B in flight",
        // At a fixed rate, the forwarder delays the generator on a small machine, and the run is invalid.
        commands: both!("--packet-loss 1 --acked --warmup 0.2"),
        lines: &[
            Ratio {
                against: UDP,
                sides: Runs { own: 0, other: 1 },
                figure: P50,
                bound: None,
            },
            Ratio {
                against: UDP,
                sides: Runs { own: 0, other: 1 },
                figure: P99,
                bound: None,
            },
        ],
    },
    Row {
        name: "transports/delay/throughput",
        title: "20 ms of delay in each direction, batches of 64 records of 1 KiB",
        // The windows need many round trips to grow.
        commands: both!("--packet-delay 20 --payload 1024 --batch 64 --warmup 3"),
        lines: &[Ratio {
            against: UDP,
            sides: Runs { own: 0, other: 1 },
            figure: Bytes,
            bound: None,
        }],
    },
    Row {
        name: "transports/delay/latency",
        title: "20 ms of delay in each direction, 500 records of 256 B a second",
        // Each record is a batch of its own, and only 64 batches may be in flight.
        commands: both!("--packet-delay 20 --rate 500 --warmup 1"),
        lines: &[Ratio {
            against: UDP,
            sides: Runs { own: 0, other: 1 },
            figure: P99,
            bound: None,
        }],
    },
];
