//! Manifests that rely on the defaults of 0.7.0 are applied under its definitions, and again under today's. Their clusters stay open,
//! their streams keep their records, and no broker restarts. The definitions are shared, so nothing may run beside this scenario.

use std::fs;

use anyhow::{Context, Result, ensure};
use felix_client::{Delivery, Record, Start};
use felix_e2e::{Kind, QUICK, Space, chart_dir, cluster, helm, poll, run, scenario, stream};
use futures::future::try_join_all;
use kube::api::PostParams;
use serde_json::{Value, json};

/// Each tool has a cluster and a stream of its name.
const TOOLS: [&str; 3] = ["client-side", "server-side", "helm"];

#[test]
fn clients_streams_and_pods_stay() -> Result<()> {
    let _alone = super::alone();
    scenario("released-manifests", async |space| {
        let released = async {
            define(
                space,
                "tests/released/0.7.0/definitions",
                json!(["None", "memory"]),
            )
            .await?;
            try_join_all(TOOLS.map(|tool| apply(space, tool, 1))).await
        };
        let applied = released.await;
        define(space, "crds/yaml", json!(["Token", null])).await?;
        applied?;

        space.install_operator(&[]).await?;
        try_join_all(TOOLS.map(async |tool| stays(space, tool).await.context(tool))).await?;
        drop_stored_defaults(space).await
    })
}

/// Installs the definitions of a folder, and waits until the API server fills in their authentication type and class.
async fn define(space: &Space, folder: &str, defaults: Value) -> Result<()> {
    let folder = format!("--filename={}/../../{folder}", chart_dir().display());
    run("kubectl", &["replace", &folder]).await?;
    let stored = async |kind: Kind, object: Value| -> Result<Value> {
        let dry_run = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let object = serde_json::from_value(object)?;
        Ok(space.felix(kind).create(&dry_run, &object).await?.data["spec"].take())
    };
    poll("the definitions are in force", QUICK, async || {
        let [cluster, stream] = manifests("probe", 1);
        let cluster = stored(Kind::Cluster, cluster).await?;
        let stream = stored(Kind::Stream, stream).await?;
        Ok((json!([cluster["authentication"]["type"], stream["class"]]) == defaults).then_some(()))
    })
    .await
}

/// The revision changes both specs, so that the tools write and the operator reconciles. It restarts nothing.
fn manifests(name: &str, revision: u32) -> [Value; 2] {
    let labels = json!({ "revision": revision.to_string() });
    [
        cluster(
            name,
            &json!({ "authentication": null, "clientService": { "labels": labels } }),
        ),
        stream(
            name,
            name,
            &json!({ "class": null, "ringBytes": format!("{}Mi", 8 * revision) }),
        ),
    ]
}

async fn apply(space: &Space, tool: &str, revision: u32) -> Result<String> {
    let chart = tempfile::tempdir()?;
    let folder = chart.path().display().to_string();
    let templates = format!("{folder}/templates");
    fs::create_dir(&templates)?;
    for (number, object) in manifests(tool, revision).iter().enumerate() {
        fs::write(
            format!("{templates}/{number}.yaml"),
            serde_yaml::to_string(object)?,
        )?;
    }
    let namespace = format!("--namespace={}", space.name);
    if tool == "helm" {
        fs::write(
            format!("{folder}/Chart.yaml"),
            "{apiVersion: v2, name: shop, version: 1.0.0}",
        )?;
        return helm(&["upgrade", "--install", "shop", &folder, &namespace]).await;
    }
    let side = format!("--server-side={}", tool == "server-side");
    run("kubectl", &["apply", &side, &namespace, "--filename", &templates]).await
}

async fn stays(space: &Space, tool: &str) -> Result<()> {
    let before = identities(space, tool).await?;
    let client = space.connect(tool).await?;
    let publisher = client.publisher(tool).open().await?;
    publisher.send(Record::new("kept")).await?.await?;

    apply(space, tool, 2).await?;
    let after = identities(space, tool).await?;
    ensure!(after == before, "{before} has become {after}");
    let newcomer = space.connect(tool).await?;
    let mut reader = newcomer.subscribe(tool).start(Start::Earliest).open().await?;
    let read = tokio::time::timeout(QUICK, reader.next()).await??;
    ensure!(matches!(read, Some(Delivery::Record(_))), "{read:?}");
    Ok(())
}

/// The broker's container, and the stream's incarnation and class, once both resources are ready.
async fn identities(space: &Space, name: &str) -> Result<Value> {
    space.await_ready(Kind::Cluster, name).await?;
    let status = &space.await_ready(Kind::Stream, name).await?.data["status"];
    ensure!(status["class"] == "memory", "{status}");
    Ok(json!([
        space.broker_container(name).await?,
        status["incarnation"]
    ]))
}

/// `kubectl replace` leaves only what the manifest has. The stream stays, and the cluster refuses to be closed that way.
async fn drop_stored_defaults(space: &Space) -> Result<()> {
    let name = TOOLS[0];
    let before = identities(space, name).await?;
    let replace = async |object: Value| {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, object.to_string())?;
        let file = format!("--filename={}", file.path().display());
        run("kubectl", &["replace", "--namespace", &space.name, &file]).await
    };
    let [cluster, stream] = manifests(name, 3);
    replace(stream).await?;
    let refusal = replace(cluster).await.err().context("the cluster was closed")?;
    ensure!(
        refusal.to_string().contains("authentication: {type: None}"),
        "{refusal}"
    );
    let after = identities(space, name).await?;
    ensure!(after == before, "{before} has become {after}");
    Ok(())
}
