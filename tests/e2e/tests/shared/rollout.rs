//! Changes of a FelixCluster roll out without manual steps, and restart brokers only if they have to.

use anyhow::{Context, Result, ensure};
use felix_e2e::{Kind, SLOW, USUAL, await_object, cluster, scenario};
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{Pod, Service},
};
use kube::{
    ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::json;

use crate::three_brokers::allow_pods;

#[test]
fn a_good_image_after_a_bad_one_arrives_by_itself() -> Result<()> {
    scenario("bad-image", async |space| {
        space.install_operator(&[]).await?;
        let ready = space.ready_cluster(&cluster("demo", &json!({})), &[]).await?;
        let good = ready.data["status"]["image"]
            .as_str()
            .context("status.image is not set")?
            .to_owned();

        let bad =
            json!({ "spec": { "image": { "repository": "localhost/felix-broker", "tag": "no-such-tag" } } });
        space.patch(Kind::Cluster, "demo", &bad).await?;
        await_object(
            &space.api::<Pod>(),
            "demo-broker-0",
            "the pod cannot pull its image",
            USUAL,
            |pod| {
                let containers = pod?.status.as_ref()?.container_statuses.as_ref()?;
                let waiting = containers.first()?.state.as_ref()?.waiting.as_ref()?;
                waiting
                    .reason
                    .as_deref()
                    .is_some_and(|reason| reason.contains("Image"))
                    .then_some(())
            },
        )
        .await?;
        space
            .await_condition((Kind::Cluster, "demo"), "Ready", ("False", None), USUAL)
            .await?;

        space
            .patch(Kind::Cluster, "demo", &json!({ "spec": { "image": null } }))
            .await?;
        let ready = space
            .await_condition((Kind::Cluster, "demo"), "Ready", ("True", None), SLOW)
            .await?;
        ensure!(
            ready.data["status"]["image"] == good.as_str(),
            "the image in use is {}",
            ready.data["status"]["image"]
        );
        Ok(())
    })
}

#[test]
fn settings_and_resources_arrive_and_labels_restart_nothing() -> Result<()> {
    scenario("changes", async |space| {
        space.install_operator(&[]).await?;
        space.ready_cluster(&cluster("demo", &json!({})), &[]).await?;

        let old = space.broker_pod("demo").await?.uid();
        space
            .patch(
                Kind::Cluster,
                "demo",
                &json!({ "spec": { "config": { "maxConnections": 77 } } }),
            )
            .await?;
        space.await_new_broker("demo", &old).await?;
        space.await_ready(Kind::Cluster, "demo").await?;

        let old = space.broker_pod("demo").await?.uid();
        let beyond_quota = json!({ "spec": { "resources": { "limits": { "memory": "7Gi" } } } });
        space.patch(Kind::Cluster, "demo", &beyond_quota).await?;
        space
            .await_condition(
                (Kind::Cluster, "demo"),
                "Ready",
                ("False", Some("PodRefused")),
                USUAL,
            )
            .await?;
        ensure!(
            space.broker_pod("demo").await?.uid() == old,
            "the broker was stopped for a pod that is refused"
        );

        // The operator and the old pod fill the quota, and the old pod frees its part for the new one.
        allow_pods(space, "2").await?;
        let fitting = json!({ "spec": {
            "resources": { "limits": { "cpu": "1", "memory": "320Mi", "ephemeral-storage": "64Mi" } },
            "env": [{ "name": "NODE", "valueFrom": { "fieldRef": { "fieldPath": "spec.nodeName" } } }],
            "volumes": [{ "name": "scratch", "emptyDir": {} }],
            "volumeMounts": [{ "name": "scratch", "mountPath": "/tmp" }],
        } });
        space.patch(Kind::Cluster, "demo", &fitting).await?;
        let pod = space.await_new_broker("demo", &old).await?;
        let container = pod
            .spec
            .and_then(|spec| spec.containers.into_iter().next())
            .context("no container")?;
        let limits = container
            .resources
            .and_then(|resources| resources.limits)
            .unwrap_or_default();
        ensure!(
            limits.get("memory").is_some_and(|memory| memory.0 == "320Mi"),
            "the broker's limits are {limits:?}"
        );
        space.await_ready(Kind::Cluster, "demo").await?;

        let old = space.broker_pod("demo").await?.uid();
        let labels = json!({
            "metadata": { "labels": { "team": "a" }, "annotations": { "note": "b" } },
            "spec": { "clientService": { "labels": { "team": "a" }, "annotations": { "note": "b" } } },
        });
        space.patch(Kind::Cluster, "demo", &labels).await?;
        await_object(
            &space.api::<Service>(),
            "demo",
            "the label is on the Service",
            USUAL,
            |service| {
                service?
                    .labels()
                    .get("team")
                    .filter(|team| *team == "a")
                    .map(drop)
            },
        )
        .await?;
        let ready = space.await_ready(Kind::Cluster, "demo").await?;
        let progressing = ready.data["status"]["conditions"]
            .as_array()
            .and_then(|all| all.iter().find(|c| c["type"] == "Progressing"));
        ensure!(
            progressing.is_none_or(|p| p["status"] != "True"),
            "still progressing: {progressing:?}"
        );
        let pod = space.broker_pod("demo").await?;
        ensure!(pod.uid() == old, "changed labels restarted the broker");
        Ok(())
    })
}

#[test]
fn what_only_the_operator_would_change_waits_for_a_restart_that_is_asked_for() -> Result<()> {
    scenario("pending-restart", async |space| {
        space.install_operator(&[]).await?;
        space.ready_cluster(&cluster("demo", &json!({})), &[]).await?;
        let old = space.broker_pod("demo").await?.uid();
        let sets = space.api::<StatefulSet>();
        let before = sets.get("demo-broker").await?.metadata.generation;

        // As if another version of the operator had rendered the template.
        let rendered = json!({ "metadata": { "annotations": { "felix.dev/template-hash": "another" } } });
        sets.patch("demo-broker", &PatchParams::default(), &Patch::Merge(&rendered))
            .await?;
        let pending = ("False", Some("PendingRestart"));
        space
            .await_condition((Kind::Cluster, "demo"), "Progressing", pending, USUAL)
            .await?;
        ensure!(
            sets.get("demo-broker").await?.metadata.generation == before,
            "the pod template was changed"
        );
        ensure!(
            space.broker_pod("demo").await?.uid() == old,
            "the broker was restarted"
        );

        let restart = json!({ "metadata": { "annotations": { "felix.dev/restarted-at": "now" } } });
        space.patch(Kind::Cluster, "demo", &restart).await?;
        space.await_new_broker("demo", &old).await?;
        space
            .await_condition(
                (Kind::Cluster, "demo"),
                "Progressing",
                ("False", Some("Settled")),
                USUAL,
            )
            .await?;
        Ok(())
    })
}
