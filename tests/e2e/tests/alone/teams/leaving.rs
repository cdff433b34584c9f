//! A team loses its consent and gets it back. Then namespaces are deleted, with the brokers up and down.

use anyhow::{Result, ensure};
use felix_client::{Delivery, Start};
use felix_e2e::{Kind, USUAL, await_object, poll};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

use super::{Platform, borders::forbidden};

pub(super) async fn check(
    Platform {
        home, shop, reports, ..
    }: &Platform<'_>,
) -> Result<()> {
    let orders = shop.prefixed("orders");
    shop.set_consent(false).await?;
    shop.await_reason("orders", "NotAllowed").await?;
    let client = shop.connect().await?;
    poll("the stream is locked", USUAL, async || {
        forbidden("reading", client.subscribe(&orders).open().await).map(Some)
    })
    .await?;
    shop.delete("private").await?;

    shop.set_consent(true).await?;
    shop.await_reason("orders", "Serving").await?;
    for stream in [&orders, &shop.prefixed("private")] {
        let mut records = client
            .subscribe(stream)
            .start(Start::Earliest)
            .until_end()
            .open()
            .await?;
        ensure!(
            matches!(records.next().await?, Some(Delivery::Record(_))),
            "{stream} has lost its records"
        );
    }
    client.close().await;

    reports
        .declare(
            "daily",
            json!({ "class": "durable", "deletionPolicy": "Delete" }),
            "Serving",
        )
        .await?;
    shop.end().await?;
    home.patch(Kind::Cluster, "demo", &json!({ "spec": { "replicas": 0 } }))
        .await?;
    await_object(
        &home.api::<Pod>(),
        "demo-broker-0",
        "the broker stops",
        USUAL,
        |pod| pod.is_none().then_some(()),
    )
    .await?;
    reports.end().await?;
    home.change(Kind::Cluster, "demo", json!({ "replicas": 1 }))
        .await?;
    let kept = json!([
        reports.prefixed("daily"),
        shop.prefixed("audit"),
        shop.prefixed("kept"),
        shop.prefixed("private")
    ]);
    await_object(
        &home.felix(Kind::Cluster),
        "demo",
        "only orders is deleted",
        USUAL,
        |cluster| {
            let status = &cluster?.data["status"];
            (status["keptStreams"] == kept && status["teams"].is_null()).then_some(())
        },
    )
    .await
}
