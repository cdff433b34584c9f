//! The operator's command line. Each setting is a flag or an environment variable.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
};

use clap::{Args, Parser, Subcommand, ValueEnum};

/// The broker image of a default installation.
const BROKER_IMAGE: &str = concat!("localhost/felix-broker:", env!("CARGO_PKG_VERSION"));
const BENCH_IMAGE: &str = concat!("localhost/felix-bench:", env!("CARGO_PKG_VERSION"));

/// The default port of /livez, /readyz and /metrics.
const HTTP_PORT: u16 = 8080;

/// Maximum number of concurrent reconciles of one kind.
pub(crate) const CONCURRENCY: u16 = 8;

/// The Felix operator.
#[derive(Debug, Parser)]
#[command(name = "felix-operator", version, about)]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What the binary can do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Reconcile FelixClusters, FelixStreams and FelixBenchmarks.
    Run(Box<RunArgs>),
    /// Raise the UDP buffer limits of a node to what the FelixClusters request, and keep them there.
    TuneNode(TuneNodeArgs),
    /// Remove the finalizers of an operator that was uninstalled, so that no deletion waits for it.
    RemoveFinalizers(RemoveFinalizersArgs),
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// One JSON object a line.
    Json,
    /// Human-readable text.
    Text,
}

/// Settings of `run`.
#[derive(Clone, Debug, Args)]
pub struct RunArgs {
    /// Namespaces to watch, separated by commas, or `all`. Unset: the operator's own.
    #[arg(long, env = "FELIX_OPERATOR_WATCH_NAMESPACES", value_delimiter = ',')]
    pub watch_namespaces: Vec<String>,
    /// Names of the FelixClusters that may have `spec.teams`, separated by commas. The operator then watches the FelixStreams of all
    /// namespaces.
    #[arg(long, env = "FELIX_OPERATOR_TEAM_CLUSTERS", value_delimiter = ',', value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub team_clusters: Vec<String>,
    /// The operator's own namespace. Unset: that of its pod, or of the kubeconfig.
    #[arg(long, env = "FELIX_OPERATOR_NAMESPACE")]
    pub operator_namespace: Option<String>,
    /// The broker image of FelixClusters that name none.
    #[arg(long, env = "FELIX_OPERATOR_BROKER_IMAGE", default_value = BROKER_IMAGE)]
    pub broker_image: String,
    /// The image of benchmark Jobs.
    #[arg(long, env = "FELIX_OPERATOR_BENCH_IMAGE", default_value = BENCH_IMAGE)]
    pub bench_image: String,
    /// The domain of this Kubernetes, for example cluster.local. Unset: found in the resolver's search list.
    #[arg(long, env = "FELIX_OPERATOR_CLUSTER_DOMAIN")]
    pub cluster_domain: Option<String>,
    /// Resync period in seconds: every object is reconciled this often, even without a change.
    #[arg(long, env = "FELIX_OPERATOR_RESYNC_SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub resync_seconds: u64,
    /// The namespace in which to keep the ConfigMap felix-udp-buffers for the node tuner that mounts it. Unset: there is
    /// no tuner, and it is not kept.
    #[arg(long, env = "FELIX_OPERATOR_UDP_BUFFERS_NAMESPACE")]
    pub udp_buffers_namespace: Option<String>,
    /// That tuner's maximum in bytes (its `--max-bytes`). The status uses it in its advice about buffers that were not granted.
    #[arg(long, env = "FELIX_OPERATOR_UDP_BUFFERS_MAX_BYTES")]
    pub udp_buffers_max_bytes: Option<i64>,
    /// The address of the operator's pod. If it is an IPv6 address, operator and brokers listen on `[::]`, else on 0.0.0.0.
    #[arg(long, env = "FELIX_OPERATOR_POD_IP")]
    pub pod_ip: Option<IpAddr>,
    /// Where /livez, /readyz and /metrics are served. Unset: at port 8080 of every address.
    #[arg(long, env = "FELIX_OPERATOR_HTTP_BIND")]
    pub http_bind: Option<SocketAddr>,
    /// Elect a leader among the operator's replicas, through a Lease in its namespace. Without it there must be only one replica,
    /// which is gone before another starts.
    #[arg(long, env = "FELIX_OPERATOR_LEADER_ELECTION", default_value_t = false, action = clap::ArgAction::Set)]
    pub leader_election: bool,
    /// The name of that Lease. Two installations in one namespace need two names.
    #[arg(long, env = "FELIX_OPERATOR_LEASE_NAME", default_value = "felix-operator", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub lease_name: String,
    /// The name of the operator's pod, its identity in the election. Unset: made from host name and process id.
    #[arg(long, env = "FELIX_OPERATOR_POD_NAME")]
    pub pod_name: Option<String>,
    /// The format of log lines.
    #[arg(long, env = "FELIX_OPERATOR_LOG_FORMAT", value_enum, default_value_t = LogFormat::Json)]
    pub log_format: LogFormat,
    /// The minimum level of log lines: error, warn, info, debug or trace, or a filter such as `info,felix_operator=debug`.
    #[arg(long, env = "FELIX_OPERATOR_LOG_LEVEL", default_value = "info")]
    pub log_level: String,
}

