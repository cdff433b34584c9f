//! The top of a report: one sentence that says how fast Felix is, and its figures with their conditions. Pure.

use felix_latency::Class;
use felix_latency::outcome::ResultLine;
use felix_latency::units::count;

use super::matrix::{self, Matrix};
use super::sweeps::{self, SweepRun};
use super::trials::{capitalized, setup, setup_of_sweep};
use crate::report::figure::{Figure, Unit};
use crate::report::model::{Block, Headline};
use crate::report::runs::Run;
use crate::results::comparison::{ComparisonLine, Section};
use crate::results::sweep::{self, Sweep, System};

/// A figure and the conditions under which it was measured.
type Candidate = (Figure, String);

/// The best figures of one class of stream.
struct Best {
    /// For example `a memory stream with one broker`.
    setup: String,
    latency: Option<Candidate>,
    records: Option<Candidate>,
    bytes: Option<Candidate>,
}

/// The answer comes from the first matrix that has figures, else from the sweeps, else from the first comparison.
pub(super) fn blocks(
    matrices: &[Matrix<'_>],
    sweeps: &[SweepRun<'_>],
    comparisons: &[Run<'_, ComparisonLine>],
) -> Vec<Block> {
    let mut candidates = matrices
        .iter()
        .map(Best::of_matrix)
        .chain(Best::of_sweeps(sweeps));
    if let Some((sentence, best)) = candidates.find_map(|best| Some((best.sentence()?, best))) {
        let headlines = best.headlines();
        let spread = if headlines.iter().any(|one| one.figure.spread.is_some()) {
            "Each figure is the median of its trials, and comes with their range."
        } else {
            "Each of these figures comes from one trial, so its spread is unknown."
        };
        return vec![
            Block::Answer(sentence),
            Block::Headlines(headlines),
            Block::Text(spread.into()),
        ];
    }
    let compared = comparisons
        .iter()
        .flat_map(|run| &run.lines)
        .filter(|line| line.measured.is_some());
    let sentence = compared
        .min_by_key(|line| line.section)
        .and_then(|line| of_comparison(line));
    let has_trials = !(matrices.is_empty() && sweeps.is_empty() && comparisons.is_empty());
    let sentence =
        sentence.or_else(|| has_trials.then(|| "No trial of Felix has a figure that can be used.".into()));
    Vec::from_iter(sentence.map(Block::Answer))
}

fn of_comparison(line: &ComparisonLine) -> Option<String> {
    let measured = line.measured.as_ref()?;
    let known = [
        (Section::Memory, Class::Memory, 1),
        (Section::Durable, Class::Durable, 1),
        (Section::Quorum, Class::Quorum, 3),
    ];
    let known = known.iter().find(|(section, ..)| *section == line.section);
    let place = known.map_or_else(String::new, |(_, class, brokers)| {
        format!("on {}, ", setup(*class, Some(*brokers), &line.header.environment))
    });
    Some(capitalized(&format!(
        "{place}the {} of Felix is {} that of {} ({}).",
        line.figure,
        Unit::Ratio.text(measured.ratio),
        line.against_at_its_best(),
        line.workload
    )))
}

impl Best {
    fn of_matrix(matrix: &Matrix<'_>) -> Self {
        let all = |of_latency: bool, unit, figure: fn(&ResultLine) -> u64| {
            let rows = matrix
                .rows
                .iter()
                .filter(move |row| row.first().is_latency() == of_latency);
            rows.filter_map(move |row| Some((row.figure(unit, figure)?, matrix::conditions(row.first()))))
        };
        Self {
            setup: matrix.setup.clone(),
            latency: all(true, Unit::Nanoseconds, |line| line.result.p50_nanoseconds).min_by(by_value),
            records: all(false, Unit::PerSecond, |line| line.result.delivered_per_second).max_by(by_value),
            bytes: all(false, Unit::BytesPerSecond, |line| {
                line.result.delivered_bytes_per_second
            })
            .max_by(by_value),
        }
    }

    /// Only points with the setup of Felix's first usable one count, so that the sentence holds for all its figures.
    fn of_sweeps(sweeps: &[SweepRun<'_>]) -> Option<Self> {
        let points = || {
            sweeps
                .iter()
                .flat_map(|sweep_run| &sweep_run.points)
                .filter(|point| point.system == System::Felix)
        };
        let first = points()
            .flat_map(|point| &point.trials)
            .find(|trial| trial.is_usable())?;
        let all = |figure| -> Vec<Candidate> {
            let alike = points().filter(|point| setup_of_sweep(point.trials[0]) == setup_of_sweep(first));
            // At full speed a latency is the time in buffers, and that of a request is a round trip.
            let counts = |sweep| figure != sweep::Figure::P50 || matches!(sweep, Sweep::Rate | Sweep::Topics);
            let candidates = alike.filter(|point| counts(point.sweep));
            candidates
                .filter_map(|point| Some((sweeps::figure(point, figure)?, sweeps::conditions(point))))
                .collect()
        };
        Some(Self {
            setup: setup_of_sweep(first),
            latency: all(sweep::Figure::P50).into_iter().min_by(by_value),
            records: all(sweep::Figure::Rate).into_iter().max_by(by_value),
            bytes: all(sweep::Figure::Bytes).into_iter().max_by(by_value),
        })
    }

    /// `None` without any figure.
    fn sentence(&self) -> Option<String> {
        let latency = self
            .latency
            .as_ref()
            .map(|(figure, _)| format!("has a median latency as low as {}", figure.text()));
        let records = self
            .records
            .iter()
            .map(|(figure, _)| format!("{} records/s", count(figure.value.round() as u64)));
        let rates: Vec<String> = records
            .chain(self.bytes.iter().map(|(figure, _)| figure.text()))
            .collect();
        let rates = (!rates.is_empty()).then(|| format!("delivers up to {}", rates.join(" or ")));
        let claims: Vec<String> = latency.into_iter().chain(rates).collect();
        (!claims.is_empty()).then(|| format!("On {}, Felix {}.", self.setup, claims.join(" and ")))
    }

    fn headlines(self) -> Vec<Headline> {
        let all = [
            ("Lowest median latency", self.latency),
            ("Most records per second", self.records),
            ("Most data per second", self.bytes),
        ];
        let headline = |(name, best): (&str, Option<Candidate>)| {
            best.map(|(figure, conditions)| Headline {
                name: name.into(),
                figure,
                conditions,
            })
        };
        all.into_iter().filter_map(headline).collect()
    }
}

fn by_value(one: &Candidate, other: &Candidate) -> std::cmp::Ordering {
    one.0.value.total_cmp(&other.0.value)
}
