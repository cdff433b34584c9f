//! A namespace is deleted with its volumes. By the steps of `docs/src/backup.md`, a new cluster gets all streams from a real S3 server,
//! and its consumers go on. The plugin must be on the PATH.

use std::{process::Stdio, time::Duration};

use anyhow::{Context, Result, ensure};
use felix_e2e::{Kind, SLOW, Space, USUAL, cluster, scenario_within, stream};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
};

use crate::command_line::expect;

/// Where the pods of `dev/kube` reach this machine.
const MACHINE: &str = "10.123.0.1";

#[test]
fn a_new_namespace_gets_the_streams_and_consumers_of_a_deleted_one() -> Result<()> {
    scenario_within("backup", Duration::from_mins(20), async |new| {
        let mut server = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../dev/check/backup"));
        let mut server = server
            .args(["--serve", MACHINE])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut lines = BufReader::new(server.stdout.take().context("no output")?).lines();
        let credentials: Value = serde_json::from_str(&lines.next_line().await?.context("no S3 server")?)?;
        let streams = [("orders", "quorum"), ("payments", "durable")].map(|(name, class)| {
            let spec =
                json!({ "class": class, "ringBytes": "1Mi", "slowSubscriber": { "windowBytes": "256Ki" } });
            stream(name, "demo", &spec)
        });

        let old = new.another("backup-old").await?;
        let lost = fill_and_back_up(&old, &credentials, &streams).await;
        old.end().await?;
        lost?;

        start(new, &credentials, &[]).await?;
        expect(new, "backup list", 0, "payments").await?;
        expect(new, "restore", 0, "stream payments restored").await?;
        for stream in &streams {
            new.apply(Kind::Stream, stream).await?;
        }
        for name in ["orders", "payments"] {
            new.await_ready(Kind::Stream, name).await?;
            expect(new, &format!("publish {name} four"), 0, "1 record acknowledged").await?;
            for (consumer, rest) in [
                ("--name audit --count 3", "two\nthree\nfour\n"),
                ("--group billing --count 2", "three\nfour\n"),
            ] {
                let read = expect(new, &format!("tail {name} {consumer}"), 0, "").await?;
                ensure!(
                    read.stdout == rest.as_bytes(),
                    "{consumer} of {name} gets {read:?}"
                );
            }
        }
        expect(new, "restore orders", 1, "a stream of this name exists").await?;
        eprintln!("backup: both streams are restored, and their subscriptions and groups go on");
        Ok(())
    })
}

async fn start(space: &Space, credentials: &Value, streams: &[Value]) -> Result<()> {
    space.install_operator(&[]).await?;
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "s3" }, "stringData": credentials });
    space.apply_manifests(&secret.to_string()).await?;
    let everybody =
        json!({ "serviceAccount": format!("{}/default", space.name), "may": ["publish", "subscribe"] });
    let spec = json!({
        "replicas": 3, "networkPolicy": {}, "authentication": { "type": "Token", "access": [everybody] },
        "backup": { "url": "s3://backups/felix", "secretName": "s3", "schedule": "* * * * *" },
    });
    space
        .ready_cluster(&cluster("demo", &spec), streams)
        .await
        .map(drop)
}

async fn fill_and_back_up(space: &Space, credentials: &Value, streams: &[Value]) -> Result<()> {
    start(space, credentials, streams).await?;
    for name in ["orders", "payments"] {
        expect(
            space,
            &format!("publish {name} one two three"),
            0,
            "3 records acknowledged",
        )
        .await?;
        expect(
            space,
            &format!("tail {name} --name audit --from earliest --count 1"),
            0,
            "one",
        )
        .await?;
        expect(
            space,
            &format!("tail {name} --group billing --from earliest --count 2"),
            0,
            "two",
        )
        .await?;
    }
    expect(space, "backup", 0, "2 streams backed up").await?;
    space
        .await_condition((Kind::Cluster, "demo"), "BackedUp", ("True", None), SLOW)
        .await?;
    let metric = "felix_backup_last_success_timestamp_seconds";
    felix_e2e::poll("the operator reports the backup", USUAL, async || {
        let samples = space.scrape(&space.operator_pod().await?, 8080).await?;
        Ok(samples.value(metric, &[("felix_cluster", "demo")]))
    })
    .await
    .map(drop)
}
