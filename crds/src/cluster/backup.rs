//! `spec.backup` and `spec.recovery` of a FelixCluster: scheduled backups to an object store, and a new cluster that begins from them.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{DurationText, ResourceSpec, bounds, retention};

/// The value of `backup.verifySchedule` that turns the verification off.
pub const NEVER: &str = "never";

/// Where backups are, and what a Job needs to reach them.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoreSpec {
    /// Where the backups are: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    #[schemars(length(max = 512))]
    #[x_kube(validation = Rule::new("self.matches('^(s3|gs|az)://[-a-zA-Z0-9._]+(/[-a-zA-Z0-9._/]*)?$')").message(
        "url: write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX, with letters, digits and -._"
    ))]
    pub url: String,
    /// A Secret whose keys become variables of the Job, such as AWS_ACCESS_KEY_ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// More variables of the Job, such as AZURE_STORAGE_ACCOUNT_NAME. They win over those of the Secret.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub env: Vec<VariableSpec>,
    /// A ConfigMap of this namespace whose key `ca.crt` holds the CA of the store's certificate. It is trusted beside the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')").message(
        "caConfigMap: write the name of a ConfigMap in the namespace of the FelixCluster"
    ))]
    pub ca_config_map: Option<String>,
    /// Resources of the Job, as in a pod. By default it requests 50m and 128Mi, and is limited to 1 core and 384Mi. What you leave
    /// out keeps its default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceSpec>,
    /// Annotations for the Job's ServiceAccount, as a cloud's workload identity needs them. The account is called NAME-backup or
    /// NAME-recovery.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "bounds::annotations")]
    pub service_account_annotations: BTreeMap<String, String>,
    /// Additional labels for the Job's pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "bounds::labels")]
    pub pod_labels: BTreeMap<String, String>,
}

/// An environment variable.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VariableSpec {
    /// Its name. Names that begin with FELIX_ are the operator's own.
    #[schemars(length(max = 128))]
    #[x_kube(validation = Rule::new("self.matches('^[a-zA-Z_][a-zA-Z0-9_]*$') && !self.startsWith('FELIX_')").message(
        "env: write a name of letters, digits and '_' that does not begin with FELIX_"
    ))]
    pub name: String,
    /// Its value. Put credentials into the Secret of secretName instead.
    #[schemars(length(max = 4096))]
    pub value: String,
}

/// Scheduled backups of the durable and quorum streams.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupSpec {
    /// The store.
    #[serde(flatten)]
    pub store: StoreSpec,
    /// When a backup runs, as in a CronJob.
    #[serde(default = "every_five_minutes")]
    #[schemars(length(min = 1, max = 128))]
    pub schedule: String,
    /// When all stored backups are read and checked, as in a CronJob, or `never`. Condition BackupVerified has the result.
    #[serde(default = "every_sunday")]
    #[schemars(length(min = 1, max = 128))]
    pub verify_schedule: String,
    /// While this is true, the cluster starts nothing that writes to the store, and no scheduled verification.
    #[serde(default)]
    pub suspend: bool,
    /// Older backups are deleted, but never the newest of a stream.
    #[serde(default = "seven")]
    #[schemars(range(min = 1, max = 36_500))]
    pub keep_days: i32,
    /// Condition BackedUp is False, and an alert fires, when the last good backup is older. If the schedule has a pause that is at
    /// least this long, the pause is added.
    #[serde(default = "one_hour")]
    pub max_age: DurationText,
}

/// The backups from which a new cluster gets its streams.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoverySpec {
    /// The store, which is only read.
    #[serde(flatten)]
    pub store: StoreSpec,
    /// Leaves out the records after this time, such as 2026-05-04T12:00:00Z. By default the newest backup is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bounds::time")]
    pub until: Option<String>,
    /// Chooses between the backups of several clusters. If that is needed, condition Recovered lists them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[-a-zA-Z0-9]+$')").message(
        "recovery.writer: write an ID as condition Recovered or `kubectl felix backup list` shows it"
    ))]
    pub writer: Option<String>,
    /// The retention of streams whose backup is older than their own, such as 30d. Raise it in their FelixStreams too. Without it, they
    /// are restored empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "retention::recovered_age")]
    pub retention_age: Option<String>,
    /// Restores a gap in place of each object that is damaged or missing.
    #[serde(default)]
    pub skip_damaged: bool,
}

impl RecoverySpec {
    /// The value of `retention_age` in seconds. `None` if it is absent or invalid.
    pub fn retention_seconds(&self) -> Option<u64> {
        Some(retention::parse_age(self.retention_age.as_deref()?)?.as_secs())
    }
}

/// How far `spec.recovery` is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(description = "")]
pub enum RecoveryPhase {
    /// Clients, FelixStreams and backups wait for it.
    Pending,
    /// All streams are restored.
    Complete,
    /// The cluster existed before it had the field.
    Skipped,
}

/// What is known of the runs of `spec.backup`, also after their Jobs are gone.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// The URL that these fields and lastBackupTime are about.
    #[schemars(length(max = 512))]
    pub url: String,
    /// Since when backups to it are scheduled. It is absent while they are suspended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bounds::time")]
    pub scheduled_since: Option<String>,
    /// The last backup, scheduled or manual.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run: Option<RunStatus>,
    /// The last verification, scheduled or manual.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_verification: Option<RunStatus>,
}

/// The result of a Job.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunStatus {
    /// When it has ended. For a Job that cannot start, when it was created.
    #[schemars(schema_with = "bounds::time")]
    pub time: String,
    /// Whether it has succeeded.
    pub succeeded: bool,
    /// Why it has failed, or what it warns of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    pub message: Option<String>,
}

fn every_five_minutes() -> String {
    "*/5 * * * *".to_owned()
}

fn every_sunday() -> String {
    "17 3 * * 0".to_owned()
}

const fn seven() -> i32 {
    7
}

fn one_hour() -> DurationText {
    DurationText::new("1h")
}
