//! What a run leaves behind: the result line of each row, as written to files and ConfigMaps.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use crate::Class;
use crate::cpu;
use crate::engine::meter::latency_histogram;
use crate::engine::payload::HEADER_BYTES;
use crate::engine::schedule::SendDelays;
use crate::engine::verify::Faults;
use crate::environment::{Environment, Tool};
use crate::row::Row;

/// Version of both documents; it rises when a field changes its meaning.
pub const SCHEMA: u32 = 1;

/// One line of `results.jsonl`: a row, what it measured, and where.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ResultLine {
    /// Version of this document.
    pub schema: u32,
    /// What kind of run it was: `latency`.
    pub kind: String,
    /// Id of the invocation that wrote this line; all its lines share it.
    pub session: String,
    /// When the row began, RFC 3339.
    pub started_at: String,
    /// Which program measured.
    pub tool: Tool,
    /// Where it measured.
    pub environment: Environment,
    /// Where the broker was: `embedded`, `three brokers` that were started for the run, or the address.
    pub target: String,
    /// The workload of the row.
    pub workload: Workload,
    /// Its main results.
    pub result: RowSummary,
    /// Its detailed results.
    pub detail: Detail,
    /// Which trial of the row this is, from 1, in a run with `--trials`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<u32>,
    /// What `--resume` needs to continue that run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunIdentity>,
}

/// What must stay the same throughout a run with `--trials`.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RunIdentity {
    /// A hash of the programs. The commit is not enough: it may be unknown, or the checkout may have had changes.
    pub build: String,
    /// The settings that influence the figures, by the name of their flag.
    pub settings: BTreeMap<String, String>,
}

impl ResultLine {
    /// Whether the row measured latency rather than sustained rate.
    pub fn is_latency(&self) -> bool {
        self.result.batch == 1 || self.workload.rate.is_some()
    }

    /// Whether its figures may be drawn and compared: it has passed, and is not invalid.
    pub fn is_usable(&self) -> bool {
        self.result.passed && self.detail.invalid().is_none()
    }
}

/// What a row did.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Workload {
    /// Records published before the measurement.
    pub warmup_records: u64,
    /// Bytes of a value on the wire: the payload, or the 32-byte header where that is larger.
    pub value_bytes: u64,
    /// Connections that the subscribers shared.
    pub subscriber_connections: u32,
    /// What paced the publisher: `ack`, `ack-and-delivery`, `rate` or `saturation`.
    pub pacing: String,
    /// The intended records a second, if the pacing is `rate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<u64>,
    /// The slow-subscriber policy the subscriptions had.
    pub policy: String,
    /// The class of the stream. Results of version 0.1.0 name none.
    #[serde(default)]
    pub class: Class,
}

/// The figures of a row that are copied into a FelixBenchmark's status. All numbers are whole, units in the names.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RowSummary {
    /// Bytes of a value as asked for.
    pub payload_bytes: u64,
    /// Subscribers.
    pub fanout: u64,
    /// Records in a batch.
    pub batch: u64,
    /// Records measured.
    pub records: u64,
    /// Median of publish to delivery, over all deliveries. A latency that was not measured is 0, and is left out of the JSON.
    #[serde(default, skip_serializing_if = "is_unmeasured")]
    pub p50_nanoseconds: u64,
    /// 99th percentile of publish to delivery.
    #[serde(default, skip_serializing_if = "is_unmeasured")]
    pub p99_nanoseconds: u64,
    /// 99.9th percentile of publish to delivery.
    #[serde(default, skip_serializing_if = "is_unmeasured")]
    pub p999_nanoseconds: u64,
    /// Deliveries a second, all subscribers together.
    pub delivered_per_second: u64,
    /// Bytes of values delivered a second, all subscribers together.
    pub delivered_bytes_per_second: u64,
    /// Records a second that the publisher handed to its client: an upper bound, not a delivery claim.
    pub published_per_second: u64,
    /// Records that the broker said it dropped.
    pub dropped: u64,
    /// Records that never came and that no gap accounts for.
    pub lost: u64,
    /// Records that came more than once.
    pub duplicates: u64,
    /// Records that came out of order.
    pub reordered: u64,
    /// Whether everything came once, in order, unchanged and acknowledged.
    pub passed: bool,
}

impl RowSummary {
    /// Bytes of a value on the wire, which is what tables show.
    pub fn value_bytes(&self) -> u64 {
        self.payload_bytes.max(HEADER_BYTES as u64)
    }
}

const fn is_unmeasured(nanoseconds: &u64) -> bool {
    *nanoseconds == 0
}

