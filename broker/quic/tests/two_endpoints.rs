//! Two endpoints on loopback: what arrives, and that nobody waits for ever when a stream, a connection or a runtime ends.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

#[path = "two_endpoints/busy_polling.rs"]
mod busy_polling;
#[path = "two_endpoints/frames.rs"]
mod frames;
#[path = "two_endpoints/lanes.rs"]
mod lanes;
#[path = "two_endpoints/migration.rs"]
mod migration;
#[path = "two_endpoints/over_tcp.rs"]
mod over_tcp;
#[path = "two_endpoints/small_windows.rs"]
mod small_windows;

use std::net::UdpSocket;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use felix_quic::{
    ClientConfig, Connection, ConnectionError, Endpoint, EndpointConfig, ReadError, RecvStream, SendStream,
    ServerConfig, TransportConfig, VarInt, WriteError,
};
use quinn_proto::RandomConnectionIdGenerator;
use quinn_proto::congestion::{Controller, ControllerFactory};
use tokio::task::JoinSet;

const CODE: VarInt = VarInt::from_u32(7);

async fn within<T>(awaited: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(25), awaited)
        .await
        .unwrap()
}

fn endpoint(server: Option<ServerConfig>) -> Endpoint {
    // quinn-proto does not check that the connection ID in a Retry is unused, and gives the handshake's packets to the connection
    // that has it. Its default IDs have only 24 random bits, which is too few for a test with many connections.
    let mut config = EndpointConfig::default();
    config.cid_generator(|| Box::new(RandomConnectionIdGenerator::new(8)));
    Endpoint::new(config, server, UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap()
}

struct Server {
    endpoint: Endpoint,
    trust: ClientConfig,
}

/// The configurations of a server with a new certificate, and of a client that trusts it.
fn configs() -> (ServerConfig, ClientConfig) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = made.signing_key.serialize_der().try_into().unwrap();
    let server = ServerConfig::with_single_cert(vec![made.cert.der().clone()], key).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    (
        server,
        ClientConfig::with_root_certificates(Arc::new(roots)).unwrap(),
    )
}

impl Server {
    fn start(change: impl FnOnce(&mut TransportConfig) -> &mut TransportConfig) -> Self {
        let (mut config, trust) = configs();
        change(Arc::get_mut(&mut config.transport).unwrap());
        Self {
            endpoint: endpoint(Some(config)),
            trust,
        }
    }

    async fn dial(&self, client: Endpoint) -> Result<Connection, ConnectionError> {
        let connecting = client.connect_with(self.trust.clone(), self.endpoint.local_addr(), "localhost");
        within(connecting.unwrap().established()).await
    }

    /// Both sides of a new connection, the client's first. The client has to prove its address.
    async fn connect(&self, client: Endpoint) -> (Connection, Connection) {
        let accepting = async {
            loop {
                let incoming = self.endpoint.accept().await.unwrap();
                if incoming.remote_address_validated() {
                    return incoming.accept(None).unwrap().established().await;
                }
                incoming.retry();
            }
        };
        tokio::try_join!(self.dial(client), within(accepting)).unwrap()
    }
}

/// A stream from one side to the other, whose first byte has been read.
async fn stream(from: &Connection, to: &Connection) -> (SendStream, RecvStream) {
    let (mut send, _) = within(from.open_bi()).await.unwrap();
    within(send.write_chunk("a".into())).await.unwrap();
    let (_, mut recv) = within(to.accept_bi()).await.unwrap();
    assert_eq!(within(recv.read_chunk(1)).await, Ok(Some("a".into())));
    (send, recv)
}

async fn write_without_end(mut send: SendStream) -> WriteError {
    loop {
        if let Err(error) = send.write_chunk(Bytes::from_static(&[0; 4096])).await {
            return error;
        }
    }
}

