//! How the two sides of a ratio follow from what the commands of a round printed. Pure.

use anyhow::Context;
use serde_json::{Value, json};

use super::figure::Figure;
use crate::experiments::judge;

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
        }
    }

    /// Both sides, as objects with their figures. Of several ways, the best must have been chosen before.
    pub(super) fn of(self, objects: &[Option<Value>]) -> anyhow::Result<(Value, Value)> {
        let run = |index: usize| objects[index].clone().context("a command has failed");
        let object = |value: f64| json!({Figure::Deviation.path(): value});
        Ok(match self {
            Self::Runs { own, other } => (run(own)?, run(other)?),
            Self::Best { .. } => anyhow::bail!("none of the ways could be measured"),
            Self::Spread(index) => {
                // Equal counts have no deviation, and a ratio needs a figure above 0.
                let deviation = run(index)?[Figure::Deviation.path()]
                    .as_f64()
                    .context("no deviation of workers")?;
                let mean = judge::figure(&run(index)?, "workerRecordsMean")?;
                (object(deviation.max(f64::MIN_POSITIVE)), object(mean))
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spread_of_workers_comes_from_one_run() {
        let round = [Some(
            json!({"workerRecordsDeviation": 5, "workerRecordsMean": 20}),
        )];
        let sides = <[Value; 2]>::from(Sides::Spread(0).of(&round).unwrap());
        assert_eq!(
            sides.map(|side| judge::figure(&side, Figure::Deviation.path()).unwrap()),
            [5.0, 20.0]
        );
    }
}
