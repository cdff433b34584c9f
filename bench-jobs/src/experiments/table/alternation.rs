//! Runs the rounds of some comparisons, and writes their pairs and their lines.

use anyhow::{Context, ensure};
use felix_logging::{eprint, eprintln};
use rand::{SeedableRng, rngs::StdRng};
use serde_json::json;

use super::commands::{Compared, Group};
use super::describe_run;
use super::lines::{self, HEADING, Names, Runs};
use super::sides::Sides;
use super::ways::{self, Way};
use crate::experiments::cli::TableArgs;
use crate::experiments::judge::Pairs;
use crate::experiments::markdown;
use crate::experiments::rounds::{Round, Rounds};
use crate::results::comparison::ComparisonLine;
use crate::results::{self, Header, PAIR_KIND};

/// The table as it grows.
pub(super) struct Table<'a> {
    args: &'a TableArgs,
    header: Header,
    random: StdRng,
    text: String,
    lines: Vec<ComparisonLine>,
}

impl Compared {
    /// The ways of the other side, the best first; none unless it has several.
    fn ways(&self, rounds: &[Round]) -> Vec<Way> {
        if let Sides::Best {
            first_other, ways, ..
        } = self.sides
            && let Some(&(figure, _)) = self.figures.first()
        {
            ways::ranked(first_other, ways, figure, rounds)
        } else {
            Vec::new()
        }
    }
}

impl<'a> Table<'a> {
    pub(super) fn new(args: &'a TableArgs, seed: u64) -> Self {
        let heading = markdown::heading(&HEADING);
        Self {
            args,
            header: Header::new("comparison"),
            random: StdRng::seed_from_u64(seed),
            text: format!("{}\n\n{heading}", describe_run(args, seed)),
            lines: Vec::new(),
        }
    }

    /// Runs `all` rounds, and adds what is compared to the table.
    pub(super) async fn measure(&mut self, group: Group, all: usize) -> anyhow::Result<()> {
        let mut rounds = Rounds::of(group.contenders);
        let mut done = Vec::new();
        let compared = group.compared;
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
            let own = one.sides.indices()[0];
            let sides = ways.first().map_or(one.sides, |best| Sides::Runs {
                own,
                other: best.index,
            });
            let runs = Runs {
                pairs: self.keep_pairs(&one.names, sides, &done)?,
                ways: ways.iter().map(|way| (way.name.into(), way.median())).collect(),
            };
            // The comparison fails if any way has failed, because that way may have been the best.
            let all_ways = if let Sides::Best {
                first_other, ways, ..
            } = one.sides
            {
                first_other..first_other + ways.len()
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
    fn keep_pairs(&self, names: &Names, sides: Sides, rounds: &[Round]) -> anyhow::Result<Pairs> {
        let indices = sides.indices();
        let mut pairs = Pairs::default();
        for (round, number) in rounds.iter().zip(1..) {
            if indices.iter().any(|&index| round.objects[index].is_none()) {
                continue;
            }
            let (a, b) = sides.of(&round.objects)?;
            let line = json!({
                "schema": self.header.schema,
                "kind": PAIR_KIND,
                "session": self.header.session,
                "commit": self.header.tool.commit,
                "comparison": names.name,
                "against": names.against.id,
                "pair": number,
                "aFirst": round.positions[indices[0]] < round.positions[indices[1]],
                "a": a,
                "b": b,
            });
            results::append(&self.args.json, &line)?;
            pairs.0.push([a, b]);
        }
        Ok(pairs)
    }

    /// Adds a comparison's lines to the table and to the result file.
    fn note(&mut self, compared: &Compared, runs: Result<&Runs, &str>) -> anyhow::Result<()> {
        for &(figure, bound) in &compared.figures {
            let (line, cells) = lines::line(self.header.now(), &compared.names, figure, bound, runs);
            if let Some(why) = &line.failure {
                eprintln!("{}: {why}", line.name);
            }
            let row = markdown::row(&cells);
            print!("{row}");
            self.text += &row;
            results::append(&self.args.json, &line)?;
            self.lines.push(line);
        }
        let path = &self.args.output;
        std::fs::write(path, &self.text).with_context(|| format!("writing {}", path.display()))
    }

    /// Says how many bounds are met. Fails if a comparison was not measured, or with `--strict` if a bound is missed.
    pub(super) fn verdict(self) -> anyhow::Result<()> {
        let bounds = Vec::from_iter(self.lines.iter().filter_map(ComparisonLine::meets_bound));
        let all = bounds.len();
        let kept = bounds.iter().filter(|kept| **kept).count();
        println!(
            "{kept} of {all} bounds kept; table in {}",
            self.args.output.display()
        );
        let failed = self.lines.iter().filter(|line| line.failure.is_some());
        let mut failed = Vec::from_iter(failed.map(|line| line.name.as_str()));
        failed.dedup();
        ensure!(failed.is_empty(), "not measured: {}", failed.join(", "));
        ensure!(
            !self.args.strict || kept == all,
            "{} bounds are not kept",
            all - kept
        );
        Ok(())
    }
}
