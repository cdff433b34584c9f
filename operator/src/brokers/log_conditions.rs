//! The conditions StorageWritable and LogsIntact, which FelixClusters and FelixStreams report with the same messages. Pure.
//!
//! Messages hold no sizes or offsets: those change all the time, and each change would be a write to the API server.

use felix_crds::{ConditionStatus, Finding, Reason};

use crate::k8s::names::{ClusterNames, RESTARTED_AT};

/// Whether all shards accept records.
pub(crate) const STORAGE_WRITABLE: &str = "StorageWritable";
/// Whether all stored records can be read, as far as the broker knows.
pub(crate) const LOGS_INTACT: &str = "LogsIntact";

/// What is wrong with some logs. Each text names shards, such as "shards 0, 3" or "2 shards".
pub(crate) struct Troubles {
    /// Whether the volume is full.
    pub(crate) full: bool,
    /// The shards in which a write or a sync has failed.
    pub(crate) failed: Option<String>,
    /// The shards whose log could not be opened.
    pub(crate) unreadable: Option<String>,
    /// The shards in which damage was found.
    pub(crate) damaged: Option<String>,
}

impl Troubles {
    /// StorageWritable and LogsIntact.
    pub(crate) fn findings(&self, cluster: &ClusterNames) -> [Finding; 2] {
        [self.writable(cluster), self.intact()]
    }

    /// A full volume comes first, because a restart does not help without free space.
    fn writable(&self, cluster: &ClusterNames) -> Finding {
        let name = cluster.cluster();
        let namespace = cluster.namespace();
        if self.full {
            let message = format!(
                "the broker's volume is full, so durable streams refuse records; reading still works. Raise spec.storage.size of \
                 FelixCluster {name}, lower spec.retention of a FelixStream, or delete a stream with its records. Publishing then \
                 resumes by itself"
            );
            return Finding::no(STORAGE_WRITABLE, Reason::DiskFull, message);
        }
        let (reason, what) = match (&self.failed, &self.unreadable) {
            (Some(shards), _) => (
                Reason::WriteFailed,
                format!("a write or sync has failed, so nobody can publish to {shards}"),
            ),
            (None, Some(shards)) => (
                Reason::LogUnreadable,
                format!(
                    "the broker cannot read the files of {shards}, so nobody can publish or subscribe there"
                ),
            ),
            (None, None) => {
                return Finding::yes(STORAGE_WRITABLE, Reason::Writable, "durable streams take records");
            }
        };
        let message = format!(
            "{what}. kubectl logs of the broker shows the error. Repair the volume, then restart the broker, which empties its \
             memory streams: kubectl annotate felixcluster {name} --namespace {namespace} --overwrite {RESTARTED_AT}=\"$(date)\""
        );
        Finding::no(STORAGE_WRITABLE, reason, message)
    }

    fn intact(&self) -> Finding {
        if let Some(shards) = &self.damaged {
            let message = format!(
                "stored records of {shards} are damaged. Subscribers get a gap in place of these records, and still get all others. \
                 Check the disk. This condition ends when retention has deleted the damaged records"
            );
            return Finding::no(LOGS_INTACT, Reason::Damaged, message);
        }
        match &self.unreadable {
            Some(shards) => Finding::unknown(
                LOGS_INTACT,
                Reason::LogUnreadable,
                format!("the broker cannot read the files of {shards}"),
            ),
            None => Finding::yes(
                LOGS_INTACT,
                Reason::NoDamageFound,
                "the broker has found no damage in what it has read",
            ),
        }
    }
}

/// If Ready is True and one of `others` is False, gives Ready that reason, because `kubectl get` shows only Ready. It stays True:
/// clients can still read, or use other shards.
pub(crate) fn with_warning(ready: Finding, others: &[Finding]) -> Finding {
    let trouble = others.iter().find(|other| other.status == ConditionStatus::False);
    match trouble {
        Some(trouble) if ready.status == ConditionStatus::True => Finding {
            reason: trouble.reason,
            message: format!("{}, but see condition {}", ready.message, trouble.kind),
            ..ready
        },
        _ => ready,
    }
}
