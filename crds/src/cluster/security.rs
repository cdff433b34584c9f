//! The identity of a cluster's pods: their security context and their ServiceAccounts.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::bounds;

/// The security context of a pod.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.runAsUser) || self.runAsUser != 0 || !self.runAsNonRoot").message(
    "podSecurityContext.runAsUser: choose another user than 0, or set runAsNonRoot to false"
))]
pub struct PodSecurityContextSpec {
    /// The user ID. It needs no entry in /etc/passwd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 2_147_483_647))]
    pub run_as_user: Option<i64>,
    /// The primary group ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 2_147_483_647))]
    pub run_as_group: Option<i64>,
    /// Whether the kubelet refuses to run the pod as root.
    #[serde(default = "yes")]
    pub run_as_non_root: bool,
    /// The group that Kubernetes lets write to the volume. Without it, the volume must be writable for the user already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 2_147_483_647))]
    pub fs_group: Option<i64>,
    /// When Kubernetes gives the volume's files to fsGroup. By default Always, which lets a new user open them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fs_group_change_policy: Option<FsGroupChangePolicy>,
    /// Further group IDs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(range(min = 0, max = 2_147_483_647)))]
    pub supplemental_groups: Vec<i64>,
    /// The SELinux label, as in a pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub se_linux_options: Option<SeLinuxOptionsSpec>,
    /// The seccomp profile, as in a pod. By default RuntimeDefault.
    #[serde(default)]
    pub seccomp_profile: SeccompProfileSpec,
}

/// When Kubernetes gives the volume's files to fsGroup. By default Always, which lets a new user open them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum FsGroupChangePolicy {
    /// At each start of a pod.
    Always,
    /// Only if the volume's root has another group or other permissions.
    OnRootMismatch,
}

/// An SELinux label.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeLinuxOptionsSpec {
    /// The SELinux user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub user: Option<String>,
    /// The SELinux role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub role: Option<String>,
    /// The SELinux type.
    #[serde(rename = "type", default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub kind: Option<String>,
    /// The SELinux level, such as s0:c26,c5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub level: Option<String>,
}

/// A seccomp profile.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("(self.type == 'Localhost') == has(self.localhostProfile)").message(
    "podSecurityContext.seccompProfile: set localhostProfile with the type Localhost, and only with that"
))]
pub struct SeccompProfileSpec {
    /// Where the profile comes from.
    #[serde(rename = "type")]
    pub kind: SeccompKind,
    /// The profile's file, relative to the kubelet's folder of profiles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub localhost_profile: Option<String>,
}

/// Where a seccomp profile comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SeccompKind {
    /// The container runtime.
    #[default]
    RuntimeDefault,
    /// A file on the node.
    Localhost,
    /// There is no profile.
    Unconfined,
}

/// The ServiceAccounts that the operator creates for a cluster.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceAccountSpec {
    /// Additional annotations. A change restarts nothing.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "bounds::annotations")]
    #[x_kube(validation = Rule::new(bounds::ANNOTATION_KEYS).message(
        "serviceAccount.annotations: write keys such as example.com/owner, and none that begins with felix.dev/"
    ))]
    pub annotations: BTreeMap<String, String>,
}

fn yes() -> bool {
    true
}