impl RunArgs {
    /// The wildcard address of the IP family that pods use here.
    pub(crate) fn wildcard_address(&self) -> IpAddr {
        match self.pod_ip {
            Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Some(IpAddr::V4(_)) | None => Ipv4Addr::UNSPECIFIED.into(),
        }
    }

    /// Where /livez, /readyz and /metrics are served.
    pub(crate) fn http_address(&self) -> SocketAddr {
        self.http_bind
            .unwrap_or_else(|| SocketAddr::new(self.wildcard_address(), HTTP_PORT))
    }
}

/// Settings of `tune-node`.
#[derive(Clone, Debug, Args)]
pub struct TuneNodeArgs {
    /// The network namespace to enter first, for example /host/proc/1/ns/net. Unset: the one it was started in.
    #[arg(long)]
    pub netns: Option<PathBuf>,
    /// A file with the wanted net.core.rmem_max in bytes (key receiveBytes of the ConfigMap felix-udp-buffers).
    #[arg(long)]
    pub receive_file: PathBuf,
    /// A file with the wanted net.core.wmem_max in bytes (key sendBytes of the ConfigMap felix-udp-buffers).
    #[arg(long)]
    pub send_file: PathBuf,
    /// Maximum in bytes to which a limit is raised. Anybody who may write a FelixCluster controls the values in the files.
    #[arg(long, default_value_t = 32 << 20)]
    pub max_bytes: i64,
    /// Raise the limits once and exit.
    #[arg(long)]
    pub once: bool,
}

/// Settings of `remove-finalizers`.
#[derive(Clone, Debug, Args)]
pub struct RemoveFinalizersArgs {
    /// The namespaces that the operator has watched, separated by commas, or `all`.
    #[arg(long, required = true, value_delimiter = ',')]
    pub watch_namespaces: Vec<String>,
    /// Also look for FelixStreams of their clusters in all other namespaces.
    #[arg(long)]
    pub teams: bool,
}

/// Which namespaces are watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Every namespace.
    All,
    /// These namespaces.
    Namespaces(Vec<String>),
}

impl Scope {
    /// Parses `--watch-namespaces`. `own` is the operator's namespace.
    pub(crate) fn new(watch_namespaces: &[String], own: &str) -> Self {
        let mut names: Vec<String> = watch_namespaces
            .iter()
            .map(|n| n.trim().to_owned())
            .filter(|n| !n.is_empty())
            .collect();
        if names.iter().any(|n| n == "all") {
            return Self::All;
        }
        if names.is_empty() {
            names.push(own.to_owned());
        }
        names.sort();
        names.dedup();
        Self::Namespaces(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        use clap::CommandFactory as _;
        Cli::command().debug_assert();
    }

    #[test]
    fn the_operator_listens_where_a_probe_to_its_pod_arrives() {
        for (more, address) in [
            ("", "0.0.0.0:8080"),
            ("--pod-ip=10.1.2.3", "0.0.0.0:8080"),
            ("--pod-ip=fd00::7", "[::]:8080"),
            ("--pod-ip=fd00::7 --http-bind=127.0.0.1:1", "127.0.0.1:1"),
        ] {
            let arguments = format!("felix-operator run {more}");
            let Command::Run(args) = Cli::parse_from(arguments.split_whitespace()).command else {
                panic!("not run")
            };
            assert_eq!(args.http_address().to_string(), address);
        }
    }

    #[test]
    fn the_scope_is_the_own_namespace_unless_said_otherwise() {
        let list = |names: &[&str]| names.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>();
        assert_eq!(Scope::new(&[], "felix"), Scope::Namespaces(list(&["felix"])));
        assert_eq!(
            Scope::new(&list(&[""]), "felix"),
            Scope::Namespaces(list(&["felix"]))
        );
        assert_eq!(
            Scope::new(&list(&["b", " a", "b"]), "felix"),
            Scope::Namespaces(list(&["a", "b"]))
        );
        assert_eq!(Scope::new(&list(&["a", "all"]), "felix"), Scope::All);
    }
}
