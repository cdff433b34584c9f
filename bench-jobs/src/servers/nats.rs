//! `nats-server` as one child process or three, and its configuration.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::Context;
#[cfg(feature = "nats")]
use felix_latency::Class;

use super::process::Server;
use crate::host::loopback::PATH_ENTRY;
use crate::plan::{Case, Target, WITHOUT_NATS};
use crate::servers::access::Access;
#[cfg(feature = "nats")]
use crate::{plan::jetstream::SyncPolicy, systems::jetstream::streams::Streams};

/// Starts as many NATS servers as the class of the stream needs. With JetStream it creates the stream, and returns its leader.
pub(crate) async fn start(
    program: &Path,
    ip: IpAddr,
    case: &Case,
    directory: &Path,
) -> anyhow::Result<(Vec<Server>, Access)> {
    #[cfg(feature = "nats")]
    if case.target == Target::JetStream {
        let streams = Streams {
            count: 1,
            class: case.class,
            options: case.jetstream,
            has_workers: case.pattern == crate::plan::Pattern::Work,
        };
        let started = JetStreamServers::start(program, ip, streams, directory).await?;
        let leader = started.accesses[started.leaders[0]].clone();
        return Ok((started.servers, leader));
    }
    let (server, access) = start_one(program, ip, case.target != Target::NatsPlain, "", directory).await?;
    Ok((vec![server], access))
}

/// Running servers with their streams.
#[cfg(feature = "nats")]
pub(crate) struct JetStreamServers {
    pub(crate) servers: Vec<Server>,
    /// How each server is reached.
    pub(crate) accesses: Vec<Access>,
    /// For each stream, the index of the server that leads it.
    pub(crate) leaders: Vec<usize>,
}

#[cfg(feature = "nats")]
impl JetStreamServers {
    /// Starts one server at `ip`, or three on loopback for quorum streams.
    pub(crate) async fn start(
        program: &Path,
        ip: IpAddr,
        streams: Streams,
        directory: &Path,
    ) -> anyhow::Result<Self> {
        let sync = streams.options.sync;
        let (servers, accesses) = if streams.class == Class::Quorum {
            start_cluster(program, sync, directory).await?
        } else {
            let config = jetstream_config(directory, streams.class, sync);
            let (server, access) = start_one(program, ip, true, &config, directory).await?;
            (vec![server], vec![access])
        };
        Ok(Self {
            leaders: streams.create(&accesses).await?,
            servers,
            accesses,
        })
    }
}

/// Starts a server without peers. `more` is added to its configuration.
async fn start_one(
    program: &Path,
    ip: IpAddr,
    has_tls: bool,
    more: &str,
    directory: &Path,
) -> anyhow::Result<(Server, Access)> {
    let (certificate, key) = nats_certificate(ip, directory)?;
    let config = nats_config(ip, has_tls.then_some((&certificate, &key))) + more;
    let (server, address) = start_nats(program, &config, directory).await?;
    let access = Access {
        address,
        ca: certificate,
    };
    Ok((server, access))
}

/// Starts three servers with TLS between them.
#[cfg(feature = "nats")]
async fn start_cluster(
    program: &Path,
    sync: SyncPolicy,
    directory: &Path,
) -> anyhow::Result<(Vec<Server>, Vec<Access>)> {
    use std::net::{Ipv4Addr, TcpListener};

    let ip = Ipv4Addr::LOCALHOST.into();
    let (certificate, key) = nats_certificate(ip, directory)?;
    // JetStream wants all routes before the first server starts, so their ports are chosen and held here.
    let ports = (0..3)
        .map(|_| TcpListener::bind((ip, 0)))
        .collect::<Result<Vec<_>, _>>()?;
    let routes = ports
        .iter()
        .map(TcpListener::local_addr)
        .collect::<Result<Vec<_>, _>>()?;
    let mut servers = Vec::new();
    let mut accesses = Vec::new();
    for (number, port) in ports.into_iter().enumerate() {
        let store = directory.join(number.to_string());
        std::fs::create_dir(&store)?;
        let config = nats_config(ip, Some((&certificate, &key)))
            + &jetstream_config(&store, Class::Quorum, sync)
            + &member_config(number, &routes, &certificate, &key);
        drop(port);
        let (server, address) = start_nats(program, &config, &store).await?;
        servers.push(server);
        accesses.push(Access {
            address,
            ca: certificate.clone(),
        });
    }
    Ok((servers, accesses))
}

