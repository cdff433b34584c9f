//! Computes the conditions StorageWritable and LogsIntact of a cluster from its brokers' reports. Pure.

use felix_admin::Storage;
use felix_crds::{FelixClusterStatus, Finding, Reason};

use crate::{
    brokers::log_conditions::{LOGS_INTACT, STORAGE_WRITABLE, Troubles},
    cluster::{admin::reports::Reports, observed::Observed},
};

/// Whether a status has these conditions.
pub(crate) fn has_log_conditions(status: &FelixClusterStatus) -> bool {
    status
        .conditions
        .iter()
        .any(|condition| condition.kind == STORAGE_WRITABLE)
}

/// A cluster without durable streams has none.
pub(super) fn findings(observed: &Observed, reports: &Reports) -> Vec<Finding> {
    if reports.storage.is_empty() {
        let unanswered = reports.brokers.is_empty() || reports.failure.is_some();
        if unanswered && observed.cluster.status.as_ref().is_some_and(has_log_conditions) {
            let unknown = |kind| Finding::unknown(kind, Reason::NoAnswer, "no broker responds at present");
            return vec![unknown(STORAGE_WRITABLE), unknown(LOGS_INTACT)];
        }
        return Vec::new();
    }
    let shards = |count: fn(&Storage<u64>) -> u64| match reports
        .storage
        .iter()
        .map(count)
        .fold(0, u64::saturating_add)
    {
        0 => None,
        1 => Some("1 shard (its FelixStream names it)".to_owned()),
        many => Some(format!("{many} shards (their FelixStreams name them)")),
    };
    let troubles = Troubles {
        full: reports.storage.iter().any(|storage| storage.full),
        failed: shards(|storage| storage.failed_shards),
        unreadable: shards(|storage| storage.unreadable_shards),
        damaged: shards(|storage| storage.damaged_shards),
    };
    let [mut writable, intact] = troubles.findings(&observed.names);
    // A FelixStream's condition lacks these names, because they may be those of another team.
    for (pod, largest) in &reports.full_volumes {
        writable.message += &match largest {
            Some(stream) => format!(". Pod {pod} is full, and its largest stream is {stream}"),
            None => format!(". Pod {pod} is full"),
        };
    }
    vec![writable, intact]
}
