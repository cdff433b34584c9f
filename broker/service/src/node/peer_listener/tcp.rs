//! Accepts the TCP connections of peers, which carry records and bulk transfers.
//!
//! Until a socket has shown a peer's certificate, newer sockets may displace it, so silent, slow and foreign ones lock nobody out.

use anyhow::{Context, bail, ensure};
use felix_quic::tcp::Greeting;
use tokio::{net::TcpStream, task::JoinSet, time};

use super::{HANDSHAKE_TIMEOUT, MAX_LINKS, Router, read_opening};
use crate::{
    auth::unauthenticated::{Admission, UnauthenticatedConnections},
    base::pool::Pool,
    cluster::bulk::MAX_TRANSFERS,
    net::tcp,
    peers::{port::tcp::MAX_THREADS, protocol::Opening, replication::LinkReader},
};

/// Maximum number of sockets that have not shown a certificate. Each peer opens one at a time.
const MAX_UNAUTHENTICATED: usize = 16;
/// Maximum number of sockets that have shown a certificate.
const MAX_AUTHENTICATED: usize = MAX_LINKS * MAX_THREADS + MAX_TRANSFERS;

/// Never returns. Dropping it closes all connections.
pub(super) async fn run(router: &Router) {
    let Some(listener) = &router.cluster.port.tcp_listener else {
        return std::future::pending().await;
    };
    let mut tasks = JoinSet::new();
    let unauthenticated = UnauthenticatedConnections::at_most(MAX_UNAUTHENTICATED);
    let handshakes = Pool::new(MAX_UNAUTHENTICATED);
    let authenticated = Pool::new(MAX_AUTHENTICATED);
    loop {
        let log = |error| tracing::debug!(%error, "the TCP connection of a peer was not accepted");
        let (stream, peer) = tcp::accept(listener, log).await;
        while tasks.try_join_next().is_some() {}
        if let Some(admission) = unauthenticated.admit(peer.ip(), handshakes.try_acquire()) {
            let router = router.clone();
            let authenticated = authenticated.clone();
            tasks.spawn(async move {
                if let Err(error) = router.serve_socket(stream, admission, &authenticated).await {
                    router.count_refusal(peer, &error);
                }
            });
        }
    }
}

impl Router {
    async fn serve_socket(
        &self,
        stream: TcpStream,
        admission: Admission,
        authenticated: &Pool,
    ) -> anyhow::Result<()> {
        let cluster = &self.cluster;
        let handshake = async {
            let greeting = Greeting::read(stream).await?;
            let thread = greeting.first_id_byte();
            anyhow::Ok((thread, cluster.port.tcp.accept(greeting).await?))
        };
        let (thread, connection) = tokio::select! {
            shaken = time::timeout(HANDSHAKE_TIMEOUT, handshake) => shaken??,
            () = admission.displaced() => bail!("a newer socket has displaced it"),
        };
        drop(admission);
        let _permit = authenticated
            .try_acquire()
            .context("there are too many sockets")?;
        let (opening, stream) = time::timeout(HANDSHAKE_TIMEOUT, read_opening(&connection)).await??;
        let opening = match opening {
            Opening::Records(opening) => opening,
            Opening::Bulk(opening) => return self.serve_transfer(&connection, opening, stream).await,
            Opening::Link(_) | Opening::Client { .. } => bail!("links and forwarded clients need UDP"),
        };
        ensure!(
            opening.to == cluster.node_id,
            "the records are for another broker"
        );
        let reader = LinkReader::over_tcp(&cluster.replication, opening, connection);
        let mut reading = JoinSet::new();
        reading.spawn_on(
            reader.serve(stream.send, stream.recv),
            cluster.port.tcp.runtime(thread),
        );
        reading.join_next().await;
        Ok(())
    }
}
