//! The rule that turns pairs of runs into verdicts. Pure.

use super::sample::Sample;
use crate::experiments::judge::Ratio;
use crate::experiments::significance::welch;
use crate::results::change::{Change, Figure, Measured, Verdict};

/// The probability that a comparison of two equal builds has any interval without 1.
const ERROR: f64 = 0.01;

/// The smallest difference that is called better or worse. Two builds of the same code can differ by less, through their layout alone.
const DIFFERENCE_MIN: f64 = 0.03;

/// A verdict for each figure of each case. The intervals are widened for the number of figures (Bonferroni).
pub(super) fn judge(samples: &[Sample]) -> Vec<Change> {
    let figures: Vec<_> = samples
        .iter()
        .flat_map(|sample| sample.figures().into_iter().map(move |figure| (sample, figure)))
        .collect();
    let confidence = 1.0 - ERROR / figures.len() as f64;
    let change = |(sample, figure): (&Sample, Figure)| {
        // If a run has failed, no pair counts, because the pairs before it are not a random sample.
        let values = if sample.failure.is_some() {
            Vec::new()
        } else {
            sample.values(figure)
        };
        let ratio = Ratio::of(&values, confidence);
        let verdict = ratio
            .map(|ratio| verdict(ratio, figure))
            .filter(|verdict| *verdict == Verdict::Worse || !sample.is_incomplete());
        Change {
            case: sample.name().into(),
            figure,
            pairs: values.len(),
            measured: ratio.map(|ratio| measured(ratio, &values, confidence)),
            verdict: verdict.unwrap_or(Verdict::TooLittleData),
            failure: sample.failure.clone(),
            remarks: sample.remarks(),
        }
    };
    figures.into_iter().map(change).collect()
}

fn measured(ratio: Ratio, pairs: &[[f64; 2]], confidence: f64) -> Measured {
    let logs = |side: usize| Vec::from_iter(pairs.iter().map(|pair| pair[side].ln()));
    Measured {
        candidate: ratio.sides[0],
        baseline: ratio.sides[1],
        ratio: ratio.spread.median,
        interval: ratio
            .has_interval
            .then_some((ratio.spread.low, ratio.spread.high)),
        confidence,
        welch_p: welch(&logs(0), &logs(1)),
    }
}

/// The verdict does not use Welch's test. That test ignores the pairing, so it misses differences if the machine's speed drifts.
fn verdict(ratio: Ratio, figure: Figure) -> Verdict {
    let median = ratio.spread.median;
    match ratio.shows_difference() {
        None => Verdict::TooLittleData,
        Some(differs) if !differs || (median - 1.0).abs() < DIFFERENCE_MIN => Verdict::NoDifferenceSeen,
        Some(_) if (median > 1.0) == figure.is_rate() => Verdict::Better,
        Some(_) => Verdict::Worse,
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use serde_json::json;
    use statrs::distribution::{ContinuousCDF, Normal};

    use super::*;
    use crate::experiments::cli::{CompareArgs, CompareCase};

    /// A simulated machine. Its speed drifts from pair to pair, and one figure in 30 is twice as large.
    struct Machine {
        random: StdRng,
        /// The standard deviation of the logarithm of a pair's ratio, without those outliers.
        noise: f64,
    }

    impl Machine {
        fn new(noise: f64) -> Self {
            Self {
                random: StdRng::seed_from_u64(1),
                noise,
            }
        }

        fn factor(&mut self, deviation: f64) -> f64 {
            (deviation * Normal::standard().inverse_cdf(self.random.random_range(1e-9..1.0))).exp()
        }

        fn figure(&mut self, drift: f64) -> f64 {
            let outlier = if self.random.random_ratio(1, 30) { 2.0 } else { 1.0 };
            drift * outlier * self.factor(self.noise / 2.0_f64.sqrt())
        }

        /// The default cases, with a candidate whose broker needs `cost` times the processor time.
        fn compare(&mut self, pairs: usize, cost: f64) -> Vec<Change> {
            let samples = [CompareCase::Latency, CompareCase::Throughput].map(|case| {
                let mut sample = Sample::new(case);
                for _ in 0..pairs {
                    let drift = self.factor(0.3);
                    let runs = [1.0, cost].map(|cost| {
                        let [rate, p50, p99, broker, clients] = [(); 5].map(|()| self.figure(drift));
                        json!({
                            "payloadBytes": 1, "deliveriesPerSecond": 1.0 / rate, "p50Nanoseconds": p50, "p99Nanoseconds": p99,
                            "brokerCpuSecondsPerGigabyte": broker * cost, "cpuSecondsPerGigabyte": broker * cost + clients,
                        })
                    });
                    sample.add(runs.each_ref());
                }
                sample
            });
            judge(&samples)
        }
    }

    fn any(changes: &[Change], verdict: Verdict) -> bool {
        changes.iter().any(|change| change.verdict == verdict)
    }

    #[test]
    fn equal_builds_seldom_get_a_verdict() {
        let mut machine = Machine::new(0.12);
        let comparisons = (0..100).map(|_| machine.compare(CompareArgs::PAIRS, 1.0));
        let wrong =
            comparisons.filter(|changes| changes.iter().any(|one| one.verdict != Verdict::NoDifferenceSeen));
        assert!(wrong.count() <= 2);
    }

    #[test]
    fn the_default_run_finds_15_percent_more_processor_time() {
        let mut machine = Machine::new(0.12);
        let comparisons = (0..50).map(|_| machine.compare(CompareArgs::PAIRS, 1.15));
        let found = comparisons.filter(|changes| any(changes, Verdict::Worse)).count();
        assert!(found >= 48, "{found}");
    }

    #[test]
    fn a_certain_difference_below_3_percent_is_none() {
        let mut machine = Machine::new(0.001);
        let small = machine.compare(80, 1.02);
        assert!(
            small
                .iter()
                .any(|change| change.measured.unwrap().interval.unwrap().0 > 1.0)
        );
        assert!(!any(&small, Verdict::Worse));
        assert!(any(&machine.compare(80, 1.04), Verdict::Worse));
    }

    #[test]
    fn more_is_better_only_for_a_rate() {
        let verdict = |ratio: f64, figure| verdict(Ratio::of(&[[ratio, 1.0]; 20], 0.999).unwrap(), figure);
        assert_eq!(verdict(1.1, Figure::Rate), Verdict::Better);
        assert_eq!(verdict(0.9, Figure::Rate), Verdict::Worse);
        assert_eq!(verdict(1.1, Figure::P99), Verdict::Worse);
        assert_eq!(verdict(0.9, Figure::ClientsCpu), Verdict::Better);
    }

    #[test]
    fn few_pairs_are_too_little_data_however_large_the_difference() {
        for pairs in [0, 1, 10] {
            let changes = Machine::new(0.01).compare(pairs, 3.0);
            assert!(
                changes
                    .iter()
                    .all(|change| change.verdict == Verdict::TooLittleData)
            );
        }
    }

    #[test]
    fn intervals_are_widened_for_the_number_of_figures() {
        let changes = Machine::new(0.1).compare(1, 1.0);
        assert_eq!(changes.len(), 7);
        assert_eq!(changes[0].measured.unwrap().confidence, 1.0 - 0.01 / 7.0);
    }
}
