//! Copies the bytes of a client's TLS connection to and from the broker that serves it. That broker authenticates the client, and
//! closes the connection if it is silent or idle.

use std::{io, net::SocketAddr, pin::pin, time::Duration};

use felix_broker_service::{
    Phase,
    memory::{KERNEL_BYTES, Permit, SMALL_BUFFER_BYTES, SocketKind},
    routing::{KafkaExternal, REQUEST_TIMEOUT},
    sockets::{
        tcp_buffers,
        tcp_buffers::{ReadHalf, SendHalf, SocketPermit},
    },
};
use felix_quic::Connection;
use prometheus_client::metrics::counter::Counter;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    time,
};

use super::introduction;
use crate::{closed::Closed, context::KafkaContext};

/// The buffer of each direction, while the socket that it reads has a small buffer and a large one.
const SMALL_READ_BYTES: usize = 12 << 10;
const LARGE_READ_BYTES: usize = SMALL_READ_BYTES + SMALL_BUFFER_BYTES;
// A relay has the permits of one connection, so its two sockets, its buffers and its task must not take more than that.
const _: () =
    assert!(2 * (KERNEL_BYTES + SMALL_READ_BYTES as u64) + (4 << 10) <= SocketKind::KafkaExternal.bytes());
/// A connection ends if one side does not take a buffer within this time.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the last responses. The serving broker waits a second for them.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection to the broker that serves a client.
pub(crate) struct Relay {
    broker: TcpStream,
    /// The link to that broker. If its machine dies, the link notices that within seconds, and TCP only after minutes.
    link: Connection,
    _permit: Permit,
}

impl Relay {
    /// Connects to a peer's external port, sends the client's address and TLS hello, and waits until the peer responds.
    pub(super) async fn connect(
        port: &KafkaExternal,
        link: Connection,
        client: SocketAddr,
        hello: &[u8],
        permit: Permit,
    ) -> io::Result<Self> {
        let mut address = port.bound;
        if address.ip().is_unspecified() {
            address.set_ip(link.remote_address().ip().to_canonical());
        }
        let connecting = async {
            let socket = if address.is_ipv4() {
                TcpSocket::new_v4()?
            } else {
                TcpSocket::new_v6()?
            };
            tcp_buffers::offer_small_window(&socket);
            let mut broker = socket.connect(address).await?;
            tcp_buffers::begin_small(&broker);
            broker.set_nodelay(true)?;
            introduction::send(&mut broker, &port.key, client).await?;
            broker.write_all(hello).await?;
            if broker.peek(&mut [0]).await? == 0 {
                return Err(io::Error::other("it has closed the connection"));
            }
            Ok(broker)
        };
        let connected = time::timeout(REQUEST_TIMEOUT, connecting).await;
        let broker = connected
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
            .map_err(|error| io::Error::other(format!("{address}: {error}")))?;
        Ok(Self {
            broker,
            link,
            _permit: permit,
        })
    }

    /// Relays until either side ends, or this broker stops. The client then connects again, through another broker.
    pub(crate) async fn run(
        self,
        context: &KafkaContext,
        client: TcpStream,
        permit: &SocketPermit,
    ) -> Result<(), Closed> {
        // Other systems and sandboxes lack this option, and the relay works without it.
        #[cfg(target_os = "linux")]
        for stream in [&client, &self.broker] {
            socket2::SockRef::from(stream)
                .set_tcp_user_timeout(Some(WRITE_TIMEOUT))
                .ok();
        }
        let mut client = permit.stream(client);
        let mut broker = permit.stream(self.broker);
        let counter = &context.metrics().relayed_bytes;
        let (from_client, to_client) = client.split();
        let (from_broker, mut to_broker) = broker.split();
        let mut responses = pin!(copy(from_broker, to_client, counter));
        let ended = tokio::select! {
            ended = &mut responses => return ended,
            ended = copy(from_client, to_broker, counter) => ended,
            _ = self.link.closed() => Ok(()),
            () = context.broker.stopping().reached(Phase::Leaving) => Ok(()),
        };
        // The broker still acknowledges the batches that it has, so the client need not send them again.
        to_broker.shutdown().await.ok();
        time::timeout(CLOSE_TIMEOUT, responses).await.ok();
        ended
    }
}

async fn copy(mut from: ReadHalf<'_>, mut to: &SendHalf, counter: &Counter) -> Result<(), Closed> {
    let mut buffer = Vec::with_capacity(SMALL_READ_BYTES);
    while from.read_buf(&mut buffer).await? > 0 {
        time::timeout(WRITE_TIMEOUT, to.write_all(&buffer))
            .await
            .map_err(|_| Closed::Slow)??;
        counter.inc_by(buffer.len() as u64);
        buffer.clear();
        let bytes = if from.is_large() {
            LARGE_READ_BYTES
        } else {
            SMALL_READ_BYTES
        };
        if buffer.capacity() != bytes {
            buffer = Vec::with_capacity(bytes);
        }
    }
    Ok(())
}
