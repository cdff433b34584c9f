//! Reads the logs and metrics of pods for a report.

use std::{cmp::Reverse, io};

use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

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
const MAX_PART_BYTES: u64 = 16 << 20;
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

/// A response of HTTP/1.0 has no chunks, and ends with its connection.
async fn scrape(port: u16) -> io::Result<String> {
    let mut connection = TcpStream::connect((LOOPBACK, port)).await?;
    connection.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
    let mut response = Vec::new();
    connection.take(MAX_PART_BYTES).read_to_end(&mut response).await?;
    match String::from_utf8_lossy(&response).split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
        _ => Err(io::Error::other("it has sent no metrics")),
    }
}
