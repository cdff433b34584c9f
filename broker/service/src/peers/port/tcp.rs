//! The TCP side of the peer port, with the threads that run its connections. They carry records, so that the thread of the UDP side is
//! free for heartbeats and votes.
//!
//! The broker that dials chooses a connection's thread on both sides, with the first byte of its connection ID.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    num::NonZero,
    sync::Arc,
    thread,
    time::Duration,
};

use anyhow::Context;
use felix_quic::{
    Connection, ConnectionId, Endpoint, ServerConfig, TransportConfig, VarInt, ack_frequency,
    crypto::rustls::QuicServerConfig,
    tcp::{self, Greeting},
};
use tokio::{
    net::{TcpSocket, TcpStream},
    runtime::Handle,
    sync::watch,
    time,
};

use super::{KEEP_ALIVE, WITHDRAWN, between_peers, client_config};
use crate::{
    net::{
        lanes::{ID_BYTES, LaneThreads},
        windows::STREAM_WINDOW,
    },
    peers::tls::PeerTls,
};

/// At least two threads, so that even in the smallest broker no single thread carries all replication.
const MIN_THREADS: usize = 2;
pub(crate) const MAX_THREADS: usize = 8;
/// Each thread needs this much of the peers' share of the memory budget. Its sockets then take a thirtieth of that for each peer.
const MEMORY_PER_THREAD: u64 = 8 << 20;
/// The receive window for records. It takes no memory, because they are read as they arrive. It is large because each eighth of it
/// that is read costs a packet.
pub(crate) const RECORDS_WINDOW: u32 = 8 * STREAM_WINDOW;
/// Bytes that a connection may buffer before it is accepted.
const INCOMING_BYTES: u64 = 4 << 10;
/// The longest time that a socket stays open after its handshake has failed.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// A peer acknowledges at once when it has received more packets than this. The send window holds only a few times as many large ones.
const ACK_THRESHOLD: u32 = 4;
/// It acknowledges fewer packets this late. TCP loses none, and a short delay would cost each lone batch and each response a packet and
/// two wake-ups.
const MAX_ACK_DELAY: Duration = Duration::from_millis(25);

pub(crate) struct TcpPort {
    tls: Arc<PeerTls>,
    server: Arc<ServerConfig>,
    /// Connections leave from this address, as datagrams do.
    own: IpAddr,
    /// A change closes all connections whose handshake has begun before it.
    withdrawals: watch::Sender<()>,
    threads: LaneThreads,
}

impl TcpPort {
    /// Starts a thread for each core, as far as `memory`, the peers' share of the budget, allows.
    pub(super) fn start(
        tls: Arc<PeerTls>,
        crypto: Arc<QuicServerConfig>,
        own: IpAddr,
        memory: u64,
    ) -> io::Result<Self> {
        let mut transport = transport();
        transport.stream_receive_window(RECORDS_WINDOW.into());
        let mut server = ServerConfig::with_crypto(crypto);
        server
            .transport_config(Arc::new(transport))
            .migration(false)
            .incoming_buffer_size(INCOMING_BYTES);
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let names = (0..thread_count(cores, memory)).map(|index| format!("felix-records-{index}"));
        Ok(Self {
            tls,
            server: Arc::new(server),
            own,
            withdrawals: watch::Sender::default(),
            threads: LaneThreads::start_named(names)?,
        })
    }

    pub(crate) fn threads(&self) -> usize {
        self.threads.handles().len()
    }

    /// The runtime of a thread. The numbers wrap around.
    pub(crate) fn runtime(&self, thread: u8) -> &Handle {
        &self.threads.handles()[usize::from(thread) % self.threads()]
    }

    /// Makes a connection on which [`STREAM_WINDOW`] bytes may be in flight in each direction. It has no timeout.
    pub(crate) async fn connect(&self, address: SocketAddr, thread: u8) -> anyhow::Result<Connection> {
        let stream = self.connect_socket(address).await?.into_std()?;
        let address = stream.peer_addr()?;
        let withdrawals = self.withdrawals.subscribe();
        let mut transport = transport();
        transport
            .keep_alive_interval(Some(KEEP_ALIVE))
            .max_concurrent_bidi_streams(0_u32.into())
            .send_window(STREAM_WINDOW.into())
            .receive_window(STREAM_WINDOW.into());
        let mut config = client_config(&self.tls, transport)?;
        let mut id: [u8; ID_BYTES] = rand::random();
        id[0] = thread;
        config.initial_dst_cid_provider(Arc::new(move || ConnectionId::new(&id)));
        let socket = self.start_endpoint(thread, || Endpoint::tcp_client(TcpStream::from_std(stream)?))?;
        let connecting = socket
            .endpoint
            .connect_with(config, address, &self.tls.name.to_str())?;
        let connection = connecting.established().await?;
        socket.keep(self.runtime(thread), withdrawals);
        Ok(connection)
    }

