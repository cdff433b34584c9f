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
    /// Publish to ack, median.
    AckP50,
    /// Publish to ack, 99th percentile.
    AckP99,
    /// From the start of a broker to its first ack.
    Start,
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
    /// What the log adds to the median time to an ack.
    AddedTime,
    /// Writes to the disk a second, each with its sync.
    Syncs,
}

impl Figure {
    /// The path of this figure in the JSON that a run prints.
    pub(super) fn path(self) -> &'static str {
        match self {
            Self::Bytes => "deliveredBytesPerSecond",
            Self::Deliveries => "deliveriesPerSecond",
            Self::P50 | Self::AddedTime => "p50Nanoseconds",
            Self::P99 => "p99Nanoseconds",
            Self::Acks => "acksPerSecond",
            Self::AckedBytes => "ackedBytesPerSecond",
            Self::AckP50 => "ackP50Nanoseconds",
            Self::AckP99 => "ackP99Nanoseconds",
            Self::Start => "startNanoseconds",
            Self::Replies => "repliesPerSecond",
            Self::Cost => "cpuSecondsPerGigabyte",
            Self::CostOfPublished => "brokerCpuNanosecondsPerPublished",
            Self::CostOfDelivered => "brokerCpuNanosecondsPerDelivered",
            Self::Deviation => "workerRecordsDeviation",
            Self::Syncs => "syncsPerSecond",
        }
    }

    /// Its name in the table.
    pub(super) fn describe(self, value: f64) -> String {
        match self {
            Self::Bytes | Self::AckedBytes => format!("{:.0} MB/s", value / 1e6),
            Self::Deliveries | Self::Acks | Self::Replies | Self::Syncs => format!("{value:.0}/s"),
            Self::P50 | Self::AddedTime => format!("p50 {}", time(value as u64)),
            Self::P99 => format!("p99 {}", time(value as u64)),
            Self::AckP50 => format!("ack p50 {}", time(value as u64)),
            Self::AckP99 => format!("ack p99 {}", time(value as u64)),
            Self::Start => time(value as u64),
            Self::Cost => format!("{value:.2} s a GB"),
            Self::CostOfPublished => format!("{} a published record", time(value as u64)),
            Self::CostOfDelivered => format!("{} a delivered record", time(value as u64)),
            Self::Deviation => format!("{value:.0} records"),
        }
    }

    /// What it is, for people who do not know the benchmark.
    pub(super) const fn words(self) -> &'static str {
        match self {
            Self::Bytes | Self::AckedBytes => "throughput",
            Self::Deliveries => "records delivered",
            Self::Acks => "records acknowledged",
            Self::Replies => "replies",
            Self::Syncs => "syncs",
            Self::P50 => "median latency",
            Self::P99 => "p99 latency",
            Self::AckP50 => "median time to the ack",
            Self::AckP99 => "p99 time to the ack",
            Self::AddedTime => "time that the log adds to an ack",
            Self::Start => "time",
            Self::Cost => "processor time",
            Self::CostOfPublished => "broker's processor time for a published record",
            Self::CostOfDelivered => "broker's processor time for a delivered record",
            Self::Deviation => "standard deviation of the workers' counts",
        }
    }

    pub(super) const fn unit(self) -> Unit {
        match self {
            Self::Bytes | Self::AckedBytes => Unit::BytesPerSecond,
            Self::Deliveries | Self::Acks | Self::Replies | Self::Syncs => Unit::PerSecond,
            Self::P50
            | Self::P99
            | Self::AckP50
            | Self::AckP99
            | Self::AddedTime
            | Self::Start
            | Self::CostOfPublished
            | Self::CostOfDelivered => Unit::Nanoseconds,
            Self::Cost => Unit::SecondsPerGigabyte,
            Self::Deviation => Unit::Records,
        }
    }

    /// Whether it is the broker's own processor time.
    pub(super) const fn is_cost_of_broker(self) -> bool {
        matches!(self, Self::CostOfPublished | Self::CostOfDelivered)
    }

    /// Whether a ratio keeps a bound.
    pub(super) fn keeps(self, ratio: f64, bound: f64) -> bool {
        self.unit().meets(ratio, bound)
    }

    /// The bound for people.
    pub(super) fn describe_bound(self, bound: f64) -> String {
        format!(
            "{} {bound:.2}",
            if self.unit().more_is_better() {
                '≥'
            } else {
                '≤'
            }
        )
    }
}
