//! `nats-server` as one child process or three, and its configuration.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::Context;
use felix_latency::Class;

use super::process::Server;
use crate::access::Access;
use crate::plan::{Case, Target, WITHOUT_NATS};

/// Starts as many NATS servers as the class of the stream needs.
pub(crate) async fn start(
    program: &Path,
    ip: IpAddr,
    case: &Case,
    directory: &Path,
) -> anyhow::Result<(Vec<Server>, Access)> {
    #[cfg(feature = "nats")]
    if case.class == Class::Quorum {
        return start_cluster(program, directory).await;
    }
    let (certificate, key) = nats_certificate(ip, directory)?;
    let tls = (case.target != Target::NatsPlain).then_some((&certificate, &key));
    let store = (case.target == Target::JetStream).then_some(directory);
    let (server, address) = start_nats(program, &nats_config(ip, tls, store, case.class), directory).await?;
    let access = Access {
        address,
        ca: certificate,
    };
    Ok((vec![server], access))
}

/// Starts three servers with TLS between them, and a stream with a replica on each. Returns them with the stream's leader.
#[cfg(feature = "nats")]
pub(crate) async fn start_cluster(program: &Path, directory: &Path) -> anyhow::Result<(Vec<Server>, Access)> {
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
    let (mut servers, mut accesses) = (Vec::new(), Vec::new());
    for (number, port) in ports.into_iter().enumerate() {
        let store = directory.join(number.to_string());
        std::fs::create_dir(&store)?;
        let config = nats_config(ip, Some((&certificate, &key)), Some(&store), Class::Quorum)
            + &member_config(number, &routes, &certificate, &key);
        drop(port);
        let (server, address) = start_nats(program, &config, &store).await?;
        servers.push(server);
        accesses.push(Access {
            address,
            ca: certificate.clone(),
        });
    }
    Ok((
        servers,
        crate::systems::jetstream::create_replicated_stream(&accesses).await?,
    ))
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
    named.context("--nats-server names no program; dev/nats/build builds one")
}

/// Makes a certificate, and returns its file and that of its key.
fn nats_certificate(ip: IpAddr, directory: &Path) -> anyhow::Result<(PathBuf, PathBuf)> {
    let made = rcgen::generate_simple_self_signed(vec!["localhost".into(), ip.to_string()])?;
    let (certificate, key) = (directory.join("nats.crt"), directory.join("nats.key"));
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
        nats_address,
    )
    .await
}

/// All else is NATS's default: a measurement against a server that was tuned down would say nothing.
fn nats_config(ip: IpAddr, tls: Option<(&PathBuf, &PathBuf)>, store: Option<&Path>, class: Class) -> String {
    let mut config = format!("host: \"{ip}\"\nport: -1\n");
    if let Some((certificate, key)) = tls {
        config.push_str(&format!(
            "tls {{\n  cert_file: {:?}\n  key_file: {:?}\n}}\n",
            certificate.display().to_string(),
            key.display().to_string()
        ));
    }
    if let Some(directory) = store {
        // By default JetStream acknowledges at once and syncs later.
        let sync = match class {
            Class::Memory => "",
            Class::Durable | Class::Quorum => "  sync_interval: always\n",
        };
        config.push_str(&format!(
            "jetstream {{\n  store_dir: {:?}\n{sync}}}\n",
            directory.display().to_string()
        ));
    }
    config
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
        let (certificate, key) = (PathBuf::from("/d/a.crt"), PathBuf::from("/d/a.key"));
        let with = nats_config(HERE, Some((&certificate, &key)), None, Class::Memory);
        assert_eq!(
            with,
            "host: \"127.0.0.1\"\nport: -1\ntls {\n  cert_file: \"/d/a.crt\"\n  key_file: \"/d/a.key\"\n}\n"
        );
        let synced = nats_config(HERE, None, Some(Path::new("/d")), Class::Durable);
        assert!(synced.ends_with("  sync_interval: always\n}\n"));
        let stored = nats_config(HERE, None, Some(Path::new("/d")), Class::Memory);
        assert!(!stored.contains("tls") && stored.ends_with("jetstream {\n  store_dir: \"/d\"\n}\n"));
        let line = "[1] 2026/11/30 17:00:00.000000 [INF] Listening for client connections on 127.0.0.1:4222";
        assert_eq!(nats_address(line), "127.0.0.1:4222".parse().ok());
        assert_eq!(nats_address("[INF] Server is ready"), None);
    }
}