    async fn connect_socket(&self, mut address: SocketAddr) -> io::Result<TcpStream> {
        address.set_ip(address.ip().to_canonical());
        let socket = if address.is_ipv4() {
            TcpSocket::new_v4()
        } else {
            TcpSocket::new_v6()
        }?;
        if !self.own.is_unspecified() {
            socket.bind((self.own.to_canonical(), 0).into())?;
        }
        socket.connect(address).await
    }

    /// Completes the handshake of an accepted socket, in which the peer shows its certificate. It has no timeout.
    pub(crate) async fn accept(&self, greeting: Greeting) -> anyhow::Result<Connection> {
        let thread = greeting.first_id_byte();
        let withdrawals = self.withdrawals.subscribe();
        let socket = self.start_endpoint(thread, || {
            Endpoint::tcp_server(greeting, Arc::clone(&self.server))
        })?;
        let incoming = socket.endpoint.accept().await.context("it begins no handshake")?;
        let established = incoming.accept(None)?.established().await;
        if established.is_err() {
            // Another thread sends the reason to the peer, and may not have done so yet.
            time::timeout(CLOSE_TIMEOUT, socket.endpoint.wait_idle())
                .await
                .ok();
        }
        let connection = established?;
        socket.keep(self.runtime(thread), withdrawals);
        Ok(connection)
    }

    fn start_endpoint(&self, thread: u8, start: impl FnOnce() -> io::Result<Endpoint>) -> io::Result<Socket> {
        let _on_that_thread = self.runtime(thread).enter();
        Ok(Socket { endpoint: start()? })
    }

    /// Closes all connections, because a CA is no longer trusted.
    pub(super) fn close_connections(&self) {
        self.withdrawals.send_replace(());
    }
}

/// Closes its socket when it is dropped, so that a handshake which is given up holds nothing.
struct Socket {
    endpoint: Endpoint,
}

impl Socket {
    /// Keeps the socket open until its connection has ended.
    fn keep(self, runtime: &Handle, mut withdrawals: watch::Receiver<()>) {
        runtime.spawn(async move {
            let socket = self;
            tokio::select! {
                () = socket.endpoint.wait_idle() => {}
                _ = withdrawals.changed() => socket.endpoint.close(VarInt::default(), WITHDRAWN.as_bytes()),
            }
        });
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.endpoint.disconnect();
    }
}

fn transport() -> TransportConfig {
    let mut transport = between_peers(0);
    tcp::configure(&mut transport);
    let mut acks = ack_frequency(ACK_THRESHOLD);
    acks.max_ack_delay(Some(MAX_ACK_DELAY));
    transport.ack_frequency_config(Some(acks));
    transport
}

fn thread_count(cores: usize, memory: u64) -> usize {
    let fit = usize::try_from(memory / MEMORY_PER_THREAD).unwrap_or(usize::MAX);
    cores.min(fit).clamp(MIN_THREADS, MAX_THREADS)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tokio::net::TcpListener;

    use super::*;
    use crate::base::{memory::Budget, settings::Settings};

    fn port(certificate: &rcgen::CertifiedKey<rcgen::KeyPair>) -> TcpPort {
        let directory = tempfile::tempdir().unwrap();
        let write = |name, pem| {
            let path = directory.path().join(name);
            fs::write(&path, pem).unwrap();
            Some(path)
        };
        let settings = Settings {
            peer_ca: write("ca", certificate.cert.pem()),
            peer_cert: write("cert", certificate.cert.pem()),
            peer_key: write("key", certificate.signing_key.serialize_pem()),
            ..Settings::defaults()
        };
        let tls = PeerTls::load(&settings, "test").unwrap().unwrap();
        let crypto = Arc::new(tls.server_config().unwrap().try_into().unwrap());
        TcpPort::start(tls, crypto, [127, 0, 0, 1].into(), 0).unwrap()
    }

    #[tokio::test]
    async fn either_side_closes_a_connection_when_it_withdraws_a_ca() {
        let certificate =
            rcgen::generate_simple_self_signed(["peer.test.felix.internal".to_owned()]).unwrap();
        let ports = [port(&certificate), port(&certificate)];
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for side in [0, 1] {
            let accept = async {
                let greeting = Greeting::read(listener.accept().await?.0).await?;
                assert_eq!(greeting.first_id_byte(), 7);
                ports[1].accept(greeting).await
            };
            let dial = ports[0].connect(listener.local_addr().unwrap(), 7);
            let connections: [_; 2] = tokio::try_join!(dial, accept).unwrap().into();
            ports[side].close_connections();
            let reason = time::timeout(10 * KEEP_ALIVE, connections[1 - side].closed()).await;
            assert!(reason.unwrap().to_string().contains(WITHDRAWN));
        }
    }

    #[test]
    fn threads_follow_cores_and_memory() {
        let count = |cores, mib: u64| thread_count(cores, Budget::with_peers(mib << 20).peers);
        assert_eq!([1, 4, 64].map(|cores| count(cores, 4096)), [2, 4, 8]);
        assert_eq!([64, 256, 512].map(|mib| count(64, mib)), [2, 4, 8]);
    }
}
