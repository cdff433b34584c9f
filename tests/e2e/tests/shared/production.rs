//! `examples/production.yaml` by the steps of `docs/src/operations.md`, and then the plugin's commands for running it. Each node of
//! `dev/kube` is a zone. This is a long form.

use std::{collections::BTreeSet, fs, time::Duration};

use anyhow::{Result, ensure};
use felix_e2e::{
    Kind, ObjectStore, SLOW, Space, chart_dir, helm, plugin::expect, poll, run, scenario_within,
};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::{ResourceExt, api::ListParams};
use serde_json::json;

const MANIFEST: &str = include_str!("../../../../examples/production.yaml");

#[test]
#[ignore = "long"]
fn the_manifest_for_production_serves_and_can_be_diagnosed() -> Result<()> {
    scenario_within("production", Duration::from_mins(30), async |space| {
        let store = ObjectStore::start().await?;
        install(space, &store).await?;
        expect(
            space,
            "publish invoices first --key a",
            0,
            "on the disks of a quorum",
        )
        .await?;
        expect(space, "backup", 0, "1 stream backed up").await?;
        await_status(space, "No problems found").await?;
        restart(space).await?;

        let typo = json!({ "spec": { "image": { "repository": "localhost/typo", "tag": "1", "pullPolicy": "Never" } } });
        space.patch(Kind::Cluster, "prod", &typo).await?;
        await_status(space, "localhost/typo").await?;
        expect(space, "brokers", 0, "prod-broker-0").await?;
        expect(space, "tail invoices --exit", 0, "first\n").await?;
        report(space).await?;

        kubectl(space, "scale deployment/felix-operator --replicas=0").await?;
        await_status(space, "NoOperator").await
    })
}

async fn kubectl(space: &Space, line: &str) -> Result<String> {
    let arguments = line.split(' ').chain(["--namespace", &space.name]);
    run("kubectl", &Vec::from_iter(arguments)).await
}

async fn install(space: &Space, store: &ObjectStore) -> Result<()> {
    // The quota of a scenario is too small for brokers of this size.
    kubectl(space, "delete resourcequota quota").await?;
    space.install_operator(&[]).await?;
    let chart = chart_dir().display().to_string();
    let values = format!("--values={chart}/../../examples/production-values.yaml");
    helm(&[
        "upgrade",
        "felix",
        &chart,
        "--namespace",
        &space.name,
        "--reset-then-reuse-values",
        &values,
    ])
    .await?;
    // The volumes of `dev/kube` have 1Gi, so volume and retention shrink alike.
    let manifest = MANIFEST
        .replace("size: 20Gi", "size: 1Gi")
        .replace("bytes: 2Gi", "bytes: 102Mi");
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, format!("{manifest}---\n{}", store.secret()))?;
    kubectl(space, &format!("apply --filename {}", file.path().display())).await?;
    for _ in 0..2 {
        expect(space, "start-empty --yes --timeout=10m", 0, "").await?;
    }
    space.await_ready(Kind::Stream, "invoices").await?;
    space
        .await_condition((Kind::Cluster, "prod"), "Spread", ("True", Some("Zones")), SLOW)
        .await
        .map(drop)
}

async fn await_status(space: &Space, words: &str) -> Result<()> {
    let screen = poll(&format!("the status says {words}"), SLOW, async || {
        let screen = kubectl(space, "felix status").await?;
        Ok(screen.contains(words).then_some(screen))
    })
    .await?;
    eprintln!("$ kubectl felix status\n{screen}");
    ensure!(
        screen.lines().count() <= 24,
        "the status needs more than one screen"
    );
    Ok(())
}

async fn broker_uids(space: &Space) -> Result<BTreeSet<String>> {
    let brokers = ListParams::default().labels("app.kubernetes.io/component=broker");
    let pods = space.api::<Pod>().list(&brokers).await?;
    Ok(pods.iter().filter_map(ResourceExt::uid).collect())
}

async fn restart(space: &Space) -> Result<()> {
    let before = broker_uids(space).await?;
    expect(
        space,
        "restart --wait --yes --timeout=10m",
        0,
        "all brokers have restarted",
    )
    .await?;
    let after = broker_uids(space).await?;
    ensure!(
        after.len() == 3 && after.is_disjoint(&before),
        "the pods were {before:?}, and are {after:?}"
    );
    Ok(())
}

/// One broker cannot start meanwhile.
async fn report(space: &Space) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("report.txt");
    expect(space, &format!("report --output {}", file.display()), 0, "wrote").await?;
    let report = fs::read_to_string(file)?;
    for words in [
        "\"kind\": \"FelixStream\"",
        "Warning ErrImageNeverPull Pod",
        "===== log of prod-broker-",
        "===== log of felix-operator-",
        "1 stream backed up",
        "\nfelix_ready 1\n",
        "\nfelix_operator_leader 1\n",
    ] {
        ensure!(report.contains(words), "the report lacks {words:?}");
    }
    for (name, key) in [("s3", "AWS_SECRET_ACCESS_KEY"), ("prod-admin-token", "token")] {
        let data = space.api::<Secret>().get(name).await?.data.unwrap_or_default();
        ensure!(
            !report.contains(str::from_utf8(&data[key].0)?.trim()),
            "the report has the Secret {name}"
        );
    }
    ensure!(!report.contains("PRIVATE KEY"), "the report has a private key");
    Ok(())
}
