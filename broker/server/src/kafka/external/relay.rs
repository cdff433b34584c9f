//! Copies the bytes of a client's TLS connection to and from the broker that serves it. That broker authenticates the client, and
//! closes the connection if it is silent or idle. So a client has logged in if its connection outlasts the timeout for that.

use std::{future::pending, io, net::SocketAddr, pin::pin, time::Duration};

use felix_quic::Connection;
use futures::FutureExt;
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
    auth::unauthenticated::Admission,
    base::shutdown::Phase,
    kafka::{closed::Closed, connection::GREETING_TIMEOUT, context::KafkaContext},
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
    /// Its place among the relays.
    admission: Admission,
}

impl Relay {
    /// Connects to a peer's external port, sends the client's address and TLS hello, and waits until the peer responds.
    pub(super) async fn connect(
        port: &KafkaExternal,
        link: Connection,
        client: SocketAddr,
        hello: &[u8],
        admission: Admission,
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
            admission,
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
        // This waits until all responses are passed on, because the broker's close may lie behind those that a client does not read.
        let logged_in = time::sleep(GREETING_TIMEOUT + CLOSE_TIMEOUT).map(|()| {
            self.admission.keep();
        });
        let mut responses = pin!(copy(&mut from_broker, &mut to_client, counter, logged_in));
        let ended = tokio::select! {
            ended = &mut responses => return ended,
            ended = copy(&mut from_client, &mut to_broker, counter, pending()) => ended,
            _ = self.link.closed() => Ok(()),
            () = context.broker.stopping.reached(Phase::Leaving) => Ok(()),
            () = self.admission.displaced() => {
                // franz-go gives up after an orderly end before its login.
                from_client.as_ref().set_zero_linger().ok();
                return Err(Closed::TooManyRelays);
            }
        };
        // The broker still acknowledges the batches that it has, so the client need not send them again.
        to_broker.shutdown().await.ok();
        time::timeout(CLOSE_TIMEOUT, responses).await.ok();
        ended
    }
}

/// `when_idle` runs only while there is nothing to copy.
async fn copy(
    from: &mut ReadHalf<'_>,
    to: &mut WriteHalf<'_>,
    counter: &Counter,
    when_idle: impl Future<Output = ()>,
) -> Result<(), Closed> {
    let mut when_idle = pin!(when_idle.fuse());
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    loop {
        let bytes = tokio::select! {
            biased;
            read = from.read_buf(&mut buffer) => read?,
            () = &mut when_idle => continue,
        };
        if bytes == 0 {
            return Ok(());
        }
        time::timeout(WRITE_TIMEOUT, to.write_all(&buffer))
            .await
            .map_err(|_| Closed::Slow)??;
        counter.inc_by(buffer.len() as u64);
        buffer.clear();
    }
}
