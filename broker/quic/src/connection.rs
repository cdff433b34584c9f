//! The public handles of a QUIC connection: during the handshake, and once it is established.

mod backlog;
mod early_ack;
mod frame_queue;
mod sink;
mod state;
mod writes;

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use quinn_proto::{ConnectionError, ConnectionStats, Dir, StreamId, VarInt};
use tokio::sync::Notify;

use crate::run_queue::Priority;
use crate::{RecvStream, SendStream};
pub use frame_queue::FrameClass;
pub(crate) use state::{Shared, State, Status};

/// A connection whose handshake is under way. Dropping it closes the connection, unless a [`Connection`] is held.
#[derive(Debug)]
pub struct Connecting(Connection);

impl Connecting {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self(Connection(Arc::new(ClosedOnDrop(shared))))
    }

    /// Whether a datagram of the peer has arrived.
    pub fn is_answered(&self) -> bool {
        self.0.stats().udp_rx.datagrams > 0
    }

    /// Waits for the end of the handshake.
    ///
    /// # Errors
    /// Why the connection has ended before that.
    pub async fn established(&self) -> Result<Connection, ConnectionError> {
        let connection = self.0.clone();
        connection
            .wait_for(&connection.shared().changed, |state| {
                state.is_connected.then_some(())
            })
            .await?;
        Ok(connection)
    }
}

/// A connection. It is closed with code 0 when its last clone and its last stream are dropped.
#[derive(Clone)]
pub struct Connection(Arc<ClosedOnDrop>);

struct ClosedOnDrop(Arc<Shared>);

impl Drop for ClosedOnDrop {
    fn drop(&mut self) {
        self.0.close(VarInt::from_u32(0), Bytes::new());
    }
}

impl Connection {
    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.0.0
    }

    /// Opens a stream in both directions, as soon as the peer allows one. The peer learns of it with its first byte.
    ///
    /// # Errors
    /// The connection has ended.
    pub async fn open_bi(&self) -> Result<(SendStream, RecvStream), ConnectionError> {
        let open = |state: &mut State| match state.end {
            Some(_) => None,
            None => state.protocol.streams().open(Dir::Bi),
        };
        Ok(self.halves(self.wait_for(&self.shared().more_streams, open).await?))
    }

    /// Waits for the next stream that the peer opens.
    ///
    /// # Errors
    /// The connection has ended, and all streams were accepted that came before that.
    pub async fn accept_bi(&self) -> Result<(SendStream, RecvStream), ConnectionError> {
        let accept = |state: &mut State| state.protocol.streams().accept(Dir::Bi);
        Ok(self.halves(self.wait_for(&self.shared().changed, accept).await?))
    }

    fn halves(&self, id: StreamId) -> (SendStream, RecvStream) {
        (
            SendStream::new(self.clone(), id),
            RecvStream::new(self.clone(), id),
        )
    }

    /// Ends the connection at once. What the peer has not received yet is lost.
    pub fn close(&self, code: VarInt, reason: &[u8]) {
        self.shared().close(code, Bytes::copy_from_slice(reason));
    }

    /// Waits until the connection has ended, and returns why.
    pub async fn closed(&self) -> ConnectionError {
        let Err(reason) = self
            .wait_for(&self.shared().changed, |_| None::<std::convert::Infallible>)
            .await;
        reason
    }

    /// Why the connection has ended, if it has.
    pub fn close_reason(&self) -> Option<ConnectionError> {
        self.shared().lock().end.clone()
    }

    /// Since when the peer has been silent although it has data to acknowledge.
    pub fn unanswered_since(&self) -> Option<Instant> {
        self.shared().lock().unanswered_since
    }

    /// The peer's address, which may change.
    pub fn remote_address(&self) -> SocketAddr {
        self.shared().lock().protocol.remote_address()
    }

    /// The local address to which the peer has sent its first packet, if the system reports it.
    pub fn local_ip(&self) -> Option<IpAddr> {
        self.shared().lock().protocol.local_ip()
    }

    /// Whether the packets travel on a TCP connection.
    pub fn is_over_tcp(&self) -> bool {
        self.shared().is_over_tcp
    }

    /// Whether the connection's TCP socket is full. QUIC then sends nothing, not even its probes.
    pub fn is_socket_full(&self) -> bool {
        self.shared()
            .sender
            .upgrade()
            .is_some_and(|sender| sender.is_full())
    }

    /// Whether frames wait because the link, or the send window, takes no more. The peer's flow control does not count.
    pub fn is_link_full(&self) -> bool {
        self.shared().lock().frame_queue.has_ready_streams()
    }

    /// Whether data has arrived on a stream since that was last read to its end.
    pub fn has_unread_data(&self) -> bool {
        self.shared().lock().backlog.has_unread_data()
    }

    /// The number of streams whose receiving half has not been dropped.
    pub fn open_streams(&self) -> usize {
        self.shared().lock().open_streams
    }

    /// Sends a packet that the peer has to acknowledge.
    pub fn ping(&self) {
        self.shared().change(|state| state.protocol.ping());
    }

    /// The counters of the connection.
    pub fn stats(&self) -> ConnectionStats {
        self.shared().lock().protocol.stats()
    }

    /// A number that no other connection of the process has while this one is held.
    pub fn stable_id(&self) -> usize {
        Arc::as_ptr(self.shared()).addr()
    }

    /// Lets this connection send before the others of its endpoint, however many of them wait.
    pub fn prefer(&self) {
        self.shared().lock().priority = Priority::High;
    }

    /// Sets how many streams the peer may have open.
    pub fn set_max_concurrent_bi_streams(&self, count: VarInt) {
        self.shared()
            .change(|state| state.protocol.set_max_concurrent_streams(Dir::Bi, count));
    }

    /// Sets how many bytes of all streams may be written and not yet acknowledged. From the first call on, QUIC is also handed no
    /// more than the link carries in about a round trip plus 100 ms.
    pub fn set_send_window(&self, bytes: u64) {
        self.shared().change(|state| {
            state.send_window = Some(bytes);
            // `ProtocolSink` applies the window to each write.
            state.protocol.set_send_window(u64::MAX);
        });
    }

    /// Sets how many bytes of all streams may be received and not yet read.
    pub fn set_receive_window(&self, bytes: VarInt) {
        self.shared()
            .change(|state| state.protocol.set_receive_window(bytes));
    }

    /// Repeats `attempt` after each notification of `changed`, until it returns a value or the connection has ended.
    async fn wait_for<T>(
        &self,
        changed: &Notify,
        attempt: impl Fn(&mut State) -> Option<T>,
    ) -> Result<T, ConnectionError> {
        loop {
            let next = changed.notified();
            {
                let mut state = self.shared().lock();
                if let Some(found) = attempt(&mut state) {
                    return Ok(found);
                }
                if let Some(reason) = &state.end {
                    return Err(reason.clone());
                }
            }
            next.await;
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connection").field(&self.stable_id()).finish()
    }
}
