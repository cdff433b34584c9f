//! How the two sides of a ratio follow from what the commands of a round printed. Pure.

use anyhow::Context;
use serde_json::{Value, json};

use super::figure::Figure;
use crate::results::printed;

/// Index of the memory stream in a round with the disk probe. The command under test always has index 0.
pub(super) const MEMORY: usize = 1;

/// Index of the disk probe.
const PROBE: usize = 2;

/// Index of the probe that appends.
const APPENDING: usize = 3;

/// What is divided by what.
#[derive(Clone, Copy)]
pub(super) enum Sides {
    /// The command at the index `own` divided by the one at `other`.
    Runs { own: usize, other: usize },
    /// The command at the index `own` divided by the best of several ways to use the other system. The figure must be a rate.
    Best {
        own: usize,
        /// The index of the first way's command. Those of the other ways follow it.
        first_other: usize,
        /// The names of the ways, in the order of their commands.
        ways: &'static [&'static str],
    },
    /// Felix divided by the probe's syncs per second, each multiplied by this amount of the figure.
    Probe(Figure, f64),
    /// Felix divided by the lower of that and the memory stream.
    Lower(Figure, f64),
    /// Felix divided by the lower of the next two commands, which both print this figure.
    LowerRun(Figure),
    /// Felix divided by the probe that appends, in bytes a second.
    Appending,
    /// The time that the log adds to the median ack of a memory stream, divided by the probe's median.
    AddedToAck,
    /// The standard deviation of the workers' counts divided by their mean, in the command at this index.
    Spread(usize),
}

impl Sides {
    /// The indices of the commands that it needs.
    pub(super) fn indices(self) -> Vec<usize> {
        match self {
            Self::Runs { own, other } => vec![own, other],
            Self::Best {
                own,
                first_other,
                ways,
            } => std::iter::once(own)
                .chain(first_other..first_other + ways.len())
                .collect(),
            Self::Spread(index) => vec![index, index],
            Self::Probe(..) => vec![0, PROBE],
            Self::Appending => vec![0, APPENDING],
            Self::Lower(..) | Self::LowerRun(_) | Self::AddedToAck => vec![0, MEMORY, PROBE],
        }
    }

    /// Both sides, as objects with their figures. Of several ways, the best must have been chosen before.
    pub(super) fn of(self, objects: &[Option<Value>]) -> anyhow::Result<(Value, Value)> {
        let run = |index: usize| objects[index].clone().context("a command has failed");
        let number = |index, path| printed::figure(&run(index)?, path);
        let object = |figure: Figure, value: f64| json!({figure.path(): value});
        let syncs = || number(PROBE, "syncsPerSecond");
        Ok(match self {
            Self::Runs { own, other } => (run(own)?, run(other)?),
            Self::Best { .. } => anyhow::bail!("none of the ways could be measured"),
            Self::Probe(figure, each) => (run(0)?, object(figure, syncs()? * each)),
            Self::Lower(figure, each) => {
                let lower = number(MEMORY, figure.path())?.min(syncs()? * each);
                (run(0)?, object(figure, lower))
            }
            Self::LowerRun(figure) => {
                let lower = number(MEMORY, figure.path())?.min(number(PROBE, figure.path())?);
                (run(0)?, object(figure, lower))
            }
            Self::Appending => (
                run(0)?,
                object(Figure::Bytes, number(APPENDING, "syncedBytesPerSecond")?),
            ),
            Self::Spread(index) => {
                // Equal counts have no deviation, and a ratio needs a figure above 0.
                let deviation = run(index)?[Figure::Deviation.path()]
                    .as_f64()
                    .context("no deviation of workers")?;
                let mean = number(index, "workerRecordsMean")?;
                (
                    object(Figure::Deviation, deviation.max(f64::MIN_POSITIVE)),
                    object(Figure::Deviation, mean),
                )
            }
            Self::AddedToAck => {
                let added = number(0, Figure::AckP50.path())? - number(MEMORY, Figure::AckP50.path())?;
                // Noise can make it negative, and a ratio needs a figure above 0.
                (object(Figure::P50, added.max(1.0)), run(PROBE)?)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_probe_and_the_memory_stream_are_combined_within_a_round() {
        let round = [
            json!({"acksPerSecond": 600, "ackP50Nanoseconds": 350, "workerRecordsDeviation": 5, "workerRecordsMean": 20}),
            json!({"acksPerSecond": 1000, "ackP50Nanoseconds": 50}),
            json!({"syncsPerSecond": 100, "p50Nanoseconds": 200}),
        ]
        .map(Some);
        let ratio = |sides: Sides, figure: Figure| {
            let (a, b) = sides.of(&round).unwrap();
            printed::figure(&a, figure.path()).unwrap() / printed::figure(&b, figure.path()).unwrap()
        };
        assert_eq!(ratio(Sides::Lower(Figure::Acks, 8.0), Figure::Acks), 0.75);
        assert_eq!(ratio(Sides::Lower(Figure::Acks, 12.0), Figure::Acks), 0.6);
        assert_eq!(ratio(Sides::Probe(Figure::Acks, 12.0), Figure::Acks), 0.5);
        assert_eq!(ratio(Sides::Spread(0), Figure::Deviation), 0.25);
        assert_eq!(ratio(Sides::AddedToAck, Figure::P50), 1.5);
    }
}