/// Figures beside the summary.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Detail {
    /// From the first measured publish to the last delivery.
    pub window_nanoseconds: u64,
    /// From the first measured publish to the last one handed over.
    pub publish_nanoseconds: u64,
    /// Deliveries a second for one subscriber.
    pub delivered_per_subscriber_per_second: u64,
    /// Distinct records delivered, summed over subscribers.
    pub delivered_records: u64,
    /// Records that came changed.
    pub corrupt: u64,
    /// Largest publish to delivery.
    pub max_nanoseconds: u64,
    /// Mean of publish to delivery.
    pub mean_nanoseconds: u64,
    /// Pairs of quantile and nanoseconds, for curves.
    pub percentiles: Vec<(f64, u64)>,
    /// Processor time of this process while measuring; with an embedded broker, the broker's included.
    pub cpu_nanoseconds: u64,
    /// The same for a delivered gigabyte of values.
    pub cpu_nanoseconds_per_gigabyte: u64,
    /// Packets of the publisher's connection that were lost while measuring.
    pub lost_packets: u64,
    /// What a reader should know before trusting the row.
    pub warnings: Vec<String>,
    /// Why the row failed, where it did.
    pub failure: Option<String>,
    /// Whether a row with a rate has kept its schedule.
    #[serde(flatten)]
    pub timeliness: Option<SendDelays>,
}

impl Detail {
    /// Why the row is invalid, if it is.
    pub fn invalid(&self) -> Option<&String> {
        self.timeliness.as_ref()?.invalid.as_ref()
    }

    /// Whether the broker held the publisher back from its rate.
    pub fn has_backlog(&self) -> bool {
        self.timeliness
            .as_ref()
            .is_some_and(|timeliness| timeliness.backlog)
    }
}

/// The raw measurements of one row, or of one pod's share of it.
#[derive(Deserialize, Serialize)]
pub struct Measured {
    /// Latencies of all subscribers, in ns.
    #[serde(with = "crate::pods::histogram")]
    pub latency: Histogram<u64>,
    /// Faults of all subscribers.
    pub faults: Faults,
    /// Distinct records delivered, summed over subscribers.
    pub delivered: u64,
    /// From the first measured publish to the last delivery, in ns.
    pub window_ns: u64,
    /// From the first measured publish to the last one handed over, in ns.
    pub publish_ns: u64,
    /// Processor time of this process from the first measured publish to the end, in ns.
    pub cpu_ns: u64,
    /// Packets that the publisher's connection lost.
    pub lost_packets: u64,
    /// Whether a row with a rate has kept its schedule.
    pub timeliness: Option<SendDelays>,
    /// Warnings for the reader.
    pub warnings: Vec<String>,
    /// Why the row failed although nothing above shows it: an error, a stall, a deadline.
    pub failure: Option<String>,
}

/// Quantiles kept of each row; enough for a curve, few enough for a line.
const QUANTILES: [f64; 18] = [
    0.0, 0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.975, 0.99, 0.995, 0.9975, 0.999, 0.9995, 0.99975, 0.9999,
    0.99995, 0.99999, 1.0,
];

