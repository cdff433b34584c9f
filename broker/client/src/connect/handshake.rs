//! The QUIC handshake with one address, over UDP or TCP: the socket, and QUIC's settings for it.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use felix_quic::crypto::rustls::QuicClientConfig;
use felix_quic::{
    Connecting, Connection, ConnectionError, ConnectionId, Endpoint, EndpointConfig, IDLE_TIMEOUT, Purpose,
    TransportConfig, VarInt, ack_frequency, congestion_control, first_round_trip, tcp,
};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, timeout};

use super::{Dialer, STEP_TIMEOUT};
use crate::error::ConnectError;
use crate::transport::{Transport, tcp_keep_alive, udp_head_start, udp_or_tcp};
use crate::{credit, mtu};

/// The requested size of both socket buffers, in bytes. What is granted depends on the machine; see the broker's settings.
const UDP_BUFFER_BYTES: usize = 8 << 20;

/// No smaller buffer is requested, because the system's default is then good enough.
const MIN_UDP_BUFFER_BYTES: usize = 256 << 10;

/// The receive window of one QUIC stream, in bytes. A subscription's credit already bounds its unread bytes, so the window is
/// larger than any credit. A subscription with credit but without window would block the others on its connection.
const STREAM_WINDOW: u32 = 10 << 20;

/// QUIC sends a window update only when an eighth of the window has been read.
const _: () = assert!(STREAM_WINDOW as u64 / 8 * 7 >= credit::MAX_CREDIT);

/// Maximum bytes on one connection that are sent and not yet acknowledged by QUIC. Above it, writers wait.
const SEND_WINDOW: u64 = 16 << 20;

/// The peer sends a QUIC acknowledgement after this many packets over UDP.
const ACK_THRESHOLD: u32 = 20;

/// The length in bytes of the destination connection id of the first packets. It is the maximum that QUIC allows.
const FIRST_ID_BYTES: usize = 20;

type Established = Result<(Endpoint, Connection), ConnectError>;

/// What a handshake with one address needs.
pub(super) struct Handshake<'a> {
    pub(super) dialer: &'a Dialer,
    pub(super) address: SocketAddr,
    pub(super) tls: Arc<QuicClientConfig>,
}

impl Handshake<'_> {
    /// Connects over the dialer's transport.
    pub(super) async fn run(&self) -> Established {
        let dialer = self.dialer;
        let (endpoint, connection) = match dialer.transport {
            Transport::Udp => {
                let (endpoint, connecting) = self.begin_udp()?;
                dialer.step(self.finish(&endpoint, &connecting)).await?
            }
            Transport::Tcp => self.over_tcp(dialer.step(self.connect_tcp()).await?).await?,
            Transport::Auto => self.over_either().await?,
        };
        if !dialer.purpose.is_bulk() {
            dialer
                .last_used_udp
                .store(!connection.is_over_tcp(), Ordering::Relaxed);
        }
        Ok((endpoint, connection))
    }

    async fn over_either(&self) -> Established {
        let tcp = async {
            let stream = timeout(STEP_TIMEOUT, self.connect_tcp()).await.ok()?.ok()?;
            Some(self.over_tcp(stream).await)
        };
        let (endpoint, connecting) = match self.begin_udp() {
            Ok(udp) => udp,
            // A sandbox may forbid UDP sockets.
            Err(error) => return tcp.await.unwrap_or(Err(error)),
        };
        let head_start = udp_head_start(self.dialer.last_used_udp.load(Ordering::Relaxed));
        let deadline = Instant::now() + STEP_TIMEOUT;
        udp_or_tcp(
            self.finish(&endpoint, &connecting),
            || connecting.is_answered(),
            tcp,
            head_start,
            deadline,
        )
        .await
        .unwrap_or_else(|| Err(self.dialer.timed_out(STEP_TIMEOUT)))
    }

    fn begin_udp(&self) -> Result<(Endpoint, Connecting), ConnectError> {
        let settings = udp_settings(self.address, self.dialer.keep_alive);
        self.begin(udp_endpoint(self.address.ip()), settings)
    }

    async fn connect_tcp(&self) -> Result<TcpStream, ConnectError> {
        tcp_stream(self.address, self.dialer.proven_mtu).await.map_err(|error| {
            self.dialer.lost(format!(
                "TCP: {error}; check that a broker runs there and listens on TCP, or use the transport auto; a broker on another machine needs its setting quic_bind"
            ))
        })
    }

    async fn over_tcp(&self, stream: TcpStream) -> Established {
        let keep_alive = tcp_keep_alive(self.dialer.keep_alive, self.dialer.transport, self.dialer.purpose);
        let mut settings = common_settings(keep_alive);
        tcp::configure(&mut settings);
        let (endpoint, connecting) = self.begin(Endpoint::tcp_client(stream), settings)?;
        self.dialer.step(self.finish(&endpoint, &connecting)).await
    }

    fn begin(
        &self,
        endpoint: std::io::Result<Endpoint>,
        settings: TransportConfig,
    ) -> Result<(Endpoint, Connecting), ConnectError> {
        let endpoint = endpoint.map_err(|error| ConnectError::Socket {
            reason: format!("for {}: {error}", self.address),
        })?;
        let mut config = felix_quic::ClientConfig::new(self.tls.clone());
        let preferred_lane = self.dialer.preferred_lane;
        let purpose = self.dialer.purpose;
        config
            .transport_config(Arc::new(settings))
            .initial_dst_cid_provider(Arc::new(move || first_flight_id(preferred_lane, purpose)));
        let connecting = endpoint
            .connect_with(config, self.address, &self.dialer.server_name.to_str())
            .map_err(|error| self.dialer.lost(error.to_string()))?;
        Ok((endpoint, connecting))
    }

    async fn finish(&self, endpoint: &Endpoint, connecting: &Connecting) -> Established {
        match connecting.established().await {
            Ok(connection) => {
                connection.set_send_window(SEND_WINDOW);
                Ok((endpoint.clone(), connection))
            }
            Err(ConnectionError::Reset) => Err(self.dialer.lost(
                "it was closed during the handshake; the broker may be full, starting or stopping, or a proxy does not reach it or sends the PROXY protocol, which brokers do not understand".into(),
            )),
            Err(error) => Err(self.dialer.explain(error)),
        }
    }
}