/// A server is named by its number.
#[cfg(feature = "nats")]
fn member_config(number: usize, routes: &[SocketAddr], certificate: &Path, key: &Path) -> String {
    let own = routes[number];
    let routes: Vec<_> = routes.iter().map(|route| format!("nats://{route}")).collect();
    let [certificate, key] = [certificate, key].map(|path| path.display().to_string());
    format!(
        r#"server_name: "{number}"
cluster {{
  name: bench
  listen: "{own}"
  routes: {routes:?}
  tls {{ cert_file: {certificate:?}, key_file: {key:?}, ca_file: {certificate:?} }}
}}
"#
    )
}

/// The NATS server's program, which the user must have named.
pub(crate) fn nats_program(named: Option<&Path>) -> anyhow::Result<&Path> {
    anyhow::ensure!(cfg!(feature = "nats"), WITHOUT_NATS);
    named.context("--nats-server names no program; dev/measure/nats/build builds one")
}

/// Makes a certificate, and returns its file and that of its key.
fn nats_certificate(ip: IpAddr, directory: &Path) -> anyhow::Result<(PathBuf, PathBuf)> {
    let names = vec!["localhost".into(), ip.to_string(), PATH_ENTRY.to_string()];
    let made = rcgen::generate_simple_self_signed(names)?;
    let certificate = directory.join("nats.crt");
    let key = directory.join("nats.key");
    std::fs::write(&certificate, made.cert.pem())?;
    std::fs::write(&key, made.signing_key.serialize_pem())?;
    Ok((certificate, key))
}

/// Starts a NATS server, and returns it with its address for clients.
async fn start_nats(program: &Path, config: &str, directory: &Path) -> anyhow::Result<(Server, SocketAddr)> {
    let file = directory.join("nats.conf");
    std::fs::write(&file, config)?;
    Server::start(
        program,
        vec!["--config".into(), file.display().to_string()],
        &[],
        nats_address,
    )
    .await
}

/// All else is NATS's default: a measurement against a server that was tuned down would say nothing.
fn nats_config(ip: IpAddr, tls: Option<(&PathBuf, &PathBuf)>) -> String {
    let mut config = format!("host: \"{ip}\"\nport: -1\n");
    if let Some((certificate, key)) = tls {
        config.push_str(&format!(
            "tls {{\n  cert_file: {:?}\n  key_file: {:?}\n}}\n",
            certificate.display().to_string(),
            key.display().to_string()
        ));
    }
    config
}

#[cfg(feature = "nats")]
fn jetstream_config(store: &Path, class: Class, sync: SyncPolicy) -> String {
    // By default JetStream acknowledges at once and syncs later.
    let syncs_always = class != Class::Memory && sync == SyncPolicy::Always;
    let sync = if syncs_always {
        "  sync_interval: always\n"
    } else {
        ""
    };
    format!(
        "jetstream {{\n  store_dir: {:?}\n{sync}}}\n",
        store.display().to_string()
    )
}

/// Reads the line in which a NATS server says where it serves.
fn nats_address(line: &str) -> Option<SocketAddr> {
    let (_, address) = line.split_once("Listening for client connections on ")?;
    address.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    #[test]
    fn a_nats_server_has_tls_where_asked_for_and_a_port_of_the_systems_choice() {
        let certificate = PathBuf::from("/d/a.crt");
        let key = PathBuf::from("/d/a.key");
        let with = nats_config(HERE, Some((&certificate, &key)));
        assert_eq!(
            with,
            "host: \"127.0.0.1\"\nport: -1\ntls {\n  cert_file: \"/d/a.crt\"\n  key_file: \"/d/a.key\"\n}\n"
        );
        assert!(!nats_config(HERE, None).contains("tls"));
        let line = "[1] 2026/11/30 17:00:00.000000 [INF] Listening for client connections on 127.0.0.1:4222";
        assert_eq!(nats_address(line), "127.0.0.1:4222".parse().ok());
        assert_eq!(nats_address("[INF] Server is ready"), None);
    }

    #[cfg(feature = "nats")]
    #[test]
    fn jetstream_syncs_before_each_ack_unless_it_is_told_otherwise() {
        let config = |class, sync| jetstream_config(Path::new("/d"), class, sync);
        let default = "jetstream {\n  store_dir: \"/d\"\n}\n";
        for class in [Class::Durable, Class::Quorum] {
            assert!(config(class, SyncPolicy::Always).ends_with("  sync_interval: always\n}\n"));
            assert_eq!(config(class, SyncPolicy::Periodic), default);
        }
        assert_eq!(config(Class::Memory, SyncPolicy::Always), default);
    }
}
