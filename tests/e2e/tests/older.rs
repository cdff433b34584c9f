//! Upgrades of operator and broker. `dev/check/upgrade-felix` runs one of these tests: it loads the images with the tag `older`, and
//! names their chart in FELIX_OLDER_CHART.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use felix_e2e::{
    ClientPod, Kind, Space, USUAL, chart_dir, cluster, helm, plugin::expect, scenario, scenario_within,
    stream,
};
use serde_json::{Value, json};

#[test]
fn the_upgrade_from_the_last_release_changes_no_stream() -> Result<()> {
    let chart = std::env::var("FELIX_OLDER_CHART").context("run dev/check/upgrade-felix")?;
    let specs = [
        ("unlimited", json!({ "class": "durable" })),
        (
            "oversized",
            json!({ "class": "durable", "retention": { "bytes": "500Gi" } }),
        ),
        (
            "shop.orders",
            json!({ "class": "durable", "shards": 2, "compression": "zstd" }),
        ),
    ];
    let names = specs.each_ref().map(|(name, _)| *name);
    let streams = specs.map(|(name, spec)| stream(name, "demo", &spec));
    scenario_within("last-release", Duration::from_mins(15), async |space| {
        install(space, &chart, "older").await?;
        space
            .ready_cluster(&cluster("demo", &json!({})), &streams)
            .await?;
        for name in names {
            expect(space, &format!("publish {name} kept"), 0, "1 record").await?;
        }
        let before = stored_streams(space).await?;
        ensure!(before.len() == names.len(), "{before:?}");
        let container = space.broker_container("demo").await?;

        let version = env!("CARGO_PKG_VERSION");
        install(space, &chart_dir().to_string_lossy(), version).await?;
        // This change shows when the new operator has reconciled a stream.
        for name in names {
            space
                .change(Kind::Stream, name, json!({ "deletionPolicy": "Delete" }))
                .await?;
        }
        ensure!(
            stored_streams(space).await? == before,
            "the new operator has changed a stream"
        );
        ensure!(
            space.broker_container("demo").await? == container,
            "the new operator restarted the broker"
        );

        for tag in [version, "older"] {
            space.change(Kind::Cluster, "demo", spec(tag, "None")).await?;
            for name in names {
                space.await_ready(Kind::Stream, name).await?;
                expect(space, &format!("tail {name} --exit"), 0, "kept").await?;
            }
            ensure!(
                stored_streams(space).await? == before,
                "the broker {tag} has changed a stream"
            );
        }
        eprintln!(
            "last-release: the upgrade and the rollback have changed none of {} streams",
            names.len()
        );
        Ok(())
    })
}

/// The identity and the settings of each stream, as the broker has them.
async fn stored_streams(space: &Space) -> Result<Vec<Value>> {
    let output = expect(space, "streams --json", 0, "").await?;
    let mut streams = Vec::new();
    for line in str::from_utf8(&output.stdout)?.lines() {
        let stream: Value = serde_json::from_str(line)?;
        let fields = ["name", "incarnation", "owner", "spec"].map(|field| &stream[field]);
        ensure!(fields.iter().all(|value| !value.is_null()), "{stream}");
        streams.push(json!(fields));
    }
    Ok(streams)
}

/// The client is from before tokens.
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
