//! The QUIC configuration of the clients' port: datagram sizes, flow control windows, timeouts and keys.

use std::{net::IpAddr, sync::Arc, time::Duration};

use felix_quic::{
    EndpointConfig, IDLE_TIMEOUT, IdleTimeout, MtuDiscoveryConfig, Purpose, ServerConfig, TransportConfig,
    ack_frequency, congestion_control,
    crypto::rustls::{NoInitialCipherSuite, QuicServerConfig},
    first_round_trip, tcp,
};
use ring::{hkdf, hmac};

use crate::{
    base::{
        data_dir::QuicKeys,
        settings::{LARGEST_MTU, SAFE_MTU},
        tls::{self, Certificates},
    },
    net::{
        lanes::{Lane, LaneIds},
        mtu::DatagramSizes,
        windows::{FIRST_STREAMS, FIRST_WINDOW, LARGE_STREAM_WINDOW, STREAM_WINDOW},
    },
};

/// Keeps the idle connections of clients alive that do not ping. Felix's own client pings more often, to keep its NAT mappings.
const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// Delay before MTU discovery is tried again after a black hole on the loopback interface. There the usual cause is a full socket
/// buffer, which looks the same and passes soon.
const LOOPBACK_COOLDOWN: Duration = Duration::from_secs(5);
const _: () = assert!(
    KEEP_ALIVE.as_secs() < IDLE_TIMEOUT.as_secs(),
    "quiet connections would end"
);
/// Maximum number of connection attempts that wait to be accepted, and the bytes that each may buffer. They are handled as they
/// come.
const MAX_INCOMING: usize = 1024;
const INCOMING_BYTES: u64 = 64 << 10;
/// Minimum time between two stateless resets. It limits the rate at which the clients of a former process reconnect.
const MIN_RESET_INTERVAL: Duration = Duration::from_micros(200);

/// The configuration of a lane's endpoint: the keys, which all lanes share and which survive restarts, and the largest datagram
/// that is received.
pub fn endpoint_config(keys: &QuicKeys, lane: Lane) -> EndpointConfig {
    let reset_key = reset_key(keys);
    // A process sends a stateless reset for an unknown connection only if a broker with this key has generated the connection ID.
    let id_key = hmac::sign(&reset_key, b"connection ids");
    let id_key = hmac::Key::new(hmac::HMAC_SHA256, id_key.as_ref());
    let mut config = EndpointConfig::new(Arc::new(reset_key));
    config.cid_generator(move || Box::new(LaneIds::new(id_key.clone(), lane)));
    config.min_reset_interval(MIN_RESET_INTERVAL);
    // This fails only for a size that QUIC does not allow, and `LARGEST_MTU` is allowed.
    config.max_udp_payload_size(LARGEST_MTU).ok();
    config
}

/// The key for stateless reset tokens, by which a client knows that a reset comes from its broker.
pub fn reset_key(keys: &QuicKeys) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &keys.reset)
}

/// Server configurations for peers on this machine and elsewhere, and for those over TCP.
#[derive(Clone)]
pub struct ServerConfigs {
    loopback: PathConfig,
    elsewhere: PathConfig,
    tcp: PathConfig,
}

/// The configurations for one kind of path. quinn-proto cannot change the window of a connection's streams later, so each size has one.
#[derive(Clone)]
pub struct PathConfig {
    usual: Arc<ServerConfig>,
    large_windows: Arc<ServerConfig>,
}

impl PathConfig {
    fn new(with_stream_window: impl Fn(u32) -> ServerConfig) -> Self {
        Self {
            usual: Arc::new(with_stream_window(STREAM_WINDOW)),
            large_windows: Arc::new(with_stream_window(LARGE_STREAM_WINDOW)),
        }
    }

    /// The configuration of a connection with this purpose.
    pub fn for_purpose(&self, purpose: Purpose) -> Arc<ServerConfig> {
        if purpose == Purpose::LargeWindows {
            self.large_windows.clone()
        } else {
            self.usual.clone()
        }
    }
}

