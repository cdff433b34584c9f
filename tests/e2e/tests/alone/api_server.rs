//! A cluster with token authentication learns of a changed rule and of a new signing key in time. Its broker can restart without
//! API server and operator. Needs `dev/kube` (FELIX_KUBE names it).

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use felix_client::{Client, Delivery, GapReason, Record};
use felix_e2e::{
    BrokerNode, ClientPod, Kind, Space, USUAL, cluster, poll, round_trip, run, scenario, stream,
};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

/// Maximum time until a changed rule takes effect.
const RULE_HOLDS: Duration = Duration::from_secs(5);
/// Maximum time until a token with a new signing key is accepted.
const KEY_IS_KNOWN: Duration = Duration::from_secs(120);

#[test]
fn a_closed_cluster_follows_the_api_server_and_does_without_it() -> Result<()> {
    let _alone = super::alone();
    let kube = std::env::var("FELIX_KUBE")
        .context("FELIX_KUBE must name dev/kube, which can stop the API server")?;
    scenario("api-server", async |space| {
        space.install_operator(&[]).await?;
        let demo = cluster("demo", &json!({ "authentication": { "type": "Token" } }));
        space
            .ready_cluster(&demo, &[stream("orders", "demo", &json!({}))])
            .await?;
        let client = space.connect_with_token("demo").await?;
        changed_rule(space, &client).await.context("a changed rule")?;
        new_key(space, &kube).await.context("a new signing key")?;
        all_away(space, &kube, &client)
            .await
            .context("API server and operator away")
    })
}

async fn changed_rule(space: &Space, client: &Client) -> Result<()> {
    let publisher = client.publisher("orders").open().await?;
    let publish = async || anyhow::Ok(publisher.send(Record::new("x")).await?.await?);
    publish().await?;
    space
        .patch(Kind::Stream, "orders", &json!({ "spec": { "access": [] } }))
        .await?;
    let begun = Instant::now();
    let refusal = poll("the publisher is cut off", RULE_HOLDS, async || {
        Ok(publish().await.err())
    })
    .await?;
    eprintln!(
        "api-server: {:.1?} after the rule went: {refusal}",
        begun.elapsed()
    );
    space
        .change(Kind::Stream, "orders", json!({ "access": null }))
        .await
}

async fn new_key(space: &Space, kube: &str) -> Result<()> {
    run(kube, &["new-signing-key"]).await?;
    let begun = Instant::now();
    let get_in = async {
        // This client connects before the broker has the new key, and must keep retrying.
        let early = space.client_of("demo").await?.ready_timeout(KEY_IS_KNOWN);
        round_trip(&space.with_token(early, "demo").await?.connect().await?).await?;
        ClientPod::new(space).start(space).await?.succeeds().await
    };
    tokio::time::timeout(KEY_IS_KNOWN, get_in).await??;
    eprintln!(
        "api-server: a new pod got in {:.0?} after the new signing key",
        begun.elapsed()
    );
    Ok(())
}

async fn all_away(space: &Space, kube: &str, client: &Client) -> Result<()> {
    let node = BrokerNode::of(space, "demo").await?;
    let container = space.broker_container("demo").await?;
    let stranger = space.client_of("demo").await?;
    let mut orders = client.subscribe("orders").open().await?;
    let operator = space.operator_pod().await?;
    run(
        "kubectl",
        &[
            "scale",
            "deployment/felix-operator",
            "--replicas=0",
            "--namespace",
            &space.name,
        ],
    )
    .await?;
    space.delete_and_await(&space.api::<Pod>(), &operator).await?;

    run(kube, &["stop", "kube-apiserver"]).await?;
    let meanwhile = async {
        ensure!(
            space.client.apiserver_version().await.is_err(),
            "the API server answers"
        );
        node.kill_container(&container).await?;
        let begun = Instant::now();
        let delivery = tokio::time::timeout(USUAL, orders.next()).await??;
        let restarted =
            matches!(&delivery, Some(Delivery::Gap(gap)) if gap.reason == GapReason::FormerIncarnation);
        ensure!(restarted, "the subscription got {delivery:?}");
        round_trip(client).await?;
        eprintln!(
            "api-server: without API server and operator, the client was back {:.1?} after kill -9",
            begun.elapsed()
        );
        let refusal = stranger
            .connect()
            .await
            .err()
            .context("the broker came back open")?;
        ensure!(refusal.to_string().contains("token"), "{refusal}");
        Ok(())
    };
    let outcome = meanwhile.await;
    run(kube, &["restart", "kube-apiserver"]).await?;
    outcome
}
