//! Clients in pods of their own, with the volume that the manual shows. The program is `felix-bench`, which publishes, reads
//! back, and fails unless every record arrives once.

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, ResourceExt,
    api::{LogParams, PostParams},
};
use serde_json::json;

use crate::{Space, USUAL, await_object};

/// The settings of a client of the cluster `demo`.
#[derive(Clone, Copy)]
pub struct ClientPod<'a> {
    /// The namespace of the cluster.
    pub of: &'a Space,
    /// The stream that it uses.
    pub stream: &'a str,
    /// The tag of its image.
    pub tag: &'a str,
    /// Whether it sends the token of its ServiceAccount, `default`.
    pub sends_token: bool,
    /// Whether it keeps publishing until the scenario ends.
    pub goes_on: bool,
}

/// The pod of a client.
pub struct StartedPod {
    api: Api<Pod>,
    name: String,
}

impl<'a> ClientPod<'a> {
    /// A client of this checkout that sends its token and a few records of `orders`.
    #[must_use]
    pub fn new(of: &'a Space) -> Self {
        Self {
            of,
            stream: "orders",
            tag: env!("CARGO_PKG_VERSION"),
            sends_token: true,
            goes_on: false,
        }
    }

    /// Starts it in a namespace that has the ConfigMap `demo-ca`.
    ///
    /// # Errors
    /// If the pod is refused.
    pub async fn start(self, space: &Space) -> Result<StartedPod> {
        let host = format!("demo.{}.svc", self.of.name);
        let records = if self.goes_on { 5_000_000 } else { 100 };
        let mut arguments = vec![
            format!("--address={host}:5000"),
            "--ca=/etc/felix/ca.crt".to_owned(),
            format!("--stream={}", self.stream),
            format!("--row=payload=64,fanout=1,batch=1,total={records},warmup=0"),
        ];
        arguments.extend(
            self.sends_token
                .then(|| "--token-file=/etc/felix/token".to_owned()),
        );
        let container = json!({
            "name": "client", "image": format!("localhost/felix-bench:{}", self.tag),
            "command": ["/usr/local/bin/felix-bench", "latency"], "args": arguments,
            // The image of 0.7.0 would refuse the flag.
            "env": [{ "name": "FELIX_BENCH_WRITE_INTO_STREAM", "value": "true" }],
            "resources": { "limits": { "cpu": "100m", "memory": "256Mi" } },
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
        let pod = serde_json::from_value(json!({
            "metadata": { "generateName": "client-" },
            "spec": {
                "restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": [container],
                "volumes": [{ "name": "felix", "projected": { "sources": sources } }],
            },
        }))?;
        let api = space.api::<Pod>();
        let name = api.create(&PostParams::default(), &pod).await?.name_any();
        Ok(StartedPod { api, name })
    }
}

impl StartedPod {
    /// Awaits its end.
    ///
    /// # Errors
    /// If it fails.
    pub async fn succeeds(self) -> Result<()> {
        self.ends_as("Succeeded").await.map(drop)
    }

    /// Awaits its end, and returns the line of its output that has these words.
    ///
    /// # Errors
    /// If it succeeds, or fails without them.
    pub async fn fails_with(self, words: &str) -> Result<String> {
        let log = self.ends_as("Failed").await?;
        let line = log.lines().find(|line| line.contains(words)).unwrap_or_default();
        ensure!(
            !line.is_empty(),
            "{} failed without the words {words:?}: {log}",
            self.name
        );
        Ok(line.to_owned())
    }

    async fn ends_as(&self, expected: &str) -> Result<String> {
        let phase = await_object(&self.api, &self.name, "the client ends", USUAL, |pod| {
            let phase = pod?.status.as_ref()?.phase.clone();
            phase.filter(|phase| phase == "Succeeded" || phase == "Failed")
        })
        .await?;
        let log = self.api.logs(&self.name, &LogParams::default()).await?;
        ensure!(phase == expected, "{} is {phase}: {log}", self.name);
        Ok(log)
    }
}
