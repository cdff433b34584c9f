//! Gives a running cluster an arbitrary user ID, annotations and a NetworkPolicy, and checks the objects that result.

use anyhow::{Context, Result, ensure};
use felix_e2e::{Kind, Space};
use k8s_openapi::api::{
    core::v1::{PersistentVolumeClaim, Pod, ServiceAccount},
    networking::v1::NetworkPolicy,
};
use kube::{
    ResourceExt,
    api::ListParams,
    core::{Selector, SelectorExt as _},
};
use serde_json::json;

/// An ID like those that OpenShift chooses. The images have no entry for it in /etc/passwd.
pub(super) const USER: i64 = 1_000_660_000;

/// Keeps the volume's group, so that the root of the volume does not show that anything has changed.
pub(super) async fn tighten(space: &Space) -> Result<()> {
    let before = space.broker_pod("demo").await?.uid();
    let annotations = json!({ "annotations": { "example.com/owner": "platform" } });
    let spec = json!({
        "podSecurityContext": { "runAsUser": USER, "fsGroup": 65532 },
        "storage": annotations,
        "serviceAccount": annotations,
        "networkPolicy": { "clients": [] },
    });
    space
        .patch(Kind::Cluster, "demo", &json!({ "spec": spec }))
        .await?;
    space.await_new_broker("demo", &before).await?;
    space.await_ready(Kind::Cluster, "demo").await.map(drop)
}

/// Call it after a command and a benchmark have run.
pub(super) async fn check_objects(space: &Space) -> Result<()> {
    let claim = space
        .api::<PersistentVolumeClaim>()
        .get("data-demo-broker-0")
        .await?;
    let account = space.api::<ServiceAccount>().get("demo-broker").await?;
    for annotations in [claim.annotations(), account.annotations()] {
        ensure!(annotations.contains_key("example.com/owner"), "{annotations:?}");
    }
    let policy = space.api::<NetworkPolicy>().get("demo-broker").await?;
    for (label, ports) in [
        ("app.kubernetes.io/component=operator", &[8443][..]),
        ("app.kubernetes.io/component=broker", &[5001]),
        ("app.kubernetes.io/component=benchmark", &[5000]),
        ("app.kubernetes.io/name=felix-cli", &[5000, 8443]),
    ] {
        let pods = space
            .api::<Pod>()
            .list(&ListParams::default().labels(label))
            .await?
            .items;
        let users = Vec::from_iter(pods.iter().map(user));
        // The pods of earlier commands still run as the former user.
        let pod = pods.iter().find(|pod| user(pod) == Some(USER));
        let pod = pod.with_context(|| format!("the pods with {label} have the users {users:?}"))?;
        for port in ports {
            ensure!(
                names_pod(&policy, pod, *port)?,
                "{label} may not connect to port {port}: {:?}",
                policy.spec
            );
        }
    }
    Ok(())
}

fn user(pod: &Pod) -> Option<i64> {
    pod.spec.as_ref()?.security_context.as_ref()?.run_as_user
}

/// Whether a rule for this port selects the pod. `dev/kube` enforces no policy, so this is the only check of the real labels.
fn names_pod(policy: &NetworkPolicy, pod: &Pod, port: u16) -> Result<bool> {
    let rules = policy.spec.iter().flat_map(|spec| spec.ingress.iter().flatten());
    let for_port = rules.filter(|rule| rule.ports.iter().flatten().any(|open| json!(open.port) == port));
    let peers = for_port.flat_map(|rule| rule.from.iter().flatten());
    for selector in peers.filter_map(|peer| peer.pod_selector.clone()) {
        if Selector::try_from(selector)?.matches(pod.labels()) {
            return Ok(true);
        }
    }
    Ok(false)
}
