//! Bare QUIC with the broker's loopback settings, for the probes, the relays and the sink.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use felix_quic::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use felix_quic::{
    AckFrequencyConfig, ClientConfig, Connection, Endpoint, EndpointConfig, Incoming, MtuDiscoveryConfig,
    RecvStream, ServerConfig, TransportConfig, tcp,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use tokio::net::{TcpListener, TcpStream};

use crate::plan::Transport;

/// Bytes of the largest datagrams that the broker and its clients send.
const LARGEST_DATAGRAM: u16 = 6500;

/// Bytes of a datagram that every path of QUIC carries.
const SMALLEST_DATAGRAM: u16 = 1200;

/// Bytes that IPv6 and UDP add to a datagram; broker and clients leave room for them with IPv4 as well.
const HEADERS: u32 = 48;

const UDP_BUFFER_BYTES: usize = 8 << 20;
const WINDOW_BYTES: u32 = 64 << 20;

/// A listening endpoint with a newly generated certificate.
pub(crate) struct Listening {
    pub(crate) endpoint: Endpoint,
    pub(crate) address: SocketAddr,
    /// What clients trust.
    pub(crate) ca_pem: String,
}

/// Opens an endpoint on loopback.
pub(crate) fn listen() -> anyhow::Result<Listening> {
    let (config, ca_pem) = server_config()?;
    let endpoint = endpoint(Some(config))?;
    Ok(Listening {
        address: endpoint.local_addr(),
        endpoint,
        ca_pem,
    })
}

/// Listens on loopback for a single connection. Returns the address, the certificate that clients trust, and the future that accepts.
pub(crate) async fn listen_for_one(
    transport: Transport,
) -> anyhow::Result<(
    SocketAddr,
    String,
    impl Future<Output = anyhow::Result<(Endpoint, Connection)>>,
)> {
    enum Port {
        Udp(Endpoint),
        Tcp(TcpListener, Arc<ServerConfig>),
    }
    let (mut config, ca_pem) = server_config()?;
    let (address, port) = match transport {
        Transport::Udp | Transport::Auto => {
            let endpoint = endpoint(Some(config))?;
            (endpoint.local_addr(), Port::Udp(endpoint))
        }
        Transport::Tcp => {
            config.transport_config(transport_over_tcp());
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            (listener.local_addr()?, Port::Tcp(listener, Arc::new(config)))
        }
    };
    let accepting = async move {
        let endpoint = match port {
            Port::Udp(endpoint) => endpoint,
            Port::Tcp(listener, config) => {
                Endpoint::tcp_server(tcp::Greeting::read(listener.accept().await?.0).await?, config)?
            }
        };
        let connection = accept_connection(endpoint.accept().await.context("nobody came")?).await?;
        Ok((endpoint, connection))
    };
    Ok((address, ca_pem, accepting))
}

/// The settings for UDP with a newly generated certificate, and that certificate.
fn server_config() -> anyhow::Result<(ServerConfig, String)> {
    let made = rcgen::generate_simple_self_signed(vec!["localhost".into()])?;
    let key = rustls::pki_types::PrivateKeyDer::try_from(made.signing_key.serialize_der());
    let key = key.map_err(anyhow::Error::msg)?;
    let mut config = rustls::ServerConfig::builder_with_provider(felix_tls::provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key)?;
    config.alpn_protocols = vec![felix_wire::ALPN.to_vec()];
    let mut config = ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(config)?));
    config.transport_config(transport(datagram_on_loopback()?));
    Ok((config, made.cert.pem()))
}

/// Accepts a connection.
pub(crate) async fn accept_connection(incoming: Incoming) -> anyhow::Result<Connection> {
    Ok(incoming.accept(None)?.established().await?)
}

/// Reads and discards a number of bytes.
pub(crate) async fn skip(recv: &mut RecvStream, mut bytes: usize) -> anyhow::Result<()> {
    while bytes > 0 {
        bytes -= recv
            .read_chunk(bytes)
            .await?
            .context("the stream has ended")?
            .len();
    }
    Ok(())
}

/// Connects to a [`Listening`] endpoint.
#[derive(Clone)]
pub(crate) struct Dialer(ClientConfig);

