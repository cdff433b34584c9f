//! Runs the rounds of some comparisons, and writes their pairs and their lines.

use anyhow::Context;
use felix_logging::{eprint, eprintln};
use serde_json::json;

use super::Table;
use super::figure::Figure;
use super::lines::{Names, Runs};
use super::sides::Sides;
use super::ways::{self, Way};
use crate::results::{self, PAIR_KIND};
use crate::rounds::{Contender, Round, Rounds};

/// Lines of the table that follow from the same commands of a round.
pub(super) struct Compared {
    pub(super) names: Names,
    pub(super) figures: Vec<(Figure, Option<f64>)>,
    pub(super) sides: Sides,
}

impl Compared {
    /// The ways of the other side, the best first; none unless it has several.
    fn ways(&self, rounds: &[Round]) -> Vec<Way> {
        if let (Sides::Best(first, names), Some(&(figure, _))) = (self.sides, self.figures.first()) {
            ways::ranked(first, names, figure, rounds)
        } else {
            Vec::new()
        }
    }
}

impl Table<'_> {
    /// Runs `all` rounds, and adds what is compared to the table.
    pub(super) async fn run_alternately(
        &mut self,
        contenders: Vec<Contender>,
        compared: Vec<Compared>,
        all: usize,
    ) -> anyhow::Result<()> {
        let (mut rounds, mut done) = (Rounds::of(contenders), Vec::new());
        let mut names: Vec<_> = compared.iter().map(|one| one.names.name.as_str()).collect();
        names.dedup();
        while done.len() < all && rounds.can_go_on() {
            eprint!("\r{}: {} of {all}  ", names.join(" "), done.len() + 1);
            done.push(rounds.run_one(&mut self.random).await);
            for one in &compared {
                rounds.retire(ways::far_behind(&one.ways(&done)));
            }
        }
        eprintln!();
        for one in &compared {
            let ways = one.ways(&done);
            let sides = ways.first().map_or(one.sides, |best| Sides::Runs(0, best.index));
            let mut runs = self.keep_pairs(&one.names, sides, &done)?;
            runs.ways = ways.iter().map(|way| (way.name.into(), way.median())).collect();
            // A way that has failed may have been the best.
            let all_ways = if let Sides::Best(first, names) = one.sides {
                first..first + names.len()
            } else {
                0..0
            };
            // The rounds end early when the first command fails.
            let failure = std::iter::once(0)
                .chain(sides.indices())
                .chain(all_ways)
                .find_map(|index| rounds.failure(index));
            self.note(one, failure.map_or(Ok(&runs), Err))?;
        }
        Ok(())
    }

    /// Takes both sides from each round in which their commands ran, and appends them to the result file.
    fn keep_pairs(&self, names: &Names, sides: Sides, rounds: &[Round]) -> anyhow::Result<Runs> {
        let (indices, mut runs) = (sides.indices(), Runs::default());
        let header = &self.lines.header;
        for (round, number) in rounds.iter().zip(1..) {
            if indices.iter().any(|&index| round.objects[index].is_none()) {
                continue;
            }
            let (a, b) = sides.of(&round.objects)?;
            let line = json!({
                "schema": header.schema,
                "kind": PAIR_KIND,
                "session": header.session,
                "commit": header.tool.commit,
                "comparison": names.name,
                "against": names.against.id,
                "pair": number,
                "aFirst": round.positions[indices[0]] < round.positions[indices[1]],
                "a": a,
                "b": b,
            });
            results::append(&self.args.json, &line)?;
            runs.add(a, b);
        }
        Ok(runs)
    }

    /// Adds a comparison's lines to the table and to the result file.
    fn note(&mut self, compared: &Compared, runs: Result<&Runs, &str>) -> anyhow::Result<()> {
        for &figure in &compared.figures {
            let line = self.lines.of(&compared.names, figure, runs);
            print!("{}", line.text);
            self.text.push_str(&line.text);
            results::append(&self.args.json, &line.result)?;
        }
        let path = &self.args.output;
        std::fs::write(path, &self.text).with_context(|| format!("writing {}", path.display()))
    }
}
