//! The figures of a run that are compared, and the direction of their bounds. Pure.

use felix_latency::units::time;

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
}

impl Figure {
    /// The path of this figure in the JSON that a run prints.
    pub(super) fn path(self) -> &'static str {
        match self {
            Self::Bytes => "deliveredBytesPerSecond",
            Self::Deliveries => "deliveriesPerSecond",
            Self::P50 => "p50Nanoseconds",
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
        }
    }

    /// Its name in the table.
    pub(super) fn describe(self, value: f64) -> String {
        match self {
            Self::Bytes | Self::AckedBytes => format!("{:.0} MB/s", value / 1e6),
            Self::Deliveries | Self::Acks | Self::Replies => format!("{value:.0}/s"),
            Self::P50 => format!("p50 {}", time(value as u64)),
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

    /// Whether more is better.
    const fn is_rate(self) -> bool {
        matches!(
            self,
            Self::Bytes | Self::Deliveries | Self::Acks | Self::AckedBytes | Self::Replies
        )
    }

    /// Whether it is the broker's own processor time.
    pub(super) const fn is_cost_of_broker(self) -> bool {
        matches!(self, Self::CostOfPublished | Self::CostOfDelivered)
    }

    /// Whether a ratio keeps a bound.
    pub(super) fn keeps(self, ratio: f64, bound: f64) -> bool {
        if self.is_rate() {
            ratio >= bound
        } else {
            ratio <= bound
        }
    }

    /// The bound for people.
    pub(super) fn describe_bound(self, bound: f64) -> String {
        format!("{} {bound:.2}", if self.is_rate() { '≥' } else { '≤' })
    }
}
