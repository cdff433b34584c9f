//! One process of `kubectl port-forward`, which carries TCP from loopback to one broker.

use std::time::Duration;

use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    process::{Child, ChildStderr, ChildStdout},
};

use crate::{
    exit::Failure,
    plugin::{
        cluster::Cluster,
        kubectl::{Kubectl, cannot_run, failure_of},
    },
};

/// Other machines must not reach the cluster through this one.
pub(in crate::plugin) const LOOPBACK: &str = "127.0.0.1";

/// With these complaints kubectl has lost its pod, but not every version ends. Others concern a single connection.
const BROKEN: [&str; 2] = ["an error occurred forwarding", "error creating"];

/// Where a tunnel leads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// The port for Felix's clients, of any broker. kubectl would refuse a pod here, because the pods declare that port for UDP alone.
    Service,
    /// The port for Kafka's clients, of any broker.
    KafkaService,
    /// The port for Kafka's clients, of the pod with this ordinal.
    KafkaPod(u8),
}

impl Target {
    /// Its name for kubectl.
    pub(super) fn resource(self, cluster: &Cluster) -> String {
        match self {
            Self::Service | Self::KafkaService => format!("service/{}", cluster.name),
            Self::KafkaPod(ordinal) => format!("pod/{}-broker-{ordinal}", cluster.name),
        }
    }

    const fn port(self) -> u16 {
        match self {
            Self::Service => 5000,
            Self::KafkaService | Self::KafkaPod(_) => 9092,
        }
    }
}

/// kubectl ends when this is dropped.
pub(super) struct Tunnel {
    process: Child,
    stdout: Lines<BufReader<ChildStdout>>,
    stderr: Lines<BufReader<ChildStderr>>,
    target: Target,
    port: u16,
}

impl Tunnel {
    /// Returns once kubectl listens. Port 0 asks for a free one.
    pub(super) async fn open(
        kubectl: &Kubectl,
        cluster: &Cluster,
        target: Target,
        port: u16,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        let resource = target.resource(cluster);
        let address = format!("--address={LOOPBACK}");
        let ports = format!("{port}:{}", target.port());
        let mut command = kubectl.command(&["port-forward", &address, &resource, &ports]);
        let mut process = command.spawn().map_err(cannot_run)?;
        let (Some(stdout), Some(stderr)) = (process.stdout.take(), process.stderr.take()) else {
            unreachable!("the standard streams of kubectl are pipes")
        };
        let mut tunnel = Self {
            process,
            stdout: BufReader::new(stdout).lines(),
            stderr: BufReader::new(stderr).lines(),
            target,
            port,
        };
        let listening = tokio::time::timeout(timeout, tunnel.next_port()).await;
        tunnel.port = listening.map_err(|_| {
            Failure::retry(format!(
                "kubectl port-forward did not begin within {timeout:?}; check that {} has a running broker",
                cluster.name
            ))
        })??;
        Ok(tunnel)
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    pub(super) fn address(&self) -> String {
        format!("{LOOPBACK}:{}", self.port)
    }

    /// Returns why it forwards no longer, once its port is free again. Keep polling this: kubectl prints a line for each connection,
    /// and would block on a full pipe.
    pub(super) async fn ended(&mut self) -> Failure {
        loop {
            if let Err(failure) = self.next_port().await {
                self.process.kill().await.ok();
                return failure;
            }
        }
    }

    /// Reads both outputs until kubectl names a port on which it listens, or fails.
    async fn next_port(&mut self) -> Result<u16, Failure> {
        let mut complaint = String::from("port-forward has ended");
        loop {
            tokio::select! {
                Ok(Some(line)) = self.stdout.next_line() => {
                    if let Some(port) = listening_port(&line) {
                        return Ok(port);
                    }
                }
                line = self.stderr.next_line() => match line {
                    Ok(Some(line)) if BROKEN.iter().any(|words| line.contains(words)) => return Err(explain(self.target, &line)),
                    Ok(Some(line)) if line.trim().is_empty() => {}
                    Ok(Some(line)) => complaint = line,
                    Ok(None) | Err(_) => return Err(explain(self.target, &complaint)),
                },
            }
        }
    }
}

/// The port of a line such as `Forwarding from 127.0.0.1:40000 -> 5000`.
pub(in crate::plugin) fn listening_port(line: &str) -> Option<u16> {
    let (address, _) = line.strip_prefix("Forwarding from ")?.split_once(' ')?;
    address.rsplit_once(':')?.1.parse().ok()
}

fn explain(target: Target, complaint: &str) -> Failure {
    let is_refused =
        complaint.contains("forwarding") && complaint.to_lowercase().contains("connection refused");
    // The Service names the port of the pods, so kubectl also fails for a pod that has not restarted with that port yet.
    let lacks_port = complaint.contains("does not have a service port")
        || complaint.contains("does not have a named port");
    if target != Target::Service && (is_refused || lacks_port) {
        Failure::retry(
            "the broker does not listen for Kafka's clients; unless it is restarting, condition KafkaReady of the FelixCluster says why",
        )
    } else if is_refused {
        Failure::permanent("the broker does not listen on TCP; it may be restarting")
    } else if complaint.contains("unable to listen") {
        Failure::permanent("the local port is in use or not allowed; choose another with --port")
    } else if complaint.contains("pod is not running") {
        Failure::retry(match target {
            Target::Service | Target::KafkaService => "no broker is running",
            Target::KafkaPod(_) => "the pod is not running",
        })
    } else {
        failure_of(complaint)
    }
}
