//! Where NATS has several ways to keep a promise, each is measured and Felix is divided by the best. This file decides which that is.
//! Pure.

use super::figure::Figure;
use crate::experiments::judge;
use crate::experiments::rounds::Round;
use crate::results::statistics;

/// The rounds in which every way runs, so that one disturbed run cannot rule out the best.
const ROUNDS_FOR_ALL: usize = 2;

/// After those, a way stops if none of its runs has reached this share of the best way's median.
const SHARE_TO_GO_ON: f64 = 0.75;

/// One way, with the rates of its runs so far.
pub(super) struct Way {
    /// The index of its command.
    pub(super) index: usize,
    pub(super) name: &'static str,
    rates: Vec<f64>,
}

impl Way {
    pub(super) fn median(&self) -> f64 {
        statistics::median(self.rates.clone())
    }
}

/// The ways whose commands begin at index `first`, without those that have no rate. The best comes first: it is the fastest of those that
/// took part in the last round.
pub(super) fn ranked(first: usize, names: &[&'static str], figure: Figure, rounds: &[Round]) -> Vec<Way> {
    let way = |(index, &name): (usize, &&'static str)| {
        let runs = rounds.iter().filter_map(|round| round.objects[index].as_ref());
        let rates = runs.filter_map(|run| judge::figure(run, figure.path()).ok());
        Way {
            index,
            name,
            rates: rates.collect(),
        }
    };
    let mut ways: Vec<Way> = (first..).zip(names).map(way).collect();
    ways.retain(|way| !way.rates.is_empty());
    ways.sort_by(|a, b| b.median().total_cmp(&a.median()));
    let runs_still = |way: &Way| {
        rounds
            .last()
            .is_some_and(|round| round.objects[way.index].is_some())
    };
    if let Some(best) = ways.iter().position(runs_still) {
        ways[..=best].rotate_right(1);
    }
    ways
}

/// The indices of the ranked ways that need not run again.
pub(super) fn far_behind(ways: &[Way]) -> Vec<usize> {
    let Some((best, others)) = ways.split_first() else {
        return Vec::new();
    };
    let enough = SHARE_TO_GO_ON * best.median();
    let is_behind =
        |way: &&Way| way.rates.len() >= ROUNDS_FOR_ALL && way.rates.iter().all(|&rate| rate < enough);
    others.iter().filter(is_behind).map(|way| way.index).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A rate of 0 stands for a way that did not run.
    fn ways(rounds: &[[u32; 3]]) -> Vec<Way> {
        let round = |rates: &[u32; 3]| Round {
            positions: vec![0, 1, 2],
            objects: rates
                .map(|rate| (rate > 0).then(|| json!({Figure::Acks.path(): rate})))
                .into(),
        };
        let rounds: Vec<_> = rounds.iter().map(round).collect();
        ranked(0, &["a", "b", "c"], Figure::Acks, &rounds)
    }

    #[test]
    fn the_best_is_the_highest_median_of_those_that_still_run() {
        let names = |rounds| ways(rounds).iter().map(|way| way.name).collect::<String>();
        assert_eq!(names(&[[900, 50, 1], [10, 50, 1], [10, 50, 1]]), "bac");
        assert_eq!(names(&[[900, 50, 0], [0, 50, 0]]), "ba");
    }

    #[test]
    fn one_slow_run_rules_out_no_way() {
        assert!(far_behind(&ways(&[[100, 1, 1]])).is_empty());
        assert_eq!(far_behind(&ways(&[[100, 1, 1], [100, 80, 74]])), [2]);
    }
}