impl Dialer {
    /// Trusts the certificate in `ca_pem`.
    pub(crate) fn new(ca_pem: &[u8]) -> anyhow::Result<Self> {
        let mut roots = rustls::RootCertStore::empty();
        let (pem, ..) = encoding_rs::UTF_8.decode(ca_pem);
        for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
            roots.add(certificate.context("reading a certificate")?)?;
        }
        let mut config = rustls::ClientConfig::builder_with_provider(felix_tls::provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![felix_wire::ALPN.to_vec()];
        let mut config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(config)?));
        config.transport_config(transport(datagram_on_loopback()?));
        Ok(Self(config))
    }

    /// A connection from an endpoint of its own, as every client has.
    pub(crate) async fn connect(&self, address: SocketAddr) -> anyhow::Result<Connection> {
        let connecting = endpoint(None)?.connect_with(self.0.clone(), address, "localhost")?;
        connecting.established().await.context("connecting")
    }

    /// The same over either transport.
    pub(crate) async fn connect_over(
        &self,
        transport: Transport,
        address: SocketAddr,
    ) -> anyhow::Result<Connection> {
        if transport != Transport::Tcp {
            return self.connect(address).await;
        }
        let mut config = self.0.clone();
        config.transport_config(transport_over_tcp());
        let endpoint = Endpoint::tcp_client(TcpStream::connect(address).await?)?;
        let connecting = endpoint.connect_with(config, address, "localhost")?;
        connecting.established().await.context("connecting")
    }
}

fn endpoint(server: Option<ServerConfig>) -> anyhow::Result<Endpoint> {
    let socket = socket2::Socket::from(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?);
    socket.set_recv_buffer_size(UDP_BUFFER_BYTES)?;
    socket.set_send_buffer_size(UDP_BUFFER_BYTES)?;
    let mut config = EndpointConfig::default();
    config.max_udp_payload_size(u16::MAX - 8)?;
    Ok(Endpoint::new(config, server, socket.into())?)
}

/// Bytes of the largest datagram that the loopback interface carries, within what the broker and its clients use.
fn datagram_on_loopback() -> std::io::Result<u16> {
    #[cfg(target_os = "linux")]
    {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        // Nothing is sent: the kernel reports the path's MTU once the socket is connected.
        socket.connect(socket.local_addr()?)?;
        Ok(largest_datagram(rustix::net::sockopt::ip_mtu(&socket)?))
    }
    #[cfg(not(target_os = "linux"))]
    Ok(SMALLEST_DATAGRAM)
}

/// Size of the largest datagram for a given MTU.
fn largest_datagram(packet: u32) -> u16 {
    let datagram = u16::try_from(packet.saturating_sub(HEADERS)).unwrap_or(u16::MAX);
    datagram.clamp(SMALLEST_DATAGRAM, LARGEST_DATAGRAM)
}

/// The interface is known to carry datagrams of this size, so connections start with it and skip MTU discovery.
fn transport(datagram: u16) -> Arc<TransportConfig> {
    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(datagram);
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(20_u32.into())
        .max_ack_delay(Some(Duration::from_millis(2)));
    let mut config = large_windows();
    config
        .initial_mtu(datagram)
        .min_mtu(datagram)
        .congestion_controller_factory(felix_quic::congestion_control(datagram))
        .mtu_discovery_config(Some(discovery))
        .ack_frequency_config(Some(acks));
    Arc::new(config)
}

fn transport_over_tcp() -> Arc<TransportConfig> {
    let mut config = large_windows();
    tcp::configure(&mut config);
    Arc::new(config)
}

fn large_windows() -> TransportConfig {
    let mut config = TransportConfig::default();
    config
        .stream_receive_window((WINDOW_BYTES / 2).into())
        .receive_window(WINDOW_BYTES.into())
        .send_window(WINDOW_BYTES.into());
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datagrams_fit_the_packets_of_the_loopback() {
        assert_eq!(largest_datagram(65_536), 6500);
        assert_eq!(largest_datagram(1500), 1452);
        assert_eq!(largest_datagram(1280), 1232);
        assert_eq!(largest_datagram(576), 1200);
        assert!(datagram_on_loopback().is_ok());
    }
}