impl ServerConfigs {
    /// `ack_threshold` is how many packets a peer may receive before it must acknowledge at once.
    pub(crate) fn new(
        certificates: Arc<Certificates>,
        keys: &QuicKeys,
        sizes: DatagramSizes,
        ack_threshold: u32,
    ) -> Result<Self, ConfigError> {
        let mut tls = tls::server_config(certificates, felix_wire::ALPN)?;
        tls.send_tls13_tickets = 0;
        let crypto = Arc::new(QuicServerConfig::try_from(tls)?);
        let token_key = Arc::new(hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(&keys.token));
        let make = |loopback: bool, initial: u16, largest: u16, stream_window: u32| {
            let mut transport = transport(ack_threshold);
            let mut discovery = MtuDiscoveryConfig::default();
            discovery.upper_bound(largest);
            if loopback {
                discovery.black_hole_cooldown(LOOPBACK_COOLDOWN);
            }
            transport
                .stream_receive_window(stream_window.into())
                .initial_rtt(first_round_trip(loopback))
                .initial_mtu(initial)
                // No path has to carry more than this, because a loopback address may be that of a tunnel or a proxy.
                .min_mtu(SAFE_MTU)
                .congestion_controller_factory(congestion_control(initial))
                .mtu_discovery_config(Some(discovery));
            let mut config = ServerConfig::new(crypto.clone(), token_key.clone());
            config
                .transport_config(Arc::new(transport))
                .max_incoming(MAX_INCOMING)
                .incoming_buffer_size(INCOMING_BYTES)
                .incoming_buffer_size_total(MAX_INCOMING as u64 * INCOMING_BYTES / 16);
            config
        };
        let tcp = PathConfig::new(|stream_window| {
            let mut over_tcp = transport(ack_threshold);
            over_tcp.stream_receive_window(stream_window.into());
            tcp::configure(&mut over_tcp);
            let mut tcp = ServerConfig::new(crypto.clone(), token_key.clone());
            tcp.transport_config(Arc::new(over_tcp))
                .migration(false)
                .incoming_buffer_size(INCOMING_BYTES / 16);
            tcp
        });
        Ok(Self {
            tcp,
            loopback: PathConfig::new(|window| make(true, sizes.loopback, sizes.loopback, window)),
            elsewhere: PathConfig::new(|window| make(false, sizes.initial, sizes.largest, window)),
        })
    }

    /// The configuration for a peer over UDP.
    pub fn for_peer(&self, peer: IpAddr) -> PathConfig {
        if peer.to_canonical().is_loopback() {
            self.loopback.clone()
        } else {
            self.elsewhere.clone()
        }
    }

    /// The configuration for a connection over TCP.
    pub fn over_tcp(&self) -> PathConfig {
        self.tcp.clone()
    }

    /// The configuration that the endpoint begins with; each connection gets the one of its peer.
    pub fn any(&self) -> ServerConfig {
        ServerConfig::clone(&self.elsewhere.usual)
    }
}

/// Why there is no server configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// TLS refuses the certificate or the protocol versions.
    #[error("TLS configuration: {0}")]
    Tls(#[from] rustls::Error),
    /// TLS lacks the cipher suite that QUIC begins with.
    #[error("TLS configuration: {0}")]
    InitialSuite(#[from] NoInitialCipherSuite),
}

/// What all connections of a broker have in common.
pub(crate) fn transport(ack_threshold: u32) -> TransportConfig {
    let mut transport = TransportConfig::default();
    transport
        .ack_frequency_config(Some(ack_frequency(ack_threshold)))
        .max_idle_timeout(IdleTimeout::try_from(IDLE_TIMEOUT).ok())
        .keep_alive_interval(Some(KEEP_ALIVE))
        .max_concurrent_bidi_streams(FIRST_STREAMS.into())
        .max_concurrent_uni_streams(0u32.into())
        .datagram_receive_buffer_size(None)
        .stream_receive_window(STREAM_WINDOW.into())
        // These windows grow when a connection begins to publish or subscribe.
        .receive_window(FIRST_WINDOW.into())
        .send_window(FIRST_WINDOW.into());
    transport
}
