//! The flags that `latency` and `sweep` share in a Job: which broker is measured, by how many pods, and where the results go.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use clap::{Args, value_parser};
use felix_client::Transport;
use felix_latency::Options;
use felix_latency::pods::{Membership, Place};

use super::Consent;

/// A broker at an address, the pods that measure it, and their outputs.
#[derive(Clone, Debug, Args)]
pub struct JobArgs {
    /// Broker to measure, `host:port`.
    #[arg(long, value_name = "HOST:PORT", requires = "ca")]
    pub address: Option<String>,
    /// PEM file with the certificate authority that the broker's certificate must chain to.
    #[arg(long, value_name = "FILE", requires = "address")]
    pub ca: Option<PathBuf>,
    /// Name the broker's certificate must carry. Without it, the host part of the address.
    #[arg(long, value_name = "NAME", requires = "address")]
    pub server_name: Option<String>,
    /// File with the token for a broker that asks for one. Its owner must be allowed to publish to the stream and to subscribe.
    #[arg(long, value_name = "FILE", requires = "address")]
    pub token_file: Option<PathBuf>,
    /// Stream to publish to and subscribe from. It must exist, except for an embedded broker.
    #[arg(long, value_name = "NAME", default_value = "felix-bench")]
    pub stream: String,
    /// Whether that stream may get test records.
    #[command(flatten)]
    pub consent: Consent,
    /// What carries the clients' QUIC packets: auto, udp or tcp. The results name the one that was used.
    #[arg(long, default_value = "auto")]
    pub transport: Transport,
    /// Processes that measure together. All get the same flags, apart from --pod-index.
    #[arg(long, value_name = "PODS", default_value_t = 1, requires = "address", value_parser = value_parser!(u32).range(1..=64))]
    pub pods: u32,
    /// Which of them this is, from 0. Pod 0 collects and writes the results.
    #[arg(long, value_name = "INDEX", requires = "address")]
    pub pod_index: Option<u32>,
    /// An id that the pods of this run share, and no other run on the stream has.
    #[arg(long, value_name = "ID", requires = "address")]
    pub attempt: Option<String>,
    /// The node of this pod. Without it, $NODE_NAME or else the host name.
    #[arg(long, value_name = "NAME", requires = "address")]
    pub node: Option<String>,
    /// The node of each broker. The results say how many brokers there are, and whether a pod ran beside one.
    #[arg(
        long,
        env = "FELIX_BENCH_BROKER_NODES",
        value_name = "NAME,...",
        value_delimiter = ',',
        requires = "address"
    )]
    pub broker_nodes: Vec<String>,
    /// Fail if the other pods have not started after this many seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = value_parser!(u64).range(1..=86_400))]
    pub join_seconds: u64,
    /// ConfigMap that takes `results.jsonl`, `summary.json` and `report.html`; further ones take lines that do not fit. Must exist.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    pub results_configmap: Vec<String>,
    /// Folder that takes the same three files. It is created if it is missing.
    #[arg(long, value_name = "FOLDER")]
    pub results_dir: Option<PathBuf>,
    /// Serve `/metrics` on this address while running.
    #[arg(long, value_name = "ADDRESS")]
    pub metrics_bind: Option<SocketAddr>,
    /// Stop after this many seconds; rows not finished count as failed.
    #[arg(long, value_name = "SECONDS")]
    pub deadline_seconds: Option<u64>,
    /// Fail a row in which nothing arrives for this many seconds, and the run if a pod is silent for as long.
    #[arg(long, value_name = "SECONDS", default_value_t = Options::STALL_SECONDS, value_parser = value_parser!(u64).range(1..=3600))]
    pub stall_seconds: u64,
}

impl JobArgs {
    /// How this process takes part. Fails where the flags of the pods do not fit together.
    pub(crate) fn membership(&self, default_node: String) -> anyhow::Result<Membership> {
        let count = self.pods;
        let index = self.pod_index.unwrap_or(0);
        let attempt = self.attempt.clone().unwrap_or_default();
        ensure!(
            count == 1 || (self.pod_index.is_some() && !attempt.is_empty()),
            "--pods {count} needs --pod-index, and an --attempt that all pods of this run share"
        );
        ensure!(
            index < count,
            "--pod-index counts from 0, so it must be below --pods, which is {count}"
        );
        ensure!(attempt.len() <= 128, "--attempt may have 128 bytes at most");
        let is_named = |node: &String| !node.is_empty();
        Ok(Membership {
            place: Place { index, count },
            attempt,
            node: self.node.clone().filter(is_named).unwrap_or(default_node),
            broker_nodes: self
                .broker_nodes
                .iter()
                .map(|node| node.trim().to_owned())
                .filter(is_named)
                .collect(),
            timeout: self.stall(),
            join_timeout: Duration::from_secs(self.join_seconds),
        })
    }

    /// Whether all trials run in this process. Pods stay in step with each other, and Kubernetes reports only the first process of a
    /// container as out of memory.
    pub(crate) const fn shares_process(&self) -> bool {
        self.pods > 1 || !self.results_configmap.is_empty()
    }

    /// How long nothing may arrive.
    pub(crate) const fn stall(&self) -> Duration {
        Duration::from_secs(self.stall_seconds)
    }

    /// How long the whole run may take.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.deadline_seconds.map(Duration::from_secs)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::cli::{Cli, Command};

    #[test]
    fn flags_of_pods_that_do_not_fit_together_are_refused_by_name() {
        for (flags, words) in [
            ("--pods 2 --attempt a", "needs --pod-index"),
            ("--pods 2 --pod-index 1", "an --attempt"),
            ("--pods 2 --pod-index 2 --attempt a", "below --pods, which is 2"),
            ("--pod-index 1", "below --pods, which is 1"),
        ] {
            let line = format!("felix-bench latency --address a:1 --ca a {flags}");
            let Command::Latency(args) = Cli::parse_from(line.split(' ')).command else {
                panic!("not a latency command")
            };
            let error = args.job.membership(String::new()).unwrap_err();
            assert!(error.to_string().contains(words), "{flags}: {error}");
        }
        for flags in [
            "--address a:1 --ca a --pods 0",
            "--pods 2 --pod-index 0 --attempt a",
        ] {
            assert!(Cli::try_parse_from(format!("felix-bench latency {flags}").split(' ')).is_err());
        }
    }
}
