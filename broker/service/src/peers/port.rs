//! The port on which brokers reach each other: its UDP side, with its thread and its QUIC settings, and its [`tcp`] side.

pub(crate) mod tcp;

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, ensure};
use felix_quic::{
    ClientConfig, Connection, Endpoint, IdleTimeout, MtuDiscoveryConfig, ServerConfig, TransportConfig,
    VarInt, congestion_control,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
    first_round_trip,
};
use felix_wire::ErrorCode;
use tokio::{net::TcpListener, runtime::Handle, task::JoinSet, time};

use super::protocol::{REQUEST_TIMEOUT, SHORT_TIMEOUT};
use super::tls::{PeerTls, PeerTlsError};
use crate::{
    base::{data_dir::QuicKeys, request_error::close_code, settings::Settings},
    net::{
        lanes::{Lane, LaneThreads},
        mtu::DatagramSizes,
        tcp::bind_for_peers,
        transport::{self, ConfigError},
        udp::{BindError, BufferHandle},
        windows::STREAM_WINDOW,
    },
};
use tcp::TcpPort;

/// The flow-control window of a link. It is larger than its QUIC streams for data and for the catalogue can fill, so they never block
/// urgent messages.
pub(crate) const LINK_WINDOW: u32 = 4 * STREAM_WINDOW;
/// Larger datagrams are tried again after this time. A cut link or a full socket buffer looks like a path that carries none.
const BLACK_HOLE_COOLDOWN: Duration = Duration::from_secs(5);
/// The connection to a peer that is silent for this long is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// Maximum number of incoming connections that wait to be accepted. The next constant limits their buffered bytes.
const MAX_INCOMING: usize = 128;
const INCOMING_BYTES: u64 = 256 << 10;
const WITHDRAWN: &str = "a CA was removed from peer_ca";

/// Why the port was not opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PortError {
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

pub(crate) struct PeerPort {
    pub(crate) endpoint: Endpoint,
    pub(crate) buffers: BufferHandle,
    pub(crate) tcp: Arc<TcpPort>,
    /// `None` if the port is taken for TCP. This broker then still dials others over TCP.
    pub(crate) tcp_listener: Option<TcpListener>,
    tls: Arc<PeerTls>,
    sizes: DatagramSizes,
    ack_threshold: u32,
    thread: LaneThreads,
}

impl PeerPort {
    /// Opens the port on a thread of its own, so that neither busy lanes nor the admin API make the broker seem dead. `memory` is the
    /// peers' share of the budget.
    pub(crate) fn open(
        settings: &Settings,
        tls: Arc<PeerTls>,
        keys: &QuicKeys,
        sizes: DatagramSizes,
        memory: u64,
    ) -> Result<Self, PortError> {
        let (socket, tcp_listener) = bind_for_peers(settings.peer_bind)?;
        let buffers = BufferHandle::new(
            std::slice::from_ref(&socket),
            settings.udp_recv_buffer.0,
            settings.udp_send_buffer.0,
        )?;
        buffers.ask()?;
        let ack_threshold = settings.ack_eliciting_threshold;
        let crypto = QuicServerConfig::try_from(tls.server_config().map_err(ConfigError::from)?)
            .map_err(ConfigError::from)?;
        let crypto = Arc::new(crypto);
        let tcp = TcpPort::start(
            Arc::clone(&tls),
            Arc::clone(&crypto),
            settings.peer_bind.ip(),
            memory,
        )?;
        let mut config = ServerConfig::with_crypto(crypto);
        config
            .transport_config(Arc::new(over_udp(sizes, ack_threshold)))
            .max_incoming(MAX_INCOMING)
            .incoming_buffer_size_total(INCOMING_BYTES);
        let own = transport::endpoint_config(&keys.for_peers(), Lane { index: 0, of: 1 });
        let thread = LaneThreads::start_named(["felix-peers".to_owned()])?;
        let runtime = thread.handles()[0].clone();
        let _on_that_thread = runtime.enter();
        Ok(Self {
            thread,
            endpoint: Endpoint::new(own, Some(config), socket)?,
            buffers,
            tcp: Arc::new(tcp),
            tcp_listener: tcp_listener.map(TcpListener::from_std).transpose()?,
            tls,
            sizes,
            ack_threshold,
        })
    }

    /// The runtime of the port's thread.
    pub(crate) fn runtime(&self) -> &Handle {
        &self.thread.handles()[0]
    }

