//! Compares this build with another one, for those who change the data path.

use std::path::Path;

use anyhow::ensure;

use super::against::Against;
use super::cases::{Comparison, flag};
use super::figure::Figure;
use super::sides::Sides;
use super::{Compared, Names, Table, pairs_of};
use crate::plan::Target;
use crate::results::comparison::Section;
use crate::rounds::{self, Contender};

/// The most processor time for a delivered GB that a change may cost the broker and its clients, as a share of the baseline's.
const COST_BOUND: f64 = 1.03;

impl Table<'_> {
    /// Compares the broker with that of the build in `folder`, in one case. So it does with the relay, if that is among the
    /// comparisons.
    pub(super) async fn compare_with_baseline(
        &mut self,
        comparisons: &[Comparison],
        folder: &Path,
    ) -> anyhow::Result<()> {
        let other = folder.join("felix-bench");
        ensure!(
            other.is_file(),
            "--baseline {}: name a folder with felix-bench and felix-broker",
            folder.display()
        );
        let other = other.display().to_string();
        let of_relay = comparisons.iter().find(|one| one.against == Target::Relay);
        for (target, comparison, against) in [
            (Target::Felix, comparisons.first(), "felix of the baseline"),
            (Target::Relay, of_relay, "relay of the baseline"),
        ] {
            let Some(comparison) = comparison else { continue };
            let contenders = [&self.program, &other].map(|program| Contender {
                command: self.command(program, comparison, target),
                read: rounds::last_object,
            });
            let compared = Compared {
                names: Names {
                    name: comparison.name_against(&format!("baseline-{}", flag(target))),
                    section: Section::Baseline,
                    against: Against::plain(against),
                    ..comparison.names()
                },
                figures: comparison
                    .figures
                    .iter()
                    .map(|&(figure, _)| (figure, Some(1.0)))
                    .chain((target == Target::Felix).then_some((Figure::Cost, Some(COST_BOUND))))
                    .collect(),
                sides: Sides::Runs(0, 1),
            };
            self.run_alternately(contenders.into(), vec![compared], pairs_of(self.args))
                .await?;
        }
        Ok(())
    }
}
