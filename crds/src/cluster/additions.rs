//! Environment variables and volumes that users add to the pods of brokers: bounded subsets of their core/v1 types.
//!
//! There are no volumes of the node, of drivers or with tokens, because they would give the pod rights that the spec's author may lack.

use std::ops::Not as _;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use crate::quantity::{ByteQuantity, listed_byte_count_schema};

/// An environment variable, as in a container.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.value) || !has(self.valueFrom)").message("env: write either value or valueFrom"))]
pub struct EnvVarSpec {
    /// Its name. It may not contain FELIX_, begin with LD_, or be POD_IP or POD_NAME.
    #[schemars(length(min = 1, max = 128))]
    #[x_kube(validation = Rule::new("!self.contains('FELIX_')").message(
        "env: choose a name without FELIX_; the brokers' settings come from spec.config and the other fields of the spec"
    ))]
    #[x_kube(validation = Rule::new("self.matches('^[-._a-zA-Z][-._a-zA-Z0-9]*$') && !self.matches('^(LD_|POD_IP$|POD_NAME$)')").message(
        "env: choose a name of letters, digits and -._; the operator sets POD_IP and POD_NAME, and LD_ would change the broker's program"
    ))]
    pub name: String,
    /// Its value.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 4096))]
    pub value: String,
    /// Where its value comes from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_from: Option<EnvSourceSpec>,
}

/// Where the value of a variable comes from.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(one_of(&["configMapKeyRef", "secretKeyRef", "fieldRef", "resourceFieldRef"])).message(
    "valueFrom: write exactly one of configMapKeyRef, secretKeyRef, fieldRef and resourceFieldRef"
))]
pub struct EnvSourceSpec {
    /// A key of a ConfigMap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map_key_ref: Option<KeyReference>,
    /// A key of a Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key_ref: Option<KeyReference>,
    /// A field of the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field_ref: Option<FieldReference>,
    /// A request or a limit of the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource_field_ref: Option<ResourceReference>,
}

/// A key of a ConfigMap or a Secret.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyReference {
    /// Name of the object, in this namespace.
    #[schemars(length(min = 1, max = 253), pattern(OBJECT_NAME))]
    pub name: String,
    /// The key.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
    /// Whether the pod may start without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub optional: Option<bool>,
}

/// A field of the pod.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FieldReference {
    /// Version of the pod's schema. v1 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 16))]
    pub api_version: Option<String>,
    /// Its path, for example spec.nodeName.
    #[schemars(length(min = 1, max = 512))]
    pub field_path: String,
}

/// A request or a limit of the container.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceReference {
    /// Name of the container, which is broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 6), pattern("^broker$"))]
    pub container_name: Option<String>,
    /// Which one, for example limits.memory.
    #[schemars(length(min = 1, max = 64))]
    pub resource: String,
    /// The unit, for example 1Mi or 1m. "1" by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 3), pattern("^1(m|k|M|G|T|Ki|Mi|Gi|Ti)?$"))]
    pub divisor: Option<String>,
}

/// A volume, as in a pod.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(one_of(&["configMap", "secret", "emptyDir", "persistentVolumeClaim"])).message(
    "volumes: write exactly one of configMap, secret, emptyDir and persistentVolumeClaim; hostPath and other kinds are not allowed"
))]
pub struct VolumeSpec {
    /// Its name, other than config and data.
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$') && !(self in ['config', 'data'])").message(
        "volumes: choose a name of lower-case letters, digits and '-'; config and data are the operator's own"
    ))]
    pub name: String,
    /// The keys of a ConfigMap as files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map: Option<ConfigMapVolumeSpec>,
    /// The keys of a Secret as files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<SecretVolumeSpec>,
    /// An empty directory that lasts as long as the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub empty_dir: Option<EmptyDirSpec>,
    /// A claim that all brokers share, so several need one that many nodes can mount.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistent_volume_claim: Option<ClaimVolumeSpec>,
}

/// The keys of a ConfigMap as files.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigMapVolumeSpec {
    /// Name of the ConfigMap, in this namespace.
    #[schemars(length(min = 1, max = 253), pattern(OBJECT_NAME))]
    pub name: String,
    /// Its files.
    #[serde(flatten)]
    pub files: FilesSpec,
}

/// The keys of a Secret as files.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SecretVolumeSpec {
    /// Name of the Secret, in this namespace.
    #[schemars(length(min = 1, max = 253), pattern(OBJECT_NAME))]
    pub secret_name: String,
    /// Its files.
    #[serde(flatten)]
    pub files: FilesSpec,
}

/// Which keys become files.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FilesSpec {
    /// The keys to mount. All by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub items: Vec<FileSpec>,
    /// Permissions of the files. 0644 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 511))]
    pub default_mode: Option<i32>,
    /// Whether the pod may start without the object or its keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub optional: Option<bool>,
}

/// A key as a file.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSpec {
    /// The key.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
    /// Path of the file within the volume.
    #[schemars(length(min = 1, max = 253))]
    pub path: String,
    /// Permissions of the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 511))]
    pub mode: Option<i32>,
}

/// An empty directory.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EmptyDirSpec {
    /// Memory keeps the files in memory, where they count towards the limit. By default they are on the node's disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub medium: Option<Medium>,
    /// The most that it may hold, for example 1Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "size_limit")]
    pub size_limit: Option<ByteQuantity>,
}

/// Where an empty directory is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(description = "")]
pub enum Medium {
    /// In memory.
    Memory,
}

/// An existing PersistentVolumeClaim.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClaimVolumeSpec {
    /// Name of the claim, in this namespace.
    #[schemars(length(min = 1, max = 253), pattern(OBJECT_NAME))]
    pub claim_name: String,
    /// Whether it is mounted read-only.
    #[serde(default, skip_serializing_if = "<&bool>::not")]
    pub read_only: bool,
}

/// Where a volume appears, as in a container.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeMountSpec {
    /// Name of an entry of volumes.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// An absolute path. It may not be in or above /etc/felix, /var/lib/felix, /usr/local/bin or /usr/lib, nor in /lib, /lib64, /dev, /proc or /sys.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("self.matches('^(/[^/:]+)+/?$') && !self.matches('/[.][.]?(/|$)')").message(
        "mountPath: write an absolute path such as /mnt/extra, without '.', '..' or empty parts"
    ))]
    #[x_kube(validation = Rule::new(
        "!self.matches('^/(etc/felix|var/lib/felix|usr/local/bin|(usr/)?lib(64)?|dev|proc|sys)(/|$)') && !self.matches('^/(etc|var|var/lib|usr|usr/local)/?$')"
    ).message(
        "mountPath: choose a path such as /mnt/extra; the broker needs /etc/felix, /var/lib/felix, /usr/local/bin, its libraries, /dev, /proc and /sys"
    ))]
    pub mount_path: String,
    /// The file or directory of the volume to mount. By default all of it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 253))]
    pub sub_path: String,
    /// Whether it is mounted read-only.
    #[serde(default, skip_serializing_if = "<&bool>::not")]
    pub read_only: bool,
}

/// The operator puts these names into the paths of its requests.
const OBJECT_NAME: &str = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";

/// CEL rule: exactly one of these fields is set.
fn one_of(fields: &[&str]) -> String {
    let counts = Vec::from_iter(fields.iter().map(|field| format!("(has(self.{field}) ? 1 : 0)")));
    format!("{} == 1", counts.join(" + "))
}

fn size_limit(_: &mut SchemaGenerator) -> Schema {
    listed_byte_count_schema(0, 1 << 50)
}
