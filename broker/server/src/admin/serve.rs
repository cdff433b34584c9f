//! A small HTTP/1.1 server with a limit on connections, timeouts and optional TLS.

use std::{
    cmp::Reverse,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use axum::Router;
use felix_broker_service::wiring::{tcp, udp::BindError};
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    task::AbortHandle,
    time,
};
use tokio_rustls::TlsAcceptor;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Maximum number of connections: enough for probes, scrapers, the operator and people. Beyond it one is evicted, see [`evictee`].
const MAX_CONNECTIONS: usize = 128;
/// Timeout for the TLS handshake and for the head of a request. It also closes idle connections.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for requests in flight when the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of a request's head in bytes.
const MAX_HEAD_BYTES: usize = 64 << 10;

/// A bound port that does not serve yet.
pub(crate) struct HttpPort {
    listener: TcpListener,
    address: SocketAddr,
}

impl HttpPort {
    /// Binds a port. `setting` is named in errors.
    pub(crate) async fn bind(setting: &'static str, address: SocketAddr) -> Result<Self, BindError> {
        let failed = |source| BindError::new(setting, address, source);
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Self { listener, address })
    }

    /// The address, with the port that was given by the system if 0 was asked for.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves until `stop`, then finishes the requests in flight.
    pub(crate) async fn serve(self, tls: Option<TlsAcceptor>, router: Router, stop: CancellationToken) {
        // Oldest first.
        let mut open: Vec<(IpAddr, AbortHandle)> = Vec::with_capacity(MAX_CONNECTIONS);
        let connections = TaskTracker::new();
        let log = |error| tracing::warn!(%error, address = %self.address, "cannot accept a connection");
        while let Some((stream, peer)) = stop.run_until_cancelled(tcp::accept(&self.listener, log)).await {
            if let Err(error) = stream.set_nodelay(true) {
                log(error);
                continue;
            }
            open.retain(|(_, connection)| !connection.is_finished());
            if open.len() >= MAX_CONNECTIONS {
                open.remove(evictee(&open)).1.abort();
            }
            let serving = serve_connection(stream, tls.clone(), router.clone(), stop.clone());
            open.push((peer.ip(), connections.spawn(serving).abort_handle()));
        }
        connections.close();
        time::timeout(STOP_TIMEOUT, connections.wait()).await.ok();
    }
}

/// The index of the connection to evict: the oldest one of the address that has the most. A client that opens many connections thus
/// evicts its own, and not the probes, whose failure would get the broker killed.
fn evictee<T>(open: &[(IpAddr, T)]) -> usize {
    let of = |address| open.iter().filter(|(other, _)| *other == address).count();
    // Among equal ones, `min_by_key` returns the first, which is the oldest.
    (0..open.len())
        .min_by_key(|index| Reverse(of(open[*index].0)))
        .unwrap_or_default()
}

async fn serve_connection(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    router: Router,
    stop: CancellationToken,
) {
    let Some(tls) = tls else {
        return serve_requests(stream, router, stop).await;
    };
    match time::timeout(HEAD_TIMEOUT, tls.accept(stream)).await {
        Ok(Ok(stream)) => serve_requests(stream, router, stop).await,
        Ok(Err(error)) => tracing::debug!(%error, "TLS handshake of an HTTP client failed"),
        Err(_) => tracing::debug!("TLS handshake of an HTTP client took too long"),
    }
}

async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    router: Router,
    stop: CancellationToken,
) {
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    tokio::pin!(connection);
    let served = tokio::select! {
        served = connection.as_mut() => served,
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = served {
        tracing::debug!(%error, "an HTTP connection ended early");
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Timeout for the probe. It is well below [`HEAD_TIMEOUT`], after which the silent connections would close anyway.
    const DEADLINE: Duration = Duration::from_secs(10);

    #[test]
    fn the_address_with_the_most_connections_loses_its_oldest() {
        let open = [1, 2, 3, 2, 3, 3].map(|last| (IpAddr::from([10, 0, 0, last]), ()));
        assert_eq!(evictee(&open), 2);
        assert_eq!(evictee(&open[..4]), 1);
        assert_eq!(evictee(&open[..3]), 0);
    }

    #[tokio::test]
    async fn silent_connections_do_not_keep_a_probe_waiting() {
        let port = HttpPort::bind("metrics_bind", ([127, 0, 0, 1], 0).into())
            .await
            .unwrap();
        let address = port.address();
        let stop = CancellationToken::new();
        let router = Router::new().route("/livez", get(async || "ok\n"));
        let serving = tokio::spawn(port.serve(None, router, stop.clone()));
        let mut silent = Vec::new();
        for _ in 0..MAX_CONNECTIONS {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let probe = async {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let request = b"GET /livez HTTP/1.1\r\nhost: broker\r\nconnection: close\r\n\r\n";
            stream.write_all(request).await.unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).await.unwrap();
            response
        };
        let response = time::timeout(DEADLINE, probe).await.expect("no answer");
        assert!(response.starts_with("HTTP/1.1 200 OK"), "{response}");
        drop(silent);
        stop.cancel();
        serving.await.unwrap();
    }
}
