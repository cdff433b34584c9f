//! A Deployment of workers shares a stream as a consumer group. Each worker is `felix tail --group`, so its log has what it handled.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use anyhow::{Context, Result, bail};
use felix_e2e::{QUICK, Space, USUAL, poll};
use felix_load::{GroupHistory, Load};
use futures::{AsyncBufReadExt, TryStreamExt};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, ResourceExt,
    api::{ListParams, LogParams},
};
use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinHandle;

/// The part of a printed record that names it.
#[derive(Deserialize)]
struct Printed {
    shard: u32,
    offset: u64,
}

pub(super) struct Workers<'a> {
    space: &'a Space,
    stream: &'a str,
    history: Arc<Mutex<GroupHistory>>,
    /// For each pod that has run, the task that follows its log. The log of a deleted pod cannot be read afterwards.
    logs: BTreeMap<String, JoinHandle<Result<()>>>,
}

impl<'a> Workers<'a> {
    pub(super) fn new(space: &'a Space, stream: &'a str) -> Self {
        Self {
            space,
            stream,
            history: Arc::default(),
            logs: BTreeMap::new(),
        }
    }

    /// Scales from 1 to 5 to 2 workers, and then replaces those two.
    pub(super) async fn scale_and_roll(&mut self) -> Result<()> {
        for (replicas, version) in [(1, "a"), (5, "a"), (2, "a"), (2, "b")] {
            self.deploy(replicas, version).await?;
        }
        Ok(())
    }

    /// Ends the workers, and checks that they have handled each acknowledged record exactly once.
    pub(super) async fn finish(mut self, load: &Load) -> Result<()> {
        let published = load.acked(self.stream);
        poll("the workers have handled all records", QUICK, async || {
            let history = lock(&self.history);
            let mut unhandled = history.unhandled(&published);
            if let Some(first) = unhandled.next() {
                bail!("no log has {first:?} and {} more records", unhandled.count());
            }
            Ok(Some(()))
        })
        .await?;
        self.deploy(0, "b").await?;
        let pods = self.logs.len();
        for (pod, log) in self.logs {
            let ended = tokio::time::timeout(QUICK, log).await;
            let ended = ended.with_context(|| format!("the log of {pod} does not end"))?;
            ended?.with_context(|| format!("the log of {pod}"))?;
        }
        lock(&self.history).check(&published)?;
        let records = published.len();
        eprintln!("three-brokers: {pods} workers have handled each of {records} records exactly once");
        Ok(())
    }

    /// Returns when the pods of this version are the only ones, and each has handled a record.
    async fn deploy(&mut self, replicas: usize, version: &str) -> Result<()> {
        self.space
            .apply_manifests(&self.manifest(replicas, version))
            .await?;
        let api = self.space.api::<Pod>();
        let what = format!("{replicas} workers of version {version} work");
        poll(&what, USUAL, async || {
            let pods = api.list(&ListParams::default().labels("app=worker")).await?.items;
            for name in pods.iter().filter(|pod| is_running(pod)).map(Pod::name_any) {
                self.logs.entry(name).or_insert_with_key(|name| {
                    tokio::spawn(follow(api.clone(), name.clone(), Arc::clone(&self.history)))
                });
            }
            let works = |pod: &Pod| {
                pod.labels()["version"] == version && lock(&self.history).has_member(&pod.name_any())
            };
            Ok((pods.len() == replicas && pods.iter().all(works)).then_some(()))
        })
        .await
    }

    fn manifest(&self, replicas: usize, version: &str) -> String {
        let host = format!("demo.{}.svc", self.space.name);
        let container = json!({
            "name": "worker", "image": concat!("localhost/felix-broker:", env!("CARGO_PKG_VERSION")),
            "command": ["/usr/local/bin/felix", "tail", self.stream],
            // All scenarios share the processors, so a worker may be silent for longer than the default session timeout.
            "args": [
                "--group=billing", "--from=earliest", "--session-timeout=30s", "--timeout=1m", "--json",
                format!("--address={host}:5000"), "--ca=/etc/felix/ca.crt", "--token-file=/etc/felix/token",
            ],
            "resources": {
                "requests": { "cpu": "10m", "memory": "16Mi" },
                "limits": { "cpu": "500m", "memory": "128Mi" },
            },
            "securityContext": {
                "runAsNonRoot": true, "allowPrivilegeEscalation": false,
                "capabilities": { "drop": ["ALL"] }, "seccompProfile": { "type": "RuntimeDefault" },
            },
            "volumeMounts": [{ "name": "felix", "mountPath": "/etc/felix" }],
        });
        let sources = json!([
            { "configMap": { "name": "demo-ca" } },
            { "serviceAccountToken": { "path": "token", "audience": host } },
        ]);
        let template = json!({
            "metadata": { "labels": { "app": "worker", "version": version } },
            "spec": { "containers": [container], "volumes": [{ "name": "felix", "projected": { "sources": sources } }] },
        });
        let deployment = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "worker" },
            "spec": { "replicas": replicas, "selector": { "matchLabels": { "app": "worker" } }, "template": template },
        });
        deployment.to_string()
    }
}

fn is_running(pod: &Pod) -> bool {
    let mut containers = pod
        .status
        .iter()
        .flat_map(|status| status.container_statuses.iter().flatten());
    containers.any(|container| container.ready)
}

/// Adds the records in a pod's log to the history, until its container ends.
async fn follow(api: Api<Pod>, pod: String, history: Arc<Mutex<GroupHistory>>) -> Result<()> {
    let parameters = LogParams {
        follow: true,
        ..LogParams::default()
    };
    let log = api.log_stream(&pod, &parameters).await?;
    let mut lines = std::pin::pin!(log.lines());
    while let Some(line) = lines.try_next().await? {
        match serde_json::from_str(&line) {
            Ok(Printed { shard, offset }) => lock(&history).handle(&pod, (shard, offset)),
            Err(_) => eprintln!("three-brokers: {pod}: {line}"),
        }
    }
    Ok(())
}

fn lock(history: &Mutex<GroupHistory>) -> MutexGuard<'_, GroupHistory> {
    history.lock().unwrap_or_else(PoisonError::into_inner)
}
