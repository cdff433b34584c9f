//! The quick start with `kubectl felix` alone, in the end under an arbitrary user ID. The plugin must be on the PATH.

mod strict;

use anyhow::{Context, Result, ensure};
use felix_e2e::{
    Kind, QUICK, Space, cluster,
    plugin::{expect, finish, start},
    poll, run, scenario, stream,
};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::ListParams;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[test]
fn the_quick_start_needs_no_program() -> Result<()> {
    scenario("cli", async |space| {
        let user = format!("operator.podSecurityContext.runAsUser={}", strict::USER);
        space.install_operator(&[&user]).await?;
        let streams = [
            stream("orders", "demo", &json!({})),
            stream("photos", "demo", &json!({ "class": "durable" })),
        ];
        space
            .ready_cluster(&cluster("demo", &json!({})), &streams)
            .await?;
        expect(space, "publish orders open", 0, "1 record acknowledged").await?;

        space
            .patch(
                Kind::Cluster,
                "demo",
                &json!({ "spec": { "authentication": { "type": "Token" } } }),
            )
            .await?;
        space.await_ready(Kind::Cluster, "demo").await?;
        expect(space, "publish orders closed", 0, "at offset 1").await?;
        expect(space, "tail orders --exit", 0, "open\nclosed\n").await?;
        binary_values(space).await?;
        expect(space, "streams", 0, "photos   durable").await?;
        ctrl_c(space).await?;
        closed_pipe(space).await?;
        service_accounts(space).await?;
        only_one_pod_has_the_admin_token(space).await?;
        streams_and_subscriptions(space).await?;

        strict::tighten(space).await?;
        // The former user has written this log.
        expect(space, "publish photos later", 0, "at offset 1").await?;
        let read = expect(space, "tail photos --count 1 --from earliest --raw", 0, "").await?;
        ensure!(read.stdout == photo(), "the new user reads another value");
        bench(space).await?;
        strict::check_objects(space).await?;
        poll("the benchmark's stream is gone", QUICK, async || {
            let streams = space.felix(Kind::Stream).list(&ListParams::default()).await?;
            Ok((streams.items.len() == 2).then_some(()))
        })
        .await
    })
}

/// The saved page is the one that the run has left in its ConfigMap.
async fn bench(space: &Space) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let page = folder.path().join("report.html");
    expect(space, &format!("bench --output {}", page.display()), 0, "p99").await?;
    let of_runs = ListParams::default().labels("felix.dev/benchmark");
    let results = space.api::<ConfigMap>().list(&of_runs).await?.items.pop();
    let stored = results.and_then(|results| results.data?.remove("report.html"));
    ensure!(
        stored == Some(std::fs::read_to_string(page)?),
        "another page was saved"
    );
    Ok(())
}

/// A reset starts a third pod, which has both tokens.
async fn streams_and_subscriptions(space: &Space) -> Result<()> {
    let create = "streams create Audit_Log --class durable --retention-age 36h --retention-bytes 1Gi";
    for (line, code, words) in [
        (create, 0, "Audit_Log created"),
        (create, 0, "exists already"),
        ("publish Audit_Log one two", 0, "2 records acknowledged"),
        ("tail Audit_Log --name books --exit", 0, "one\ntwo\n"),
        ("subscriptions Audit_Log", 0, "books   0 "),
        (
            "subscriptions reset Audit_Log books --to earliest --yes",
            0,
            "reset to these offsets: shard 0: 0",
        ),
        ("tail Audit_Log --name books --exit", 0, "one\ntwo\n"),
        ("subscriptions delete Audit_Log books --yes", 0, "deleted"),
        ("streams delete Audit_Log", 2, "add --yes"),
        ("streams delete Audit_Log --yes", 0, "deleted"),
        ("streams Audit_Log", 1, "there is no stream"),
    ] {
        expect(space, line, code, words).await?;
    }
    Ok(())
}

fn photo() -> Vec<u8> {
    (0..=255).cycle().take(500_000).collect()
}

async fn binary_values(space: &Space) -> Result<()> {
    let value = photo();
    let mut publish = start(space, "publish photos --raw")?;
    publish
        .stdin
        .take()
        .context("no input")?
        .write_all(&value)
        .await?;
    finish(publish, 0, "1 record acknowledged (on disk)").await?;
    let read = expect(space, "tail photos --exit --raw", 0, "").await?;
    ensure!(read.stdout == value, "the value came back changed");
    Ok(())
}

async fn ctrl_c(space: &Space) -> Result<()> {
    let mut publish = start(space, "publish orders")?;
    let mut input = publish.stdin.take().context("no input")?;
    input.write_all(b"one\n\x1b[2J\nhalf a li").await?;
    expect(space, "tail orders --from 2 --count 2", 0, "one\n\\x1b[2J\n").await?;
    let group = publish.id().context("it has ended")?;
    run("sh", &["-c", &format!("kill -s INT -- -{group}")]).await?;
    finish(publish, 130, "2 records acknowledged").await.map(drop)
}

async fn closed_pipe(space: &Space) -> Result<()> {
    let mut tail = start(space, "tail orders --from earliest")?;
    let mut pipe = tail.stdout.take().context("no output")?;
    pipe.read_u8().await?;
    expect(space, "clients", 0, &format!("{}/default", space.name)).await?;
    drop(pipe);
    finish(tail, 0, "").await?;
    poll("felix in the pod has ended too", QUICK, async || {
        Ok(expect(space, "clients --json", 0, "")
            .await?
            .stdout
            .is_empty()
            .then_some(()))
    })
    .await
}

async fn service_accounts(space: &Space) -> Result<()> {
    expect(space, "tail orders --service-account nobody", 1, "not found").await?;
    let other = space.another("cli-other").await?;
    let tried = async {
        other
            .apply_manifests("{apiVersion: v1, kind: ServiceAccount, metadata: {name: reports}}")
            .await?;
        let account = format!("{}/reports", other.name);
        let rules = json!({ "spec": { "access": [{ "serviceAccount": account, "may": ["subscribe"] }] } });
        space.patch(Kind::Stream, "orders", &rules).await?;
        space.await_ready(Kind::Stream, "orders").await?;
        expect(
            space,
            &format!("tail orders -e -c 1 --service-account {account}"),
            0,
            "open",
        )
        .await?;
        expect(
            space,
            &format!("publish orders no --service-account {account}"),
            1,
            "Forbidden",
        )
        .await?;
        expect(space, "tail orders", 1, "Forbidden").await
    }
    .await;
    tried.and(other.end().await)
}

async fn only_one_pod_has_the_admin_token(space: &Space) -> Result<()> {
    let ours = ListParams::default().labels("app.kubernetes.io/name=felix-cli");
    let pods = space.api::<Pod>().list(&ours).await?.items;
    ensure!(pods.len() == 2, "the commands have used {} pods", pods.len());
    for pod in pods {
        let spec = serde_json::to_string(&pod.spec)?;
        ensure!(
            spec.contains("demo-admin-token") != spec.contains("serviceAccountToken"),
            "{spec}"
        );
    }
    Ok(())
}
