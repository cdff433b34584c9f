//! The conditions of a FelixStream about its logs, its unavailable shards, and lost records. Pure.

use felix_admin::{Storage, Stream, StreamClass};
use felix_crds::{ConditionStatus, FelixStream, Finding, Reason};
use felix_fields::MAX_AGE_SECONDS;
use kube::ResourceExt;

use crate::{
    brokers::log_conditions::{STORAGE_WRITABLE, Troubles},
    k8s::names::{ACCEPT_LOSS, ClusterNames},
};

/// Separates an incarnation from the count of its losses, if only some of its shards were lost.
pub(super) const IN_PART: char = '@';

/// Returns only conditions that are False, so that thousands of healthy streams do not cause thousands of events.
pub(super) fn troubles(stream: &FelixStream, storage: &Storage<Vec<usize>>) -> Vec<Finding> {
    let troubles = Troubles {
        full: storage.full,
        failed: shards(&storage.failed_shards),
        unreadable: shards(&storage.unreadable_shards),
        damaged: shards(&storage.damaged_shards),
    };
    let [mut writable, intact] = troubles.findings(&ClusterNames::of_stream(stream));
    if writable.status == ConditionStatus::True
        && let Some(full) = shards(&storage.full_shards)
    {
        let message = format!(
            "publishers wait until there is room; reading still works. Raise spec.maxBytes, or free space by a shorter spec.retention \
             or by deleting records or keys. The limit maxBytes is reached in {full}"
        );
        writable = Finding::no(STORAGE_WRITABLE, Reason::ShardFull, message);
    }
    [writable, intact]
        .into_iter()
        .filter(|finding| finding.status == ConditionStatus::False)
        .collect()
}

/// A warning if compaction never frees any space. That age is easily taken for the lifetime of the keys.
pub(super) fn unlimited_history(held: &Stream) -> Option<Finding> {
    let keeps_all = held.spec.retention_age() == MAX_AGE_SECONDS && held.retention_bytes().is_none();
    (held.spec.compaction.is_some() && keeps_all).then(|| {
        let message = "with the age forever, this compacted stream keeps every replaced value, so its logs only grow. The latest value \
            of each key stays without that. Set spec.retention.age to how long replaced values should stay, such as 1h";
        Finding::no("HistoryLimited", Reason::Unlimited, message)
    })
}

/// The message about shards that have no leader, if there are any.
pub(super) fn waiting(stream: &FelixStream, held: &Stream) -> Option<String> {
    let why = match held.spec.class {
        StreamClass::Memory => {
            "a broker is away, and its shards wait until it is back, or until a majority of the brokers has restarted them empty on \
             another broker"
        }
        // A new shard has no leader either, although all brokers run.
        StreamClass::Quorum => {
            "shards have no leader. Each elects one within seconds, as long as two of its three replicas are connected"
        }
        StreamClass::Durable | StreamClass::Unset | StreamClass::Unknown(_) => {
            "a broker is away, and its shards wait until it is back"
        }
    };
    // The list comes last, because a long message is cut.
    Some(format!(
        "{why}. If this lasts, see condition BrokersConnected of FelixCluster {}. Clients cannot use {}",
        stream.spec.cluster_ref.name,
        shards(&held.waiting_shards)?
    ))
}

fn shards(numbers: &[usize]) -> Option<String> {
    let numbers: Vec<String> = numbers.iter().map(usize::to_string).collect();
    match numbers.as_slice() {
        [] => None,
        [one] => Some(format!("shard {one}")),
        many => Some(format!("shards {}", many.join(", "))),
    }
}

/// The last incarnation that was lost, until the user accepts the loss. `present` is the broker's current incarnation, if it is
/// known. If that was restored from a backup, it makes up for the former ones.
pub(super) fn lost_incarnation(
    stream: &FelixStream,
    present: Option<&str>,
    in_part: Option<&String>,
    is_restored: bool,
) -> Option<String> {
    if stream.class() == Some(felix_crds::StreamClass::Memory) {
        return None;
    }
    let before = stream.status.as_ref()?;
    let replaced = before
        .incarnation
        .as_ref()
        .filter(|known| present.is_some_and(|present| present != *known));
    let lost = if is_restored {
        in_part
    } else {
        replaced.or(in_part).or(before.lost_incarnation.as_ref())
    };
    lost.filter(|lost| stream.annotations().get(ACCEPT_LOSS) != Some(lost))
        .cloned()
}

/// The condition RecordsKept of a stream that has lost this incarnation.
pub(super) fn loss(stream: &FelixStream, incarnation: &str) -> Finding {
    let what = if incarnation.contains(IN_PART) {
        "some shards have gone on without the records that were only on lost volumes. A backup may have them: see the runbook of \
         FelixStreamsLost".to_owned()
    } else {
        format!(
            "all records of incarnation {incarnation} are gone, and the stream has begun again: the broker's volume was lost or \
             replaced, or somebody deleted the stream in the admin API. A backup may have them: see `kubectl felix backup list`, and \
             the runbook of FelixStreamsLost"
        )
    };
    let message = format!(
        "{what}. To accept the loss and remove this condition: kubectl \
         annotate felixstream {} --namespace {} --overwrite {ACCEPT_LOSS}={incarnation}",
        stream.name_any(),
        stream.namespace().unwrap_or_default(),
    );
    Finding::no("RecordsKept", Reason::RecordsLost, message)
}
