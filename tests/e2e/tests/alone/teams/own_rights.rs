//! Teams use `kubectl felix` with only the role `edit`. Then one leaves, and the owner is told what it has left behind.

use std::{path::PathBuf, process::Stdio};

use anyhow::{Context, Result, ensure};
use felix_e2e::{Kind, USUAL, await_list, await_object, plugin, poll, run};
use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::AsyncReadExt,
    process::{Child, Command},
};

use super::{Platform, tenant::Tenant};

const OF_PLUGIN: &str = "app.kubernetes.io/name=felix-cli";

pub(super) async fn check(platform: &Platform<'_>) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let shop = Terminal::of(&platform.shop, &folder).await?;
    let reports = Terminal::of(&platform.reports, &folder).await?;
    let stranger = Terminal::of(&platform.stranger, &folder).await?;
    let access = json!([
        { "serviceAccount": format!("{}/*", platform.shop.space.name), "may": ["publish", "subscribe"] },
        { "serviceAccount": format!("{}/*", platform.reports.space.name), "may": ["subscribe"] },
    ]);
    let spec = json!({ "class": "durable", "access": access });
    platform.shop.declare("carts", spec, "Serving").await?;
    let carts = platform.shop.prefixed("carts");
    let daily = platform.reports.prefixed("daily");

    // This team has no FelixStream yet.
    reports.await_output("groups", "LAG").await?;
    shop.expect(&format!("publish {carts} one two"), 0, "2 records")
        .await?;
    for (terminal, group) in [(&shop, "workers"), (&reports, daily.as_str())] {
        let line = format!("tail {carts} --group {group} --from earliest --count 1");
        terminal.expect(&line, 0, "one\n").await?;
    }
    reports.expect(&format!("publish {carts} no"), 1, "").await?;
    stranger
        .expect(&format!("tail {carts}"), 1, "has no FelixCluster")
        .await?;
    let listed = reports.await_output("groups", &daily).await?;
    ensure!(listed.contains("<=") && !listed.contains("workers"), "{listed}");
    let listed = shop.await_output("groups", "workers").await?;
    ensure!(!listed.contains(&daily), "{listed}");

    for signal in ["-INT", "-KILL"] {
        nothing_stays(&shop, &carts, signal).await?;
    }
    leftovers(platform, &carts, &daily).await
}

async fn nothing_stays(terminal: &Terminal<'_>, stream: &str, signal: &str) -> Result<()> {
    let mut tail = terminal.start(&format!("tail {stream} --from earliest"))?;
    let stdout = tail.stdout.as_mut().context("no output")?;
    stdout.read_exact(&mut [0; 4]).await?;
    let id = tail.id().context("it has ended")?.to_string();
    run("kill", &[signal, &id]).await?;
    tail.wait().await?;
    let space = &terminal.tenant.space;
    await_list(&space.api::<Job>(), OF_PLUGIN, "no Job stays", USUAL, |jobs| {
        jobs.is_empty().then_some(())
    })
    .await?;
    await_list(&space.api::<Pod>(), OF_PLUGIN, "no pod stays", USUAL, |pods| {
        pods.is_empty().then_some(())
    })
    .await
}

/// The owner runs the commands that `status` prints.
async fn leftovers(Platform { home, reports, .. }: &Platform<'_>, carts: &str, daily: &str) -> Result<()> {
    reports
        .declare("sums", json!({ "class": "durable" }), "Serving")
        .await?;
    reports.end().await?;
    let commands = [
        format!("delete-streams={}`", reports.prefixed("sums")),
        format!("{carts} {daily}`"),
    ];
    let status = poll("status names both leftovers", USUAL, async || {
        let status = run("kubectl", &["felix", "status", "--namespace", &home.name]).await?;
        let has_both = commands.iter().all(|command| status.contains(command));
        Ok(has_both.then_some(status))
    })
    .await?;
    eprintln!("{status}");
    let note = status.lines().find(|line| line.contains("(Leftovers)"));
    for command in note.context("no note")?.split('`').skip(1).step_by(2) {
        let command = command.replace(" -- ", " --yes -- ");
        run("kubectl", &Vec::from_iter(command.split(' ').skip(1))).await?;
    }
    let clusters = home.felix(Kind::Cluster);
    await_object(&clusters, "demo", "nothing is left", USUAL, |cluster| {
        let conditions = cluster?.data["status"]["conditions"].as_array()?;
        conditions.iter().all(|c| c["type"] != "Leftovers").then_some(())
    })
    .await
}

/// Runs the plugin as a tenant, through a kubeconfig that impersonates it.
struct Terminal<'a> {
    tenant: &'a Tenant<'a>,
    kubeconfig: PathBuf,
}

impl<'a> Terminal<'a> {
    async fn of(tenant: &'a Tenant<'a>, folder: &TempDir) -> Result<Self> {
        let view = ["config", "view", "--minify", "--flatten", "--output=json"];
        let mut config: Value = serde_json::from_str(&run("kubectl", &view).await?)?;
        config["users"][0]["user"]["as"] = json!(tenant.space.name);
        config["contexts"][0]["context"]["namespace"] = json!(tenant.space.name);
        let kubeconfig = folder.path().join(&tenant.space.name);
        std::fs::write(&kubeconfig, config.to_string())?;
        Ok(Self { tenant, kubeconfig })
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("kubectl");
        command
            .env("KUBECONFIG", &self.kubeconfig)
            .args(["felix", "--timeout=1m"])
            .args(line.split(' '))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        command
    }

    fn start(&self, line: &str) -> Result<Child> {
        eprintln!("$ kubectl felix {line}");
        Ok(self.command(line).spawn()?)
    }

    async fn expect(&self, line: &str, code: i32, words: &str) -> Result<()> {
        plugin::finish(self.start(line)?, code, words).await.map(drop)
    }

    async fn await_output(&self, line: &str, words: &str) -> Result<String> {
        let printed = poll(words, USUAL, async || {
            let printed = String::from_utf8(self.command(line).output().await?.stdout)?;
            Ok(printed.contains(words).then_some(printed))
        })
        .await?;
        eprintln!("$ kubectl felix {line}\n{printed}");
        Ok(printed)
    }
}