/// The destination connection id of the first packets. The broker takes its first byte, modulo the number of lanes, as the
/// requested lane; the other bytes are random, except for the mark of the purpose. Without a preferred lane, the connections of
/// one process request the lanes round-robin, starting at a random one.
fn first_flight_id(preferred_lane: Option<u8>, purpose: Purpose) -> ConnectionId {
    static NEXT: LazyLock<AtomicU8> = LazyLock::new(|| AtomicU8::new(rand::random()));
    let mut id: [u8; FIRST_ID_BYTES] = rand::random();
    id[0] = preferred_lane.unwrap_or_else(|| NEXT.fetch_add(1, Ordering::Relaxed));
    let mark = purpose.mark();
    id[FIRST_ID_BYTES - mark.len()..].copy_from_slice(mark);
    ConnectionId::new(&id)
}

/// Connects a TCP socket. A tunnel may drop large packets silently, which QUIC detects over UDP, but the kernel's TCP does not. The
/// maximum segment size prevents such packets in both directions.
async fn tcp_stream(peer: SocketAddr, proven_mtu: Option<u16>) -> std::io::Result<TcpStream> {
    let socket = match peer {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    #[cfg(unix)]
    if let Some(mtu) = proven_mtu {
        /// TCP's header is this much longer than UDP's.
        const EXTRA_HEADER_BYTES: u16 = 12;
        let segment_bytes = u32::from(mtu - EXTRA_HEADER_BYTES);
        // Some systems refuse the option, and most paths do not need it.
        socket2::SockRef::from(&socket).set_tcp_mss(segment_bytes).ok();
    }
    socket.connect(peer).await
}

/// Creates an endpoint with a new UDP socket, which has the largest buffers that the system grants. Each attempt gets its own.
fn udp_endpoint(peer: IpAddr) -> std::io::Result<Endpoint> {
    let socket = socket2::Socket::from(UdpSocket::bind(mtu::any(peer))?);
    request_buffer(|bytes| socket.set_recv_buffer_size(bytes));
    request_buffer(|bytes| socket.set_send_buffer_size(bytes));
    let mut config = EndpointConfig::default();
    config
        .max_udp_payload_size(mtu::LARGEST)
        .map_err(std::io::Error::other)?;
    Endpoint::new(config, None, socket.into())
}

/// Requests the largest possible buffer. Linux silently caps the size; other systems refuse a size that is too large.
fn request_buffer(ask: impl Fn(usize) -> std::io::Result<()>) {
    let mut bytes = UDP_BUFFER_BYTES;
    while ask(bytes).is_err() && bytes > MIN_UDP_BUFFER_BYTES {
        bytes /= 2;
    }
}

/// QUIC's settings over UDP.
fn udp_settings(peer: SocketAddr, keep_alive: Duration) -> TransportConfig {
    let mtu::Sizes { first, largest } = mtu::sizes(peer);
    let mut discovery = felix_quic::MtuDiscoveryConfig::default();
    discovery.upper_bound(largest);
    let mut config = common_settings(keep_alive);
    config
        .initial_rtt(first_round_trip(peer.ip().to_canonical().is_loopback()))
        .initial_mtu(first)
        .congestion_controller_factory(congestion_control(first))
        .mtu_discovery_config(Some(discovery))
        .ack_frequency_config(Some(ack_frequency(ACK_THRESHOLD)));
    config
}

/// QUIC's settings that are the same over both transports.
fn common_settings(keep_alive: Duration) -> TransportConfig {
    let mut config = TransportConfig::default();
    config
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW))
        // The connection has no receive window, because credit already bounds the sum of all subscriptions. Subscriptions that
        // are not read would use up such a window.
        .receive_window(VarInt::MAX)
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        // `liveness` notices a vanished broker much earlier. This timeout also ends connections that are not monitored.
        .max_idle_timeout(felix_quic::IdleTimeout::try_from(IDLE_TIMEOUT).ok())
        .keep_alive_interval(Some(keep_alive));
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn neither_side_of_tcp_sends_larger_packets_than_udp_has_proven() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = tcp_stream(listener.local_addr().unwrap(), Some(1300))
            .await
            .unwrap();
        let (server, _) = listener.accept().await.unwrap();
        for side in [client, server] {
            assert!(socket2::SockRef::from(&side).tcp_mss().unwrap() <= 1288);
        }
    }

    #[test]
    fn first_flights_ask_for_one_lane_after_the_other_and_are_random_otherwise() {
        let ids: Vec<_> = (0..=u8::MAX)
            .map(|_| first_flight_id(None, Purpose::Ordinary))
            .collect();
        for pair in ids.windows(2) {
            assert_eq!(pair[1][0], pair[0][0].wrapping_add(1));
            assert_ne!(pair[1][1..], pair[0][1..]);
        }
        assert_eq!(first_flight_id(Some(77), Purpose::ReturnToUdp)[0], 77);
    }
}
