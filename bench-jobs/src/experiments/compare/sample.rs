//! The cases of `compare`, and the figures that their pairs of runs give. Pure.

use serde_json::Value;

use crate::experiments::cli::CompareCase;
use crate::experiments::judge::Pairs;
use crate::results::change::Figure;

/// The two sides of a pair, in their order.
pub(super) const SIDES: [&str; 2] = ["baseline", "candidate"];

/// The flags of `case` for a workload. With `--near-shard`, runs do not differ by the lanes of the broker that their clients get.
pub(super) const fn flags(case: CompareCase) -> &'static str {
    match case {
        CompareCase::Latency => "--payload 256 --acked --near-shard",
        CompareCase::Throughput => "--payload 256 --batch 64 --near-shard",
        CompareCase::Fanout => "--payload 1024 --batch 64 --fanout 10 --near-shard",
    }
}

/// The pairs of one case.
pub(super) struct Sample {
    case: CompareCase,
    all: Pairs,
    /// Why the case has ended early.
    pub(super) failure: Option<String>,
}

impl Sample {
    pub(super) fn new(case: CompareCase) -> Self {
        Self {
            case,
            all: Pairs::default(),
            failure: None,
        }
    }

    pub(super) const fn name(&self) -> &'static str {
        match self.case {
            CompareCase::Latency => "latency",
            CompareCase::Throughput => "throughput",
            CompareCase::Fanout => "fanout",
        }
    }

    pub(super) fn add(&mut self, pair: [&Value; 2]) {
        self.all.0.push(pair.map(Value::clone));
    }

    /// The pairs that count. One is left out if a run is invalid, or has measured nothing.
    fn counted(&self) -> impl Iterator<Item = [Value; 2]> {
        let has_rates = |pair: &[Value; 2]| pair.iter().all(|run| value(run, Figure::Rate).is_some());
        self.all.valid().0.into_iter().filter(has_rates)
    }

    fn left_out(&self) -> usize {
        self.all.0.len() - self.counted().count()
    }

    /// Whether more than a tenth of the pairs is left out. These may be the runs in which a build stalls.
    pub(super) fn is_incomplete(&self) -> bool {
        10 * self.left_out() > self.all.0.len()
    }

    /// The figures that are compared. Latencies at full speed would only show how full the buffers are.
    pub(super) fn figures(&self) -> Vec<Figure> {
        let speed: &[Figure] = match self.case {
            CompareCase::Latency => &[Figure::P50, Figure::P99],
            CompareCase::Throughput | CompareCase::Fanout => &[Figure::Rate],
        };
        [speed, &[Figure::BrokerCpu, Figure::ClientsCpu]].concat()
    }

    /// The figure of candidate and baseline, in each pair that has it.
    pub(super) fn values(&self, figure: Figure) -> Vec<[f64; 2]> {
        let both =
            |[baseline, candidate]: [Value; 2]| Some([value(&candidate, figure)?, value(&baseline, figure)?]);
        self.counted().filter_map(both).collect()
    }

    /// What a reader should know about this case.
    pub(super) fn remarks(&self) -> Vec<String> {
        let left_out = self.left_out();
        let all = self.all.0.len();
        let left_out = (left_out > 0).then(|| {
            format!("{left_out} of {all} pairs are left out, since a run was invalid or delivered nothing in its window")
        });
        left_out.into_iter().chain(self.all.warnings()).collect()
    }
}

const BROKER_TIME: &str = "brokerCpuSecondsPerGigabyte";

/// A figure of a run, if it has it and it is above 0.
fn value(run: &Value, figure: Figure) -> Option<f64> {
    let field = |name: &str| run[name].as_f64();
    // Seconds for a gigabyte are nanoseconds for a byte.
    let per_record = |name: &str| Some(field(name)? * field("payloadBytes")?);
    let value = match figure {
        Figure::Rate => field("deliveriesPerSecond"),
        Figure::P50 => field("p50Nanoseconds"),
        Figure::P99 => field("p99Nanoseconds"),
        Figure::BrokerCpu => per_record(BROKER_TIME),
        Figure::ClientsCpu => Some(per_record("cpuSecondsPerGigabyte")? - per_record(BROKER_TIME)?),
        Figure::TotalCpu => per_record("cpuSecondsPerGigabyte"),
    };
    value.filter(|value| *value > 0.0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn run(rate: u64) -> Value {
        json!({"payloadBytes": 256, "deliveriesPerSecond": rate, "cpuSecondsPerGigabyte": 3, BROKER_TIME: 1})
    }

    #[test]
    fn the_clients_time_is_what_the_broker_leaves_of_the_total() {
        let mut sample = Sample::new(CompareCase::Throughput);
        sample.add([&run(1), &run(2)]);
        let values: Vec<_> = sample
            .figures()
            .into_iter()
            .flat_map(|figure| sample.values(figure))
            .collect();
        assert_eq!(values, [[2.0, 1.0], [256.0, 256.0], [512.0, 512.0]]);
        assert!(sample.remarks().is_empty());
    }

    #[test]
    fn a_pair_with_an_invalid_or_empty_run_is_left_out_and_said() {
        let mut invalid = run(5);
        invalid["invalid"] = "the generator was late".into();
        let mut sample = Sample::new(CompareCase::Throughput);
        for pair in [[&run(1), &invalid], [&run(0), &run(1)], [&run(3), &run(4)]] {
            sample.add(pair);
        }
        assert_eq!(sample.values(Figure::Rate), [[4.0, 3.0]]);
        assert!(sample.remarks()[0].starts_with("2 of 3 pairs are left out"));
    }
}
