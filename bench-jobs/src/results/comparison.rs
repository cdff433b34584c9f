//! A result line of the kind `comparison`: one line of `felix-experiments table`, which is one figure of Felix divided by that of something
//! else. Pure.

use serde::{Deserialize, Serialize};

use super::Header;
use crate::plan::Transport;

/// One ratio with its confidence interval, or the reason why there is none.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ComparisonLine {
    #[serde(flatten)]
    pub(crate) header: Header,
    /// The name for `table --only`, such as `durable/jetstream/batches`. Several lines may share it.
    pub(crate) name: String,
    pub(crate) section: Section,
    /// The workload for people, such as `batches of 64 records of 4 KiB, 1 subscriber`.
    pub(crate) workload: String,
    /// The figure for people, such as `throughput` or `median latency`.
    pub(crate) figure: String,
    /// What Felix is divided by, for people, such as `core NATS with TLS`.
    pub(crate) against: String,
    pub(crate) unit: Unit,
    /// What Felix was measured over.
    #[serde(default)]
    pub(crate) transport: Transport,
    /// The MTU of the loopback, in bytes.
    pub(crate) mtu: u32,
    /// What the ratio should be: at least this if more is better, otherwise at most this.
    pub(crate) bound: Option<f64>,
    /// Where the two sides still differ, in whole sentences.
    pub(crate) differs: Option<String>,
    /// `None` if it could not be measured.
    pub(crate) measured: Option<Measured>,
    /// Why it could not be measured.
    pub(crate) failure: Option<String>,
    /// What a reader should know before trusting the figures.
    pub(crate) warnings: Vec<String>,
}

/// The part of a report that a line belongs to, in the order of the report.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Section {
    /// Memory streams against NATS.
    Memory,
    /// Durable streams.
    Durable,
    /// Quorum streams.
    Quorum,
    /// Felix against a NATS that promises less. A missed bound means that Felix needs a mode with that weaker promise.
    WeakerPromise,
    /// Consumer groups, keys and requests.
    Patterns,
    /// QUIC over TCP against QUIC over UDP.
    Transports,
    /// Three brokers against one.
    Cluster,
    /// Felix against relays that only forward, and the benchmark's probes against other programs. Only stored results have it.
    Limits,
    /// This build against another. Only stored results have it.
    Baseline,
}

/// The unit of both sides.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Unit {
    BytesPerSecond,
    /// Records, replies or syncs.
    PerSecond,
    Nanoseconds,
    /// Processor time.
    SecondsPerGigabyte,
    Records,
}

/// The figures of a comparison.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Measured {
    /// The median of Felix's runs.
    pub(crate) felix: f64,
    /// The median of the other side's runs.
    pub(crate) other: f64,
    /// The median of the pairs' ratios.
    pub(crate) ratio: f64,
    /// The lower end of the ratio's 95 % confidence interval.
    pub(crate) low: f64,
    /// Its upper end.
    pub(crate) high: f64,
    /// The number of pairs that count.
    pub(crate) pairs: usize,
    /// If the other side was measured in several ways, each with its median, the best first. Only the best counts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) ways: Vec<(String, f64)>,
}

impl ComparisonLine {
    /// Whether the ratio meets its bound; `None` if there is no ratio or no bound.
    pub(crate) fn meets_bound(&self) -> Option<bool> {
        Some(self.unit.meets(self.measured.as_ref()?.ratio, self.bound?))
    }

    /// What Felix is divided by, with the best way if there were several: `JetStream (atomic batches)`.
    pub(crate) fn against_at_its_best(&self) -> String {
        match self.measured.as_ref().and_then(|measured| measured.ways.first()) {
            Some((way, _)) => format!("{} ({way})", self.against),
            None => self.against.clone(),
        }
    }
}

impl Section {
    /// Its heading. The names of the CSV files and charts in the manual follow from it.
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Memory => "Felix and NATS",
            Self::Durable => "Durable streams",
            Self::Quorum => "Quorum streams",
            Self::WeakerPromise => "Where NATS promises less",
            Self::Patterns => "Groups, keys and requests",
            Self::Transports => "UDP and TCP",
            Self::Cluster => "Three brokers against one",
            Self::Limits => "The limits of the machine",
            Self::Baseline => "Against another build",
        }
    }
}

impl Unit {
    /// Whether a larger figure is the better one.
    pub(crate) const fn more_is_better(self) -> bool {
        matches!(self, Self::BytesPerSecond | Self::PerSecond)
    }

    /// Whether a ratio of two figures in this unit meets a bound.
    pub(crate) fn meets(self, ratio: f64, bound: f64) -> bool {
        if self.more_is_better() {
            ratio >= bound
        } else {
            ratio <= bound
        }
    }
}
