//! `felix-broker` as a child process.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use felix_admin::PutStream;
use felix_broker::FullStreamSpec;
use http_body_util::Full;
use hyper::Request;
use serde::Deserialize;
use tokio::net::TcpStream;

use super::process::Server;
use crate::host::http::exchange;
use crate::servers::access::Access;

/// Timeout for a request to the admin API.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Where a broker listens, as its log says.
#[derive(Debug, Deserialize, Eq, PartialEq)]
struct Listening {
    quic: SocketAddr,
    admin: SocketAddr,
    metrics: SocketAddr,
}

#[derive(Deserialize)]
struct LogLine {
    fields: Listening,
}

/// A broker that runs as a process. It is killed when this is dropped.
pub(crate) struct BrokerProcess {
    server: Server,
    listening: Listening,
    data: PathBuf,
}

impl BrokerProcess {
    /// Starts a broker on a data directory, with `more` flags, and waits until it listens.
    pub(super) async fn start(
        program: &Path,
        ip: IpAddr,
        more: &[String],
        data: &Path,
    ) -> anyhow::Result<Self> {
        // Behind a simulated path, clients seem to be on another machine. A broker of 0.7.0 ignores this variable.
        let variables = [("OPTIONAL_FELIX_ALLOW_ANONYMOUS", "true")];
        let arguments = broker_arguments(ip, data, more);
        let (server, listening) = Server::start(program, arguments, &variables, listening).await?;
        Ok(Self {
            server,
            listening,
            data: data.into(),
        })
    }

    /// Creates a stream, unless it exists.
    pub(super) async fn create_stream(&self, name: &str, spec: &FullStreamSpec) -> anyhow::Result<()> {
        let request = PutStream {
            owner: "felix-bench".to_owned(),
            catalogue_version: None,
            spec,
        };
        let response = self.admin()?.put_stream(name, &request).await;
        response.map(drop).context("the broker did not take the stream")
    }

    /// A new client of its admin API. No idle connection outlives it and disturbs a measurement.
    pub(crate) fn admin(&self) -> anyhow::Result<felix_admin::Client> {
        let token = self.data.join("admin/token");
        let token =
            std::fs::read_to_string(&token).with_context(|| format!("reading {}", token.display()))?;
        Ok(felix_admin::Client::new(felix_admin::Config {
            address: &self.listening.admin.to_string(),
            server_name: "localhost",
            ca_pem: self.access().ca_pem()?.as_ref(),
            token: &token,
            connect_timeout: ADMIN_TIMEOUT,
            request_timeout: ADMIN_TIMEOUT,
        })?)
    }

    pub(crate) fn access(&self) -> Access {
        Access {
            address: self.listening.quic,
            ca: self.ca(),
        }
    }

    pub(crate) fn pid(&self) -> Option<u32> {
        self.server.pid()
    }

    async fn metrics(&self) -> anyhow::Result<String> {
        let request = Request::get("/metrics")
            .header("host", "localhost")
            .body(Full::default())?;
        let (status, text) = exchange(TcpStream::connect(self.listening.metrics).await?, request).await?;
        ensure!(status.is_success(), "{status}: {text}");
        Ok(text)
    }

    /// The value of one of its counters that have no labels.
    pub(crate) async fn counter(&self, name: &str) -> anyhow::Result<u64> {
        let text = self.metrics().await?;
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.with_context(|| format!("the broker has no metric {name}"))
    }

    /// Sends it SIGKILL and waits until it is gone.
    pub(super) async fn kill(self) -> anyhow::Result<()> {
        self.server.kill().await
    }

    fn ca(&self) -> PathBuf {
        self.data.join("tls/ca.crt")
    }
}

/// The uncompressed bytes that were published to these brokers, divided by the bytes that they stored.
pub(crate) async fn compression_ratio(brokers: &[BrokerProcess]) -> anyhow::Result<f64> {
    let mut plain = 0.0;
    let mut stored = 0.0;
    for broker in brokers {
        let metrics = broker.metrics().await?;
        plain += sum_of(&metrics, "felix_stream_published_plain_bytes_total");
        stored += sum_of(&metrics, "felix_stream_published_bytes_total");
    }
    Ok(plain / stored)
}

/// The bytes that the brokers have exchanged with clients over UDP and over TCP.
pub(crate) async fn transport_bytes(brokers: &[BrokerProcess]) -> anyhow::Result<[f64; 2]> {
    let mut sums = [0.0; 2];
    for broker in brokers {
        for line in broker.metrics().await?.lines() {
            let is_tcp = line.contains("transport=\"tcp\"");
            sums[usize::from(is_tcp)] += sum_of(line, "felix_transport_bytes_total");
        }
    }
    Ok(sums)
}

/// The sum of a metric over all its labels.
fn sum_of(metrics: &str, name: &str) -> f64 {
    let value = |line: &str| {
        let (_, value) = line.strip_prefix(name)?.strip_prefix('{')?.rsplit_once(' ')?;
        value.parse::<f64>().ok()
    };
    metrics.lines().filter_map(value).sum()
}

fn broker_arguments(ip: IpAddr, data: &Path, more: &[String]) -> Vec<String> {
    let mut arguments = vec![format!("--data-dir={}", data.display())];
    arguments.push(format!("--quic-bind={}", SocketAddr::new(ip, 0)));
    let any_port = ["--metrics-bind", "--admin-bind"].map(|flag| format!("{flag}=127.0.0.1:0"));
    arguments.extend(any_port);
    arguments.extend(["--log-format=json".into(), "--log-level=info".into()]);
    arguments.extend_from_slice(more);
    arguments
}

/// Reads the line in which a broker says where it serves.
fn listening(line: &str) -> Option<Listening> {
    serde_json::from_str::<LogLine>(line).ok().map(|line| line.fields)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn a_brokers_log_says_where_it_listens() {
        let line = r#"{"timestamp":"t","level":"INFO","fields":{"message":"the broker serves","version":"0.8.0",
            "quic":"127.0.0.1:41","metrics":"127.0.0.1:42","admin":"127.0.0.1:43"},"target":"felix_broker"}"#;
        let quic = "127.0.0.1:41".parse().unwrap();
        let admin = "127.0.0.1:43".parse().unwrap();
        let metrics = "127.0.0.1:42".parse().unwrap();
        assert_eq!(listening(line), Some(Listening { quic, admin, metrics }));
        assert_eq!(listening(r#"{"fields":{"message":"something else"}}"#), None);
        assert_eq!(listening("not JSON"), None);
    }

    #[test]
    fn flags_given_last_are_the_users() {
        let arguments = broker_arguments(HERE, Path::new("/d"), &["--memory-budget=1GiB".into()]);
        assert_eq!(arguments.first().map(String::as_str), Some("--data-dir=/d"));
        assert_eq!(arguments.last().map(String::as_str), Some("--memory-budget=1GiB"));
        assert_eq!(
            arguments
                .iter()
                .filter(|flag| flag.ends_with("-bind=127.0.0.1:0"))
                .count(),
            3
        );
    }
}
