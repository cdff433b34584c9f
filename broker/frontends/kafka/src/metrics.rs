//! The counters of the port for Kafka's clients.

use std::sync::atomic::AtomicU64;

use arc_swap::ArcSwap;
use felix_broker_service::metrics::Exposition;
use felix_kafka_protocol::{ApiKey, ErrorCode};
use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};

use crate::closed::Closed;

type Counters<const LABELS: usize> = Family<[(&'static str, &'static str); LABELS], Counter>;

const OUTCOMES: [&str; 6] = ["committed", "aborted", "timed_out", "fenced", "admin", "lost"];
const SHARE_OUTCOMES: [&str; 6] = [
    "accepted",
    "released",
    "lost",
    "dead_letter",
    "dead_letter_failed",
    "given_up",
];

#[derive(Debug)]
pub(crate) struct KafkaMetrics {
    pub(crate) connections: Gauge,
    pub(crate) relayed: Gauge,
    pub(crate) relayed_bytes: Counter,
    closed: Counters<1>,
    pub(crate) requests: Counters<1>,
    pub(crate) errors: Counters<2>,
    pub(crate) gaps: Counters<1>,
    pub(crate) decompressed: Counters<1>,
    transactions: Counters<1>,
    pub(crate) share_sessions: Gauge,
    share_records: Counters<1>,
    /// How full the groups of each team are, and with an empty name all groups. Only their coordinator has any.
    pub(crate) groups_used: ArcSwap<Vec<(String, f64)>>,
}

impl KafkaMetrics {
    pub(crate) fn expose(&self, out: &mut Exposition) {
        out.add("felix_kafka_connections", self.connections.clone());
        out.add("felix_kafka_closed_connections_total", self.closed.clone());
        out.add("felix_kafka_relayed_connections", self.relayed.clone());
        out.add("felix_kafka_relayed_bytes_total", self.relayed_bytes.clone());
        out.add("felix_kafka_requests_total", self.requests.clone());
        out.add("felix_kafka_errors_total", self.errors.clone());
        out.add("felix_kafka_gaps_total", self.gaps.clone());
        out.add(
            "felix_kafka_decompressed_batches_total",
            self.decompressed.clone(),
        );
        out.add("felix_kafka_share_sessions", self.share_sessions.clone());
        out.add("felix_kafka_share_records_total", self.share_records.clone());
        out.add("felix_kafka_transactions_total", self.transactions.clone());
        let groups_used = Family::<_, Gauge<f64, AtomicU64>>::default();
        for (team, ratio) in self.groups_used.load().iter() {
            groups_used.get_or_create(&[("team", team.clone())]).set(*ratio);
        }
        out.add("felix_kafka_groups_used_ratio", groups_used);
    }

    /// Counts a connection that was closed for one of the [`Closed::REASONS`].
    pub(crate) fn count_closed(&self, reason: &'static str) {
        debug_assert!(Closed::REASONS.contains(&reason), "{reason} has no series at 0");
        self.closed.get_or_create(&[("reason", reason)]).inc();
    }

    /// Counts a transaction that has ended with one of the [`OUTCOMES`].
    pub(crate) fn count_transaction(&self, outcome: &'static str) {
        self.transactions.get_or_create(&[("outcome", outcome)]).inc();
    }

    /// Counts records of share groups that have had one of the [`SHARE_OUTCOMES`].
    pub(crate) fn count_share_records(&self, outcome: &'static str, records: u64) {
        if records > 0 {
            self.share_records
                .get_or_create(&[("outcome", outcome)])
                .inc_by(records);
        }
    }
}

impl Default for KafkaMetrics {
    /// The series exist from the start, because alerts and panels would otherwise miss their first events.
    fn default() -> Self {
        // All APIs with all errors would be thousands of series. These two carry the records.
        let errors = Counters::default();
        for api in [ApiKey::Produce, ApiKey::Fetch] {
            for error in ErrorCode::ALL.iter().filter(|error| **error != ErrorCode::None) {
                drop(errors.get_or_create(&[("api", api.name()), ("error", error.name())]));
            }
        }
        Self {
            connections: Gauge::default(),
            relayed: Gauge::default(),
            relayed_bytes: Counter::default(),
            closed: zeros("reason", Closed::REASONS),
            requests: zeros("api", ApiKey::ALL.iter().map(|api| api.name())),
            errors,
            gaps: zeros("reason", ["damaged", "former_incarnation", "not_kept"]),
            decompressed: zeros(
                "reason",
                ["compression_none", "compacted", "scheduled", "irregular"],
            ),
            transactions: zeros("outcome", OUTCOMES),
            share_sessions: Gauge::default(),
            share_records: zeros("outcome", SHARE_OUTCOMES),
            groups_used: ArcSwap::default(),
        }
    }
}

fn zeros(label: &'static str, values: impl IntoIterator<Item = &'static str>) -> Counters<1> {
    let counters = Counters::default();
    for value in values {
        drop(counters.get_or_create(&[(label, value)]));
    }
    counters
}
