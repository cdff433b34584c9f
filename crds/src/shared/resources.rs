//! Requests and limits of a container, and how they combine with defaults.

use std::collections::BTreeMap;

use k8s_openapi::{api::core::v1::ResourceRequirements, apimachinery::pkg::api::resource::Quantity};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::quantity::{
    ByteQuantity, CpuQuantity, QuantityError, UNLIMITED, at_least, at_most, bytes_or_unlimited_schema,
    canonical_bytes, canonical_cpu, cpu_or_unlimited_schema,
};

/// Resource requests and limits of a container.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(request_fits("memory")).message("resources: lower requests.memory to at most limits.memory"))]
#[x_kube(validation = Rule::new(request_fits("cpu")).message("resources: lower requests.cpu to at most limits.cpu"))]
#[x_kube(validation = Rule::new(request_fits("ephemeral__dash__storage")).message(
    "resources: lower requests.ephemeral-storage to at most limits.ephemeral-storage"
))]
pub struct ResourceSpec {
    /// What the scheduler reserves. A default is lowered to the limit that you set, and raised to half of your memory limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new(format!(
        "(!has(self.cpu) || self.cpu != '{UNLIMITED}') && (!has(self.memory) || self.memory != '{UNLIMITED}')"
    )).message("resources.requests: write an amount; only a limit can be unlimited"))]
    pub requests: Option<ResourceAmounts>,
    /// The most that may be used. A default is raised to the request that you set, and `unlimited` removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<ResourceAmounts>,
}

/// Amounts of CPU, memory and local disk.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceAmounts {
    /// CPU in cores, for example 2 or 500m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "cpu_or_unlimited_schema")]
    pub cpu: Option<CpuQuantity>,
    /// Memory, for example 2Gi; at least 64Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bytes_or_unlimited_schema")]
    #[x_kube(validation = Rule::new(at_least("self", "64Mi")).message(
        "memory: give a broker, a benchmark or a backup at least 64Mi"
    ))]
    pub memory: Option<ByteQuantity>,
    /// Space on the node for the container's log and emptyDir volumes, for example 1Gi. It has no default.
    #[serde(
        rename = "ephemeral-storage",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub ephemeral_storage: Option<ByteQuantity>,
}

/// The defaults of a broker and of a benchmark.
impl Default for ResourceSpec {
    fn default() -> Self {
        Self {
            requests: Some(ResourceAmounts::new("250m", "512Mi")),
            limits: Some(ResourceAmounts::new("2", "1Gi")),
        }
    }
}

impl ResourceAmounts {
    /// Wraps the texts without checking them.
    pub fn new(cpu: &str, memory: &str) -> Self {
        Self {
            cpu: Some(CpuQuantity::new(cpu)),
            memory: Some(ByteQuantity::new(memory)),
            ephemeral_storage: None,
        }
    }
}

impl ResourceSpec {
    /// The resources of the container, in canonical spelling. What this spec leaves out comes from `defaults`.
    ///
    /// # Errors
    /// If an amount is invalid.
    pub fn requirements(&self, defaults: &Self) -> Result<ResourceRequirements, QuantityError> {
        let mut requests = BTreeMap::new();
        let mut limits = BTreeMap::new();
        for resource in [Resource::Cpu, Resource::Memory, Resource::EphemeralStorage] {
            let (request, limit) = self.resolve(resource, defaults)?;
            let entry = |amount| (resource.name().to_owned(), Quantity(resource.spell(amount)));
            requests.extend(request.map(entry));
            limits.extend(limit.map(entry));
        }
        Ok(ResourceRequirements {
            requests: Some(requests).filter(|amounts| !amounts.is_empty()),
            limits: Some(limits).filter(|amounts| !amounts.is_empty()),
            claims: None,
        })
    }

    /// The memory limit in bytes, if there is one.
    pub(crate) fn memory_limit(&self, defaults: &Self) -> Option<i64> {
        self.resolve(Resource::Memory, defaults).ok()?.1
    }

