//! An upgrade of Kubernetes under a running FelixCluster restarts no broker. Needs `dev/kube` (FELIX_KUBE names it) and
//! KUBERNETES, the version to upgrade to: `dev/e2e` runs this last, and only when asked to.

use anyhow::{Context, Result, ensure};
use felix_client::{Delivery, Record, Start};
use felix_e2e::{Kind, USUAL, cluster, run, scenario, stream};
use serde_json::json;

#[test]
fn an_upgrade_of_kubernetes_restarts_no_broker() -> Result<()> {
    let kube = std::env::var("FELIX_KUBE").context("FELIX_KUBE must name dev/kube, which can upgrade")?;
    scenario("upgrade", async |space| {
        space.install_operator(&[]).await?;
        space
            .ready_cluster(
                &cluster("demo", &json!({})),
                &[stream("orders", "demo", &json!({}))],
            )
            .await?;
        let client = space.connect("demo").await?;
        let mut orders = client.subscribe("orders").start(Start::Latest).open().await?;
        let before = space.broker_container("demo").await?;
        let from = space.client.apiserver_version().await?;

        run(&kube, &["upgrade"]).await?;
        let to = space.client.apiserver_version().await?;
        ensure!(
            from.minor != to.minor,
            "Kubernetes has still the version 1.{}",
            to.minor
        );

        // Once the operator has applied a change that needs no restart, it has also checked the pods again.
        let label = json!({ "spec": { "clientService": { "labels": { "team": "a" } } } });
        space.patch(Kind::Cluster, "demo", &label).await?;
        let settled = ("False", Some("Settled"));
        space
            .await_condition((Kind::Cluster, "demo"), "Progressing", settled, USUAL)
            .await?;
        let after = space.broker_container("demo").await?;
        ensure!(before == after, "the broker was {before:?} and is {after:?}");

        let publisher = client.publisher("orders").open().await?;
        publisher.send(Record::new("x")).await?.await?;
        let delivery = orders.next().await?;
        ensure!(
            matches!(delivery, Some(Delivery::Record(_))),
            "the subscription got {delivery:?}"
        );
        Ok(())
    })
}
