//! `spec.backup` of a FelixCluster: scheduled backups to an object store.

use std::collections::BTreeMap;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::{DurationText, bounds};

/// Scheduled backups of the durable and quorum streams.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupSpec {
    /// s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. No other running cluster may use it.
    #[schemars(length(max = 512))]
    #[x_kube(validation = Rule::new("self.matches('^(s3|gs|az)://[-a-zA-Z0-9._]+(/[-a-zA-Z0-9._/]*)?$')").message(
        "backup.url: write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX, with letters, digits and -._"
    ))]
    pub url: String,
    /// When a backup runs, as in a CronJob.
    #[serde(default = "every_five_minutes")]
    #[schemars(length(min = 1, max = 128))]
    pub schedule: String,
    /// Older backups are deleted, but never the newest of a stream.
    #[serde(default = "seven")]
    #[schemars(range(min = 1, max = 36_500))]
    pub keep_days: i32,
    /// Condition BackedUp is False, and an alert fires, when the last good backup is older.
    #[serde(default = "one_hour")]
    pub max_age: DurationText,
    /// A Secret whose keys become variables of the Job, such as AWS_ACCESS_KEY_ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// Annotations for the Job's ServiceAccount, NAME-backup, as a cloud's workload identity needs them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "bounds::annotations")]
    pub service_account_annotations: BTreeMap<String, String>,
    /// Additional labels for the Job's pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "bounds::labels")]
    pub pod_labels: BTreeMap<String, String>,
}

fn every_five_minutes() -> String {
    "*/5 * * * *".to_owned()
}

const fn seven() -> i32 {
    7
}

fn one_hour() -> DurationText {
    DurationText::new("1h")
}
