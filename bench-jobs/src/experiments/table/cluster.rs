//! What shards in a cluster of three brokers are compared with. Pure.

use super::against::Against;
use super::figure::Figure::Bytes;
use super::row::{Ratio, Row};
use super::sides::Sides::Runs;

pub(super) const ROWS: &[Row] = &[
    Row {
        name: "cluster/sum",
        title: "batches of 64 records of 1 KiB, summed over three memory streams with a broker and a subscriber each",
        commands: &[
            "case --target felix --payload 1024 --batch 64 --copies 3 --cluster direct",
            "case --target felix --payload 1024 --batch 64 --copies 3",
        ],
        lines: &[Ratio {
            against: Against::named("one broker", "one broker with all three streams").differs(
                "The three brokers share this machine's processors, so they can gain only where one broker leaves some idle.",
            ),
            sides: Runs { own: 0, other: 1 },
            figure: Bytes,
            bound: None,
        }],
    },
];
