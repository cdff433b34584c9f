//! The figures of a run that are compared, and the direction of their bounds. Pure.

use felix_latency::units::time;

use crate::results::comparison::Unit;

/// A figure of a run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Figure {
    /// Bytes of values delivered a second.
    Bytes,
    /// Records delivered a second.
    Deliveries,
    /// Publish to delivery, median.
    P50,
    /// Publish to delivery, 99th percentile.
    P99,
    /// Records acknowledged a second.
    Acks,
    /// Bytes of values acknowledged a second.
    AckedBytes,
    /// From the start of a broker to its first ack.
    Start,
    /// From subscribing until the subscriber has the latest record of each key.
    CaughtUp,
    /// Replies to requests a second.
    Replies,
    /// Processor seconds of all processes for a delivered gigabyte.
    Cost,
    /// The broker's processor time for a published record.
    CostOfPublished,
    /// The broker's processor time for a delivered record.
    CostOfDelivered,
    /// The standard deviation of the workers' counts.
    Deviation,
}

impl Figure {
    /// Its path in the JSON that a run prints, its unit, and what it is for people who do not know the benchmark.
    const fn facts(self) -> (&'static str, Unit, &'static str) {
        use Unit::{BytesPerSecond, Nanoseconds, PerSecond, Records, SecondsPerGigabyte};
        match self {
            Self::Bytes => ("deliveredBytesPerSecond", BytesPerSecond, "throughput"),
            Self::Deliveries => ("deliveriesPerSecond", PerSecond, "records delivered"),
            Self::P50 => ("p50Nanoseconds", Nanoseconds, "median latency"),
            Self::P99 => ("p99Nanoseconds", Nanoseconds, "p99 latency"),
            Self::Acks => ("acksPerSecond", PerSecond, "records acknowledged"),
            Self::AckedBytes => ("ackedBytesPerSecond", BytesPerSecond, "throughput"),
            Self::Start => ("startNanoseconds", Nanoseconds, "time"),
            Self::CaughtUp => ("caughtUpNanoseconds", Nanoseconds, "time until it is caught up"),
            Self::Replies => ("repliesPerSecond", PerSecond, "replies"),
            Self::Cost => ("cpuSecondsPerGigabyte", SecondsPerGigabyte, "processor time"),
            Self::CostOfPublished => (
                "brokerCpuNanosecondsPerPublished",
                Nanoseconds,
                "broker's processor time for a published record",
            ),
            Self::CostOfDelivered => (
                "brokerCpuNanosecondsPerDelivered",
                Nanoseconds,
                "broker's processor time for a delivered record",
            ),
            Self::Deviation => (
                "workerRecordsDeviation",
                Records,
                "standard deviation of the workers' counts",
            ),
        }
    }

    pub(super) const fn path(self) -> &'static str {
        self.facts().0
    }

    pub(super) const fn unit(self) -> Unit {
        self.facts().1
    }

    pub(super) const fn words(self) -> &'static str {
        self.facts().2
    }

    /// A value of it in the table.
    pub(super) fn describe(self, value: f64) -> String {
        match self {
            Self::Bytes | Self::AckedBytes => format!("{:.0} MB/s", value / 1e6),
            Self::Deliveries | Self::Acks | Self::Replies => format!("{value:.0}/s"),
            Self::P50 => format!("p50 {}", time(value as u64)),
            Self::P99 => format!("p99 {}", time(value as u64)),
            Self::Start | Self::CaughtUp => time(value as u64),
            Self::Cost => format!("{value:.2} s a GB"),
            Self::CostOfPublished => format!("{} a published record", time(value as u64)),
            Self::CostOfDelivered => format!("{} a delivered record", time(value as u64)),
            Self::Deviation => format!("{value:.0} records"),
        }
    }

    /// Whether it is the broker's own processor time.
    pub(super) const fn is_cost_of_broker(self) -> bool {
        matches!(self, Self::CostOfPublished | Self::CostOfDelivered)
    }

    /// The bound for people.
    pub(super) fn describe_bound(self, bound: f64) -> String {
        let sign = if self.unit().more_is_better() {
            '≥'
        } else {
            '≤'
        };
        format!("{sign} {bound:.2}")
    }
}