async fn many_streams_arrive_whole() {
    let server = Server::start(|config| config.receive_window(300_000_u32.into()));
    let mut tasks = JoinSet::new();
    for _ in 0..3 {
        let (near, far) = server.connect(endpoint(None)).await;
        for (from, to) in [(&near, &far), (&far, &near)].repeat(2) {
            let (mut send, mut recv) = stream(from, to).await;
            let sent: Bytes = (tasks.len()..200_000).flat_map(usize::to_le_bytes).collect();
            let expected = sent.clone();
            tasks.spawn(async move {
                send.write_chunk(sent).await.unwrap();
                send.finish();
                send.stopped().await;
            });
            tasks.spawn(async move {
                let mut received = Vec::new();
                while recv.read(&mut received).await.unwrap().is_some() {}
                assert!(received == expected);
            });
        }
    }
    within(tasks.join_all()).await;
}

#[tokio::test]
async fn streams_arrive_whole_on_one_thread() {
    many_streams_arrive_whole().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn streams_arrive_whole_on_several_threads() {
    many_streams_arrive_whole().await;
}

#[tokio::test]
async fn dozens_of_writers_share_a_small_window_evenly() {
    const STREAMS: usize = 48;
    const WINDOW: u32 = 10_000;
    const ENOUGH: usize = 20 * WINDOW as usize;
    let (near, far) = Server::start(|config| config.receive_window(WINDOW.into()))
        .connect(endpoint(None))
        .await;
    let mut streams = Vec::new();
    for _ in 0..STREAMS {
        streams.push(stream(&near, &far).await);
    }
    let read = Arc::new([const { AtomicUsize::new(0) }; STREAMS]);
    let (mut writers, mut readers) = (JoinSet::new(), JoinSet::new());
    for (number, (send, mut recv)) in streams.into_iter().enumerate() {
        writers.spawn(write_without_end(send));
        let read = Arc::clone(&read);
        readers.spawn(async move {
            while read[number].load(Relaxed) < ENOUGH {
                let chunk = recv.read_chunk(usize::MAX).await.unwrap().unwrap();
                read[number].fetch_add(chunk.len(), Relaxed);
            }
        });
    }
    within(readers.join_next()).await.unwrap().unwrap();
    let read = read.each_ref().map(|read| read.load(Relaxed));
    assert!(read.iter().all(|bytes| *bytes > ENOUGH / 4), "{read:?}");
}

#[tokio::test]
async fn a_reset_is_never_taken_for_the_end() {
    let (near, far) = Server::start(|config| config).connect(endpoint(None)).await;
    let (mut send, mut recv) = stream(&near, &far).await;
    send.reset(CODE);
    for _ in 0..2 {
        assert_eq!(within(recv.read_chunk(1)).await, Err(ReadError::Reset(CODE)));
    }
}

#[tokio::test]
async fn a_writer_sees_a_stop_while_another_stream_fills_the_window() {
    let (near, far) = Server::start(|config| config.receive_window(10_000_u32.into()))
        .connect(endpoint(None))
        .await;
    let (send, mut recv) = stream(&near, &far).await;
    let (mut filling, _unread) = stream(&near, &far).await;
    filling.write_frame(&vec![0; 20_000].into()).await.unwrap();
    recv.stop(CODE);
    assert_eq!(within(write_without_end(send)).await, WriteError::Stopped(CODE));
}

#[tokio::test]
async fn dropped_streams_allow_new_ones() {
    let (near, far) = Server::start(|config| config.max_concurrent_bidi_streams(1_u32.into()))
        .connect(endpoint(None))
        .await;
    for _ in 0..5 {
        let (send, _) = stream(&near, &far).await;
        assert_eq!(
            within(write_without_end(send)).await,
            WriteError::Stopped(0_u32.into())
        );
    }
}

#[tokio::test]
async fn the_end_of_a_connection_wakes_all_who_wait_and_leaves_what_has_arrived() {
    let server = Server::start(|config| config.max_concurrent_bidi_streams(1_u32.into()));
    let (near, far) = server.connect(endpoint(None)).await;
    let (send, _unread) = stream(&near, &far).await;
    let (_silent, mut waiting) = stream(&far, &near).await;
    let (mut last, mut late) = stream(&far, &near).await;
    last.write_chunk("last words".into()).await.unwrap();
    last.finish();
    within(last.stopped()).await;
    let opener = near.clone();
    let accepter = near.clone();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { matches!(write_without_end(send).await, WriteError::ConnectionLost(_)) });
    tasks.spawn(async move { waiting.read_chunk(1).await.is_err() });
    tasks.spawn(async move { opener.open_bi().await.is_err() });
    tasks.spawn(async move { accepter.accept_bi().await.is_err() });
    server.endpoint.close(CODE, b"enough");
    assert_eq!(within(tasks.join_all()).await, [true; 4]);
    assert!(
        matches!(near.closed().await, ConnectionError::ApplicationClosed(close) if close.error_code == CODE)
    );
    within(server.endpoint.wait_idle()).await;
    assert_eq!(late.read_chunk(100).await, Ok(Some("last words".into())));
    assert!(server.endpoint.accept().await.is_none());
    assert!(matches!(
        server.dial(endpoint(None)).await,
        Err(ConnectionError::ConnectionClosed(_))
    ));
}