    /// The request and the limit of one resource.
    fn resolve(
        &self,
        resource: Resource,
        defaults: &Self,
    ) -> Result<(Option<i64>, Option<i64>), QuantityError> {
        let mut default_request = resource.read(defaults.requests.as_ref())?;
        let request = resource.read(self.requests.as_ref())?;
        let limit = match resource.text(self.limits.as_ref()).as_deref() {
            Some(UNLIMITED) => None,
            Some(_) => resource.read(self.limits.as_ref())?,
            None => {
                let default = resource.read(defaults.limits.as_ref())?;
                default.map(|default| default.max(request.unwrap_or_default()))
            }
        };
        // A broker fills half of its memory limit, and a node that is short of memory first evicts the pods that exceed their request.
        if matches!(resource, Resource::Memory) && resource.text(self.limits.as_ref()).is_some() {
            default_request = default_request.max(limit.map(|limit| limit / 2));
        }
        let most = limit.unwrap_or(i64::MAX);
        Ok((
            request.or_else(|| default_request.map(|default| default.min(most))),
            limit,
        ))
    }
}

#[derive(Clone, Copy)]
enum Resource {
    Cpu,
    Memory,
    EphemeralStorage,
}

impl Resource {
    const fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::EphemeralStorage => "ephemeral-storage",
        }
    }

    fn text(self, amounts: Option<&ResourceAmounts>) -> Option<String> {
        match self {
            Self::Cpu => amounts?.cpu.clone().map(String::from),
            Self::Memory => amounts?.memory.clone().map(String::from),
            Self::EphemeralStorage => amounts?.ephemeral_storage.clone().map(String::from),
        }
    }

    /// The amount in thousandths of a core, or in bytes.
    fn read(self, amounts: Option<&ResourceAmounts>) -> Result<Option<i64>, QuantityError> {
        let parse = |text| match self {
            Self::Cpu => CpuQuantity::new(text).millicores(),
            Self::Memory | Self::EphemeralStorage => ByteQuantity::new(text).bytes(),
        };
        self.text(amounts).map(parse).transpose()
    }

    fn spell(self, amount: i64) -> String {
        match self {
            Self::Cpu => canonical_cpu(amount),
            Self::Memory | Self::EphemeralStorage => canonical_bytes(amount),
        }
    }
}

/// CEL rule: the request for a resource is at most its limit.
fn request_fits(what: &str) -> String {
    format!(
        "!has(self.requests) || !has(self.limits) || !has(self.requests.{what}) || !has(self.limits.{what}) || {}",
        at_most(&format!("self.requests.{what}"), &format!("self.limits.{what}"))
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn resolved(spec: Value) -> Value {
        let spec: ResourceSpec = serde_json::from_value(spec).unwrap();
        json!(spec.requirements(&ResourceSpec::default()).unwrap())
    }

    #[test]
    fn what_is_left_out_keeps_its_default_unless_that_contradicts_what_is_set() {
        for (spec, requests, limits) in [
            (json!({}), ["250m", "512Mi"], ["2", "1Gi"]),
            (
                json!({ "requests": { "cpu": "300m" } }),
                ["300m", "512Mi"],
                ["2", "1Gi"],
            ),
            (
                json!({ "requests": { "cpu": 4, "memory": "4096Mi" } }),
                ["4", "4Gi"],
                ["4", "4Gi"],
            ),
            (
                json!({ "limits": { "cpu": "0.2", "memory": "128Mi" } }),
                ["200m", "128Mi"],
                ["200m", "128Mi"],
            ),
            (
                json!({ "limits": { "memory": "8Gi" } }),
                ["250m", "4Gi"],
                ["2", "8Gi"],
            ),
        ] {
            let amounts = |[cpu, memory]: [&str; 2]| json!({ "cpu": cpu, "memory": memory });
            let expected = json!({ "requests": amounts(requests), "limits": amounts(limits) });
            assert_eq!(resolved(spec.clone()), expected, "{spec}");
        }
    }

    #[test]
    fn a_limit_can_be_removed_and_local_disk_added() {
        let spec = json!({ "limits": { "cpu": "unlimited", "ephemeral-storage": "1024Mi" } });
        let limits = json!({ "memory": "1Gi", "ephemeral-storage": "1Gi" });
        let requests = json!({ "cpu": "250m", "memory": "512Mi" });
        assert_eq!(resolved(spec), json!({ "requests": requests, "limits": limits }));
    }
}
