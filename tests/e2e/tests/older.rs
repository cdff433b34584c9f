//! A client from before tokens works through the upgrade of operator and broker, with None and with Audit. `dev/check/upgrade-felix`
//! runs this: it loads the images with the tag `older`, and names their chart in FELIX_OLDER_CHART.

use anyhow::{Context, Result, ensure};
use felix_e2e::{ClientPod, Kind, Space, USUAL, chart_dir, cluster, helm, scenario, stream};
use serde_json::{Value, json};

#[test]
fn an_older_client_works_through_the_upgrade() -> Result<()> {
    let chart = std::env::var("FELIX_OLDER_CHART").context("run dev/check/upgrade-felix")?;
    scenario("older", async |space| {
        install(space, &chart, "older").await?;
        let streams = ["orders", "ledger"].map(|name| stream(name, "demo", &json!({ "class": "durable" })));
        space
            .ready_cluster(&cluster("demo", &json!({})), &streams)
            .await?;
        let lasting = ClientPod {
            stream: "ledger",
            goes_on: true,
            ..older_client(space)
        };
        lasting.start(space).await?;
        works(space, "older operator, older broker", "").await?;

        let container = space.broker_container("demo").await?;
        let version = env!("CARGO_PKG_VERSION");
        install(space, &chart_dir().to_string_lossy(), version).await?;
        let audit = json!({ "authentication": { "type": "Audit" } });
        space
            .patch(Kind::Cluster, "demo", &json!({ "spec": audit }))
            .await?;
        let too_old = space
            .await_condition(
                (Kind::Cluster, "demo"),
                "Ready",
                ("False", Some("BrokerTooOld")),
                USUAL,
            )
            .await?;
        eprintln!("older: {}", too_old.data["status"]["conditions"][0]["message"]);
        works(space, "new operator, older broker, Audit", "Open").await?;
        space
            .change(
                Kind::Cluster,
                "demo",
                json!({ "authentication": { "type": "None" } }),
            )
            .await?;
        works(space, "new operator, older broker, None", "Open").await?;
        ensure!(
            space.broker_container("demo").await? == container,
            "the new operator restarted the broker"
        );

        for (kind, column) in [("None", "Open"), ("Audit", "Audit")] {
            space.change(Kind::Cluster, "demo", spec(version, kind)).await?;
            works(space, &format!("new broker, {kind}"), column).await?;
        }
        space.change(Kind::Cluster, "demo", spec("older", "None")).await?;
        works(space, "back to the older broker, None", "Open").await?;

        space
            .change(Kind::Cluster, "demo", spec(version, "Token"))
            .await?;
        let refusal = older_client(space)
            .start(space)
            .await?
            .fails_with("token")
            .await?;
        eprintln!("older: new broker, Token: {refusal}");
        Ok(())
    })
}

fn older_client(space: &Space) -> ClientPod<'_> {
    ClientPod {
        tag: "older",
        sends_token: false,
        ..ClientPod::new(space)
    }
}

fn spec(tag: &str, kind: &str) -> Value {
    json!({ "image": { "repository": "localhost/felix-broker", "tag": tag }, "authentication": { "type": kind } })
}

async fn install(space: &Space, chart: &str, tag: &str) -> Result<()> {
    let values = format!("crds.enabled=false,images.operator.tag={tag},images.broker.tag={tag}");
    helm(&[
        "upgrade",
        "--install",
        "felix",
        chart,
        "--namespace",
        &space.name,
        "--wait",
        "--set",
        &values,
    ])
    .await?;
    space.operator_pod().await.map(drop)
}

/// A new pod of the older client passes, and the one that has run from the beginning still publishes.
async fn works(space: &Space, step: &str, column: &str) -> Result<()> {
    older_client(space)
        .start(space)
        .await?
        .succeeds()
        .await
        .context(step.to_owned())?;
    let client = space.connect("demo").await?;
    let mut ledger = client.subscribe("ledger").open().await?;
    let next = tokio::time::timeout(USUAL, ledger.next()).await;
    next.with_context(|| format!("{step}: the first client publishes no more"))??;
    client.close().await;
    let shown = space.access_column().await?;
    ensure!(shown == column, "{step}: the column says {shown:?}");
    eprintln!("older: {step}: the older client works; column {shown:?}");
    Ok(())
}