#[tokio::test]
async fn all_peers_learn_why_an_endpoint_closes_even_if_its_thread_is_late() {
    let server = Server::start(|config| config);
    let mut pairs = Vec::new();
    // These are more connections than one iteration of the driver serves.
    for _ in 0..150 {
        pairs.push(server.connect(endpoint(None)).await);
    }
    server.endpoint.close(CODE, b"enough");
    // The thread is busy for longer than a closed connection is kept.
    std::thread::sleep(Duration::from_secs(1));
    for (near, _) in pairs {
        assert!(matches!(
            within(near.closed()).await,
            ConnectionError::ApplicationClosed(_)
        ));
    }
}

#[tokio::test]
async fn drivers_end_with_the_last_handle() {
    let (near, far) = Server::start(|config| config).connect(endpoint(None)).await;
    drop(near);
    assert!(matches!(
        within(far.closed()).await,
        ConnectionError::ApplicationClosed(_)
    ));
    within(async {
        while tokio::runtime::Handle::current().metrics().num_alive_tasks() > 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_silent_peer_times_out() {
    let server = Server::start(|config| config.max_idle_timeout(Some(VarInt::from_u32(2000).into())));
    let (_near, far) = server.connect(endpoint(None)).await;
    assert_eq!(within(far.closed()).await, ConnectionError::TimedOut);
}

#[tokio::test]
async fn both_sides_notice_that_the_runtime_of_a_client_has_ended() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.spawn(async { endpoint(None) }).await.unwrap();
    let (near, far) = Server::start(|config| config).connect(client).await;
    let _streams = stream(&near, &far).await;
    runtime.shutdown_background();
    assert_eq!(within(near.closed()).await, ConnectionError::LocallyClosed);
    assert!(matches!(
        within(far.closed()).await,
        ConnectionError::ApplicationClosed(_)
    ));
}

/// Congestion control that panics once when it is told to.
#[derive(Clone, Default)]
struct Faulty(Arc<AtomicBool>);

impl ControllerFactory for Faulty {
    fn build(self: Arc<Self>, _: Instant, _: u16) -> Box<dyn Controller> {
        self.clone_box()
    }
}

impl Controller for Faulty {
    fn on_sent(&mut self, _: Instant, bytes: u64, _: u64) {
        assert!(
            bytes < 4096 || !self.0.swap(false, Relaxed),
            "this panic is part of the test"
        );
    }
    fn on_congestion_event(&mut self, _: Instant, _: Instant, _: bool, _: u64) {}
    fn on_mtu_update(&mut self, _: u16) {}
    fn window(&self) -> u64 {
        100_000
    }
    fn initial_window(&self) -> u64 {
        self.window()
    }
    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }
    fn into_any(self: Box<Self>) -> Box<dyn std::any::Any> {
        self
    }
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn a_panic_in_the_protocol_ends_its_connection_alone() {
    let faulty = Faulty::default();
    let server = Server::start(|config| config.congestion_controller_factory(Arc::new(faulty.clone())));
    let struck = server.connect(endpoint(None)).await;
    let spared = server.connect(endpoint(None)).await;
    let (send, _unread) = stream(&struck.1, &struck.0).await;
    faulty.0.store(true, Relaxed);
    assert!(matches!(
        within(write_without_end(send)).await,
        WriteError::ConnectionLost(ConnectionError::TransportError(_))
    ));
    stream(&spared.1, &spared.0).await;
}