    /// Runs `work` on the port's thread for as long as this future lives. `None` if it has panicked.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let mut task = JoinSet::new();
        task.spawn_on(work, self.runtime());
        task.join_next().await?.ok()
    }

    /// Converts an address to the family of the socket. `None` if it cannot be reached from there.
    pub(crate) fn reachable(&self, address: SocketAddr) -> Option<SocketAddr> {
        match (self.endpoint.local_addr().is_ipv6(), address.ip()) {
            (true, IpAddr::V4(ip)) => Some((ip.to_ipv6_mapped(), address.port()).into()),
            (false, IpAddr::V6(_)) => None,
            (true, IpAddr::V6(_)) | (false, IpAddr::V4(_)) => Some(address),
        }
    }

    /// Makes a connection over UDP on which `window` bytes may be in flight in each direction.
    pub(crate) async fn connect(&self, address: SocketAddr, window: u32) -> anyhow::Result<Connection> {
        let mut sizes = self.sizes;
        if address.ip().to_canonical().is_loopback() {
            sizes.largest = sizes.loopback;
        }
        let mut transport = over_udp(sizes, self.ack_threshold);
        transport
            .keep_alive_interval(Some(KEEP_ALIVE))
            .max_concurrent_bidi_streams(0_u32.into())
            .send_window(window.into())
            .receive_window(window.into())
            // A QUIC stream that is not read must not use up the connection's window.
            .stream_receive_window((window / 4).into());
        let trust = self.tls.trust();
        let config = client_config(&self.tls, transport)?;
        let connecting = self
            .endpoint
            .connect_with(config, address, &self.tls.name.to_str())?;
        // A CA may have been withdrawn just before the endpoint knew this connection, so that `reload` has not closed it.
        ensure!(self.tls.trust().includes(&trust), WITHDRAWN);
        let connected = time::timeout(REQUEST_TIMEOUT, connecting.established())
            .await
            .ok()
            .context("nobody answers")?;
        connected.context("this is no peer port of this cluster; check the port, cluster_id and peer_ca")
    }

    /// Reads certificate and CAs again, and returns whether any has changed. Blocks.
    ///
    /// Certificates are checked only in handshakes. So all connections are closed when a CA is withdrawn, and real peers reconnect.
    pub(crate) fn reload(&self) -> Result<bool, PeerTlsError> {
        // The certificate comes first, so that the new connections show it. A fault in it must not keep a CA trusted.
        let certificate = self.tls.reload_certificate();
        let before = self.tls.reload_trust()?;
        let now = self.tls.trust();
        if !now.includes(&before) {
            tracing::info!("{WITHDRAWN}; all connections with peers are made anew");
            self.endpoint
                .close_connections(VarInt::default(), WITHDRAWN.as_bytes());
            self.tcp.close_connections();
        }
        Ok(certificate? || now.fingerprints != before.fingerprints)
    }

    /// The SHA-256 of each CA that is accepted from peers.
    pub(crate) fn trusted_cas(&self) -> Vec<String> {
        self.tls.trust().fingerprints.clone()
    }

    pub(crate) async fn close(&self) {
        self.endpoint
            .close(close_code(ErrorCode::ShuttingDown), b"the broker stops");
        time::timeout(SHORT_TIMEOUT, self.endpoint.wait_idle()).await.ok();
    }
}

fn client_config(tls: &PeerTls, transport: TransportConfig) -> anyhow::Result<ClientConfig> {
    let mut config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls.client_config()?)?));
    config.transport_config(Arc::new(transport));
    Ok(config)
}

fn between_peers(ack_threshold: u32) -> TransportConfig {
    let mut transport = transport::transport(ack_threshold);
    transport
        .max_idle_timeout(IdleTimeout::try_from(IDLE_TIMEOUT).ok())
        .initial_rtt(first_round_trip(false));
    transport
}

fn over_udp(sizes: DatagramSizes, ack_threshold: u32) -> TransportConfig {
    let mut discovery = MtuDiscoveryConfig::default();
    discovery
        .upper_bound(sizes.largest)
        .black_hole_cooldown(BLACK_HOLE_COOLDOWN);
    let mut transport = between_peers(ack_threshold);
    transport
        .congestion_controller_factory(congestion_control(sizes.initial))
        .mtu_discovery_config(Some(discovery));
    transport
}
