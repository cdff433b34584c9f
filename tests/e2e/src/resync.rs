//! Shortens the operator's resync period, so that a scenario need not wait for minutes.

use anyhow::Result;
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::{Space, USUAL, await_object};

/// Sets the period to two seconds. It patches the operator's pod, because the chart has no value for it.
///
/// # Errors
/// If the operator does not become ready with it.
pub async fn resync_often(space: &Space) -> Result<()> {
    let environment = json!([{ "name": "FELIX_OPERATOR_RESYNC_SECONDS", "value": "2" }]);
    let container = json!({ "name": "operator", "env": environment });
    let patch = json!({ "spec": { "template": { "spec": { "containers": [container] } } } });
    let api = space.api::<Deployment>();
    let patched = api
        .patch(
            "felix-operator",
            &PatchParams::default(),
            &Patch::Strategic(patch),
        )
        .await?;
    await_object(
        &api,
        "felix-operator",
        "the operator resyncs often",
        USUAL,
        |deployment| {
            let status = deployment?.status.as_ref()?;
            let current = status.observed_generation >= patched.metadata.generation;
            (current && status.updated_replicas == Some(1) && status.ready_replicas == Some(1)).then_some(())
        },
    )
    .await
}
