//! Reads the logs and metrics of pods for a report.

use std::{cmp::Reverse, error::Error};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::{
    exit::Failure,
    json::{items, text},
    plugin::{
        kubectl::{Kubectl, cannot_run, failure_of},
        object::{name, namespace},
        port_forward::tunnel::{LOOPBACK, listening_port},
    },
};

const LOG_LINES: usize = 5000;
/// The most bytes of one log, or of one pod's metrics.
const MAX_PART_BYTES: usize = 16 << 20;
/// Finished Jobs can pile up, so only the logs of the newest are read.
const MAX_JOB_PODS: usize = 10;
/// The port of brokers and operator.
const METRICS_PORT: u16 = 8080;

pub(super) struct Part<'a> {
    pod: &'a Value,
    source: Source,
}

enum Source {
    Log,
    /// The log from before the container's last restart, which has the cause of a crash.
    PreviousLog,
    Metrics,
}

pub(super) fn parts(pods: &[Value]) -> Vec<Part<'_>> {
    let is_server = |pod: &Value| {
        matches!(
            text(&pod["metadata"]["labels"]["app.kubernetes.io/component"]),
            "broker" | "operator"
        )
    };
    let started = pods.iter().filter(|pod| pod["status"]["phase"] != "Pending");
    let (servers, mut jobs): (Vec<_>, Vec<_>) = started.partition(|pod| is_server(pod));
    jobs.sort_by_key(|pod| Reverse(text(&pod["metadata"]["creationTimestamp"])));
    jobs.truncate(MAX_JOB_PODS);
    let mut parts = Vec::new();
    for pod in servers.into_iter().chain(jobs) {
        let mut containers = items(&pod["status"]["containerStatuses"]).iter();
        if containers.any(|container| container["restartCount"].as_u64() > Some(0)) {
            parts.push(Part {
                pod,
                source: Source::PreviousLog,
            });
        }
        parts.push(Part {
            pod,
            source: Source::Log,
        });
        if is_server(pod) {
            parts.push(Part {
                pod,
                source: Source::Metrics,
            });
        }
    }
    parts
}

impl Part<'_> {
    pub(super) fn title(&self) -> String {
        let what = match self.source {
            Source::Log => "log",
            Source::PreviousLog => "previous log",
            Source::Metrics => "metrics",
        };
        format!("{what} of {}", name(self.pod))
    }

    pub(super) async fn read(&self, kubectl: &Kubectl) -> Result<String, Failure> {
        let kubectl = kubectl.clone().in_namespace(namespace(self.pod));
        let pod = name(self.pod);
        let lines = format!("--tail={LOG_LINES}");
        let bytes = format!("--limit-bytes={MAX_PART_BYTES}");
        match self.source {
            Source::Log => kubectl.print(&["logs", &lines, &bytes, pod]).await,
            Source::PreviousLog => kubectl.print(&["logs", &lines, &bytes, pod, "--previous"]).await,
            Source::Metrics => metrics(&kubectl, pod).await,
        }
    }
}

/// This uses a port-forward, because the API server's proxy is not among those whom `networkPolicy.metrics` admits.
async fn metrics(kubectl: &Kubectl, pod: &str) -> Result<String, Failure> {
    let address = format!("--address={LOOPBACK}");
    let mut command = kubectl.command(&["port-forward", &address, pod, &format!("0:{METRICS_PORT}")]);
    let mut process = command.spawn().map_err(cannot_run)?;
    let mut line = String::new();
    if let Some(stdout) = &mut process.stdout {
        BufReader::new(stdout)
            .read_line(&mut line)
            .await
            .map_err(cannot_run)?;
    }
    let Some(port) = listening_port(&line) else {
        let ended = process.wait_with_output().await.map_err(cannot_run)?;
        return Err(failure_of(&String::from_utf8_lossy(&ended.stderr)));
    };
    scrape(port)
        .await
        .map_err(|error| Failure::retry(format!("port {METRICS_PORT} of the pod: {error}")))
}

async fn scrape(port: u16) -> Result<String, Box<dyn Error + Send + Sync>> {
    let client = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
    let response = client
        .get(format!("http://{LOOPBACK}:{port}/metrics").parse()?)
        .await?;
    if !response.status().is_success() {
        return Err(format!("it has answered {}", response.status()).into());
    }
    let body = Limited::new(response.into_body(), MAX_PART_BYTES)
        .collect()
        .await?;
    Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
}
