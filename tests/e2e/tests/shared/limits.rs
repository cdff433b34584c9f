//! The limits of a FelixCluster and of a FelixStream reach the broker, and restart nothing.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use felix_client::{ErrorCode, PublishError, Record};
use felix_e2e::{Kind, QUICK, Space, cluster, poll, scenario, stream};
use serde_json::json;

const CLUSTER: (Kind, &str) = (Kind::Cluster, "demo");

#[test]
fn limits_reach_the_broker_without_a_restart() -> Result<()> {
    scenario("limits", async |space| {
        space.install_operator(&[]).await?;
        let demo =
            json!({ "authentication": { "type": "Token" }, "limits": { "defaultRetentionBytes": "2Mi" } });
        let orders = json!({ "class": "durable", "overload": "shed", "publishBytesPerSecond": "1Ki" });
        space
            .ready_cluster(&cluster("demo", &demo), &[stream("orders", "demo", &orders)])
            .await?;
        let container = space.broker_container("demo").await?;
        let status = space.await_ready(Kind::Stream, "orders").await?.data["status"].take();
        ensure!(status["defaultRetentionBytes"] == 2 << 20, "{status:#}");
        space
            .await_condition(CLUSTER, "RetentionFits", ("True", Some("Fits")), QUICK)
            .await?;

        let client = space.connect_with_token("demo").await?;
        let publisher = client.publisher("orders").open().await?;
        // The first record leaves a debt of minutes.
        let publish = async || publisher.send(Record::new(vec![0; 200 << 10])).await?.await;
        publish().await?;
        let refused = publish().await;
        ensure!(
            matches!(
                refused,
                Err(PublishError::Refused {
                    code: ErrorCode::RateLimited,
                    detail: 1024
                })
            ),
            "at the rate limit: {refused:?}"
        );
        let lifted = json!({ "spec": { "publishBytesPerSecond": null } });
        space.patch(Kind::Stream, "orders", &lifted).await?;
        poll("a record without the limit", QUICK, async || {
            Ok(publish().await.ok())
        })
        .await?;

        one_connection(space).await?;
        publish().await?;
        let now = space.broker_container("demo").await?;
        ensure!(
            now == container,
            "the broker was restarted: {container}, then {now}"
        );
        Ok(())
    })
}

/// The caller has a connection of the same service account already.
async fn one_connection(space: &Space) -> Result<()> {
    let one = json!({ "spec": { "limits": { "connectionsPerIdentity": 1 } } });
    space.patch(Kind::Cluster, "demo", &one).await?;
    space
        .await_condition(CLUSTER, "LimitsApplied", ("True", Some("Applied")), QUICK)
        .await?;
    poll("a refusal that names the limit", QUICK, async || {
        let second = space.with_token(space.client_of("demo").await?, "demo").await?;
        let Err(error) = second.connect_timeout(Duration::from_secs(2)).connect().await else {
            bail!("a second connection was accepted");
        };
        eprintln!("limits: a second connection: {error}");
        Ok(error.to_string().contains("connectionsPerIdentity").then_some(()))
    })
    .await
}
