//! Copies the bytes of a client's TLS connection to and from the broker that serves it. That broker authenticates the client, and
//! closes the connection if it is silent or idle.

use std::{io, net::SocketAddr, pin::pin, time::Duration};

use felix_quic::Connection;
use prometheus_client::metrics::counter::Counter;
use socket2::SockRef;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    time,
};

use super::introduction;
use crate::{
    base::{limiter::Permit, shutdown::Phase},
    kafka::{closed::Closed, context::KafkaContext},
    peers::protocol::{KafkaExternal, REQUEST_TIMEOUT},
};

/// The buffer of each direction.
const BUFFER_BYTES: usize = 32 << 10;
/// What the kernel may hold unsent for each of the two sockets.
const MAX_UNSENT_BYTES: u32 = 64 << 10;
// A relay has the permits of one connection over TCP, so it must not take more than that.
const _: () = assert!(2 * (BUFFER_BYTES + MAX_UNSENT_BYTES as usize) <= felix_quic::tcp::BUFFER_BYTES);
const _: () = assert!(2 <= felix_quic::tcp::DESCRIPTORS);
/// A connection ends if one side does not take a buffer within this time.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the last responses. The serving broker waits a second for them.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection to the broker that serves a client.
pub(in crate::kafka) struct Relay {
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
            let mut broker = TcpStream::connect(address).await?;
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
    pub(in crate::kafka) async fn run(
        mut self,
        context: &KafkaContext,
        mut client: TcpStream,
    ) -> Result<(), Closed> {
        for stream in [&client, &self.broker] {
            // Sandboxes may lack these options, and the relay works without them.
            let socket = SockRef::from(stream);
            socket.set_tcp_notsent_lowat(MAX_UNSENT_BYTES).ok();
            socket.set_tcp_user_timeout(Some(WRITE_TIMEOUT)).ok();
        }
        let counter = &context.metrics().relayed_bytes;
        let (mut from_client, mut to_client) = client.split();
        let (mut from_broker, mut to_broker) = self.broker.split();
        let mut responses = pin!(copy(&mut from_broker, &mut to_client, counter));
        let ended = tokio::select! {
            ended = &mut responses => return ended,
            ended = copy(&mut from_client, &mut to_broker, counter) => ended,
            _ = self.link.closed() => Ok(()),
            () = context.broker.stopping.reached(Phase::Leaving) => Ok(()),
        };
        // The broker still acknowledges the batches that it has, so the client need not send them again.
        to_broker.shutdown().await.ok();
        time::timeout(CLOSE_TIMEOUT, responses).await.ok();
        ended
    }
}

async fn copy(from: &mut ReadHalf<'_>, to: &mut WriteHalf<'_>, counter: &Counter) -> Result<(), Closed> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    while from.read_buf(&mut buffer).await? > 0 {
        time::timeout(WRITE_TIMEOUT, to.write_all(&buffer))
            .await
            .map_err(|_| Closed::Slow)??;
        counter.inc_by(buffer.len() as u64);
        buffer.clear();
    }
    Ok(())
}