impl Measured {
    /// Adds the share of another pod. The pods begin together, so the row lasts as long as its longest share.
    pub(crate) fn plus(mut self, other: Self) -> Self {
        // Both have the same bounds, so adding cannot fail.
        self.latency.add(&other.latency).unwrap_or_default();
        for warning in other.warnings {
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
        let p99 = self.latency.value_at_quantile(0.99);
        let timeliness = self.timeliness.zip(other.timeliness).map(|(one, other)| {
            let lateness = one.lateness_p99_nanoseconds.max(other.lateness_p99_nanoseconds);
            let held = one.held_p99_nanoseconds.max(other.held_p99_nanoseconds);
            SendDelays::of(lateness, held, p99)
        });
        Self {
            latency: self.latency,
            faults: self.faults.plus(other.faults),
            delivered: self.delivered + other.delivered,
            window_ns: self.window_ns.max(other.window_ns),
            publish_ns: self.publish_ns.max(other.publish_ns),
            cpu_ns: self.cpu_ns + other.cpu_ns,
            lost_packets: self.lost_packets + other.lost_packets,
            timeliness,
            warnings: self.warnings,
            failure: self.failure.or(other.failure),
        }
    }

    /// The figures for status and table.
    pub fn summary(&self, row: &Row) -> RowSummary {
        RowSummary {
            payload_bytes: row.payload.into(),
            fanout: row.fanout.into(),
            batch: row.batch.into(),
            records: row.total,
            p50_nanoseconds: self.quantile(0.5),
            p99_nanoseconds: self.quantile(0.99),
            p999_nanoseconds: self.quantile(0.999),
            delivered_per_second: per_second(self.delivered, self.window_ns),
            delivered_bytes_per_second: per_second(self.delivered * row.value_bytes() as u64, self.window_ns),
            published_per_second: per_second(row.total, self.publish_ns),
            dropped: self.faults.dropped,
            lost: self.faults.lost,
            duplicates: self.faults.duplicates,
            reordered: self.faults.reordered,
            passed: self.passed(row),
        }
    }

    /// The figures beside them.
    pub fn detail(&self, row: &Row) -> Detail {
        Detail {
            window_nanoseconds: self.window_ns,
            publish_nanoseconds: self.publish_ns,
            delivered_per_subscriber_per_second: per_second(self.delivered, self.window_ns)
                / u64::from(row.fanout),
            delivered_records: self.delivered,
            corrupt: self.faults.corrupt,
            max_nanoseconds: if self.latency.is_empty() {
                0
            } else {
                self.latency.max()
            },
            mean_nanoseconds: self.latency.mean() as u64,
            percentiles: QUANTILES.iter().map(|q| (*q, self.quantile(*q))).collect(),
            cpu_nanoseconds: self.cpu_ns,
            cpu_nanoseconds_per_gigabyte: self.cpu_cost(row),
            lost_packets: self.lost_packets,
            warnings: self.warnings.clone(),
            failure: self.failure.clone(),
            timeliness: self.timeliness.clone(),
        }
    }

    /// Whether every subscriber was given every record, once, in order and unchanged, and nothing else failed.
    pub fn passed(&self, row: &Row) -> bool {
        self.faults.none() && self.failure.is_none() && self.delivered == row.total * u64::from(row.fanout)
    }

    fn cpu_cost(&self, row: &Row) -> u64 {
        let bytes = self.delivered * row.value_bytes() as u64;
        cpu::seconds_per_gigabyte(Duration::from_nanos(self.cpu_ns), bytes)
            .map_or(0, |seconds| (seconds * 1e9) as u64)
    }

    fn quantile(&self, quantile: f64) -> u64 {
        if self.latency.is_empty() {
            0
        } else {
            self.latency.value_at_quantile(quantile)
        }
    }
}

/// A row that could not be measured. It has failed, but no record is known to be lost.
pub fn failed(why: String) -> Measured {
    Measured {
        latency: latency_histogram(),
        faults: Faults::default(),
        delivered: 0,
        window_ns: 0,
        publish_ns: 0,
        cpu_ns: 0,
        lost_packets: 0,
        warnings: Vec::new(),
        failure: Some(why),
        timeliness: None,
    }
}

/// `count` in `nanoseconds`, as a rate a second; 0 where nothing was timed.
fn per_second(count: u64, nanoseconds: u64) -> u64 {
    if nanoseconds == 0 {
        return 0;
    }
    let rate = u128::from(count) * 1_000_000_000 / u128::from(nanoseconds);
    u64::try_from(rate).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> Row {
        crate::row::parse("payload=100,fanout=2,batch=1,total=10").unwrap()
    }

    fn measured(delivered: u64, faults: Faults) -> Measured {
        let mut latency = latency_histogram();
        latency.record_n(1_000, delivered).unwrap();
        Measured {
            latency,
            faults,
            delivered,
            window_ns: 2_000_000_000,
            publish_ns: 1_000_000_000,
            cpu_ns: 0,
            lost_packets: 0,
            warnings: Vec::new(),
            failure: None,
            timeliness: None,
        }
    }

    #[test]
    fn rates_come_from_the_window_and_count_every_subscriber() {
        let summary = measured(20, Faults::default()).summary(&row());
        assert_eq!(summary.delivered_per_second, 10);
        assert_eq!(summary.delivered_bytes_per_second, 1_000);
        assert_eq!(summary.published_per_second, 10);
        assert!(summary.passed);
    }

    #[test]
    fn the_shares_of_pods_add_up_over_the_longest_window() {
        let mut slow = measured(
            5,
            Faults {
                reordered: 1,
                ..Faults::default()
            },
        );
        slow.window_ns *= 2;
        slow.latency.record(2_000).unwrap();
        let summary = measured(15, Faults::default()).plus(slow).summary(&row());
        assert_eq!(
            (summary.delivered_per_second, summary.reordered, summary.passed),
            (5, 1, false)
        );
        assert_eq!((summary.p50_nanoseconds, summary.p99_nanoseconds), (1_000, 2_000));
    }

    #[test]
    fn a_shortfall_or_any_fault_fails_the_row() {
        assert!(!measured(19, Faults::default()).passed(&row()));
        assert!(
            !measured(
                20,
                Faults {
                    duplicates: 1,
                    ..Faults::default()
                }
            )
            .passed(&row())
        );
        assert!(!failed("no broker".into()).passed(&row()));
        assert_eq!(failed("no broker".into()).summary(&row()).lost, 0);
    }

    #[test]
    fn the_summary_has_the_names_that_the_operator_reads() {
        let json = serde_json::to_value(measured(20, Faults::default()).summary(&row())).unwrap();
        let mut names: Vec<_> = json.as_object().unwrap().keys().map(String::as_str).collect();
        names.sort_unstable();
        let mut expected = [
            "payloadBytes",
            "fanout",
            "batch",
            "records",
            "p50Nanoseconds",
            "p99Nanoseconds",
            "p999Nanoseconds",
            "deliveredPerSecond",
            "deliveredBytesPerSecond",
            "publishedPerSecond",
            "dropped",
            "lost",
            "duplicates",
            "reordered",
            "passed",
        ];
        expected.sort_unstable();
        assert_eq!(names, expected);
    }
}
