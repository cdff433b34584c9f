//! The results of a case, and the JSON object in which they are printed. Pure.

use felix_latency::engine::meter::Window;
use felix_latency::engine::schedule::SendDelays;
use felix_latency::{Class, cpu};
use felix_lossy_proxy::Counts;
use serde_json::{Value, json};

use super::backlog::CatchUp;
use super::carried;
use super::ends::{Delivered, Sent};
use super::usage::Usage;
use crate::plan::{Case, Pattern, Target};

/// The results of a case.
pub(super) struct Outcome {
    pub(super) window: Window,
    pub(super) sent: Sent,
    pub(super) delivered: Delivered,
    /// Counters of the lossy proxy between clients and target, if there is one.
    pub(super) path: Option<Counts>,
    pub(super) usage: Usage,
    /// The uncompressed bytes of all batches divided by their stored bytes, if the case names a codec.
    pub(super) compression_ratio: Option<f64>,
    /// The share of the bytes that TCP has carried, if the clients chose their transport.
    pub(super) tcp_share: Option<f64>,
    /// How a backlog was read after the window, if the case has one.
    pub(super) catch_up: Option<CatchUp>,
}

impl Outcome {
    pub(super) fn object(&self, case: &Case) -> Value {
        let sent = &self.sent;
        let delivered = &self.delivered;
        let published = sent.records();
        let rate = delivered.window_bytes as f64 / self.window.seconds();
        let mut object = json!({
            "target": case.target,
            "class": case.class,
            "pattern": case.pattern,
            "payloadBytes": case.payload,
            "batch": case.batch,
            "fanout": case.fanout,
            "publishers": case.publishers,
            "copies": case.copies,
            "nearShard": case.near_shard,
            "seconds": self.window.seconds(),
            "deliveredBytesPerSecond": rate,
            "deliveriesPerSecond": rate / case.value_bytes() as f64,
            "cpuSecondsPerGigabyte": cpu::seconds_per_gigabyte(self.usage.all, delivered.window_bytes),
            "published": published,
            "delivered": delivered.records,
            "verified": delivered.faults.none(),
            "dropped": delivered.faults.dropped,
            "faults": delivered.faults,
            "warnings": self.warnings(case, published),
        });
        if case.target == Target::Felix {
            object["transport"] = json!(case.transport);
        }
        if let Some(share) = self.tcp_share {
            extend(&mut object, carried::fields(share));
        }
        if case.idle_connections > 0 {
            object["idleConnections"] = case.idle_connections.into();
        }
        if let Some(seconds) = case.sync_interval_seconds {
            object["syncIntervalSeconds"] = seconds.into();
        }
        if let Some(codec) = case.compression {
            object["compression"] = json!(codec);
            object["compressionRatio"] = self.compression_ratio.into();
        }
        if let Some(clients) = self.usage.clients {
            let [publishers, subscribers] =
                clients.map(|used| cpu::seconds_per_gigabyte(used, delivered.window_bytes));
            object["publisherCpuSecondsPerGigabyte"] = publishers.into();
            object["subscriberCpuSecondsPerGigabyte"] = subscribers.into();
        }
        if let Some(used) = self.usage.target {
            object["brokerCpuSecondsPerGigabyte"] =
                cpu::seconds_per_gigabyte(used, delivered.window_bytes).into();
            let per_delivered =
                used.as_nanos() as f64 / (delivered.window_bytes as f64 / case.value_bytes() as f64);
            object["brokerCpuNanosecondsPerDelivered"] = per_delivered.into();
            object["brokerCpuNanosecondsPerPublished"] =
                (per_delivered * delivered.records as f64 / published as f64).into();
        }
        if case.class != Class::Memory {
            object["acksPerSecond"] = (published as f64 / sent.time.as_secs_f64()).into();
        }
        if case.outstanding.is_some() {
            object["acksPerSecond"] = (sent.round_trips.latencies as f64 / self.window.seconds()).into();
        }
        if case.times_acks() {
            object["ackP50Nanoseconds"] = sent.round_trips.p50_nanoseconds.into();
            object["ackP99Nanoseconds"] = sent.round_trips.p99_nanoseconds.into();
        }
        extend(&mut object, self.pattern_figures(case));
        let latencies = match case.pattern {
            Pattern::Requests => sent.round_trips,
            Pattern::Broadcast | Pattern::Work | Pattern::Topics | Pattern::Keyed => delivered.latencies,
        };
        if case.is_timed() {
            extend(&mut object, json!(latencies));
        }
        if let Some(rate) = case.rate {
            object["rate"] = rate.into();
            let (lateness_ns, held_ns) = sent.delays;
            let held_ns = held_ns.saturating_sub(case.queueing_ns());
            let delays = SendDelays::of(lateness_ns, held_ns, latencies.p99_nanoseconds);
            extend(&mut object, json!(delays));
        }
        if let Some(path) = &self.path {
            object["path"] =
                json!({"datagrams": path.taken, "lost": path.lost, "late": path.late, "twice": path.twice});
        }
        object
    }

    /// The fields that only the pattern of this case has.
    fn pattern_figures(&self, case: &Case) -> Value {
        match case.pattern {
            Pattern::Broadcast => json!({}),
            Pattern::Work => {
                let (mean, deviation) = mean_and_deviation(&self.delivered.window_records_of_each);
                // The shares are those of the whole run, so they do not depend on which workers were ahead when the window ended.
                let shares = &self.delivered.records_of_each;
                let (mean_share, share_deviation) = mean_and_deviation(shares);
                json!({
                    "shares": shares,
                    "shareDeviationOverMean": share_deviation / mean_share,
                    "workerRecordsMean": mean,
                    "workerRecordsDeviation": deviation,
                    "workerDeviationOverMean": deviation / mean,
                })
            }
            Pattern::Keyed => {
                let mut object = json!({"shards": case.keyed.shards, "keys": case.keyed.keys});
                if let Some(catch_up) = &self.catch_up {
                    object["catchUp"] = json!(catch_up);
                }
                object
            }
            Pattern::Topics => json!({"topics": case.topics, "idle": case.idle}),
            Pattern::Requests => {
                json!({"repliesPerSecond": self.sent.round_trips.latencies as f64 / self.window.seconds()})
            }
        }
    }

    /// What a reader should know before trusting the figures.
    fn warnings(&self, case: &Case, published: u64) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.usage.busy.clone());
        warnings.extend(self.catch_up.iter().flat_map(CatchUp::warnings));
        if cfg!(debug_assertions) {
            warnings.push("a debug build".into());
        }
        // Publishers that wait for each ack fill no buffer.
        let fills_buffers = !case.is_timed() && case.outstanding.is_none() && case.load().unanswered > 0;
        if fills_buffers && published < case.copies as u64 * case.in_flight() {
            warnings.push("the whole run fits into the buffers".into());
        }
        warnings
    }
}

/// The mean and the standard deviation of a whole population.
fn mean_and_deviation(counts: &[u64]) -> (f64, f64) {
    let mean = counts.iter().sum::<u64>() as f64 / counts.len() as f64;
    let squares: f64 = counts.iter().map(|count| (*count as f64 - mean).powi(2)).sum();
    (mean, (squares / counts.len() as f64).sqrt())
}

/// Adds the fields of one object to another.
fn extend(object: &mut Value, more: Value) {
    if let (Value::Object(object), Value::Object(more)) = (object, more) {
        object.extend(more);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_without_records_counts_for_the_deviation() {
        assert_eq!(mean_and_deviation(&[7, 7, 7]), (7.0, 0.0));
        assert_eq!(mean_and_deviation(&[10, 0]), (5.0, 5.0));
    }
}
