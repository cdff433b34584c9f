//! Three NATS servers as processes, with TLS between them and a JetStream stream that has a replica on each.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;

use felix_latency::Class;

use super::nats::{nats_certificate, nats_config, start_nats};
use super::process::Server;
use crate::access::Access;
use crate::systems::nats;

/// The servers. They are killed when this is dropped.
pub(crate) struct NatsCluster(Vec<Server>);

impl NatsCluster {
    /// Returns the servers and the address of the stream's leader.
    pub(crate) async fn start(program: &Path, directory: &Path) -> anyhow::Result<(Self, Access)> {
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
        Ok((Self(servers), nats::create_replicated_stream(&accesses).await?))
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.0.iter().filter_map(Server::pid).collect()
    }

    /// Kills the servers and waits until they are gone, so that their folders can be removed.
    pub(crate) async fn kill(self) -> anyhow::Result<()> {
        for server in self.0 {
            server.kill().await?;
        }
        Ok(())
    }
}

/// A server is named by its number.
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
