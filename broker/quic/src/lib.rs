//! Runs the QUIC of quinn-proto on tokio. quinn-proto makes all decisions of the protocol; this crate feeds it datagrams and the
//! time, and wakes the tasks that wait for streams. In this crate, "stream" always means a QUIC stream.
//!
//! Each [`Endpoint`] has one task, the driver, which owns the socket and the timers of all connections. Other tasks, on any thread,
//! read and write a stream under the lock of its connection, and put the connection into the driver's run queue if there is
//! something to send. Only a small write that comes alone is sent by its own task. Locks are taken in this order: endpoint,
//! connection, run queue.
//!
//! The socket is a UDP socket with any number of connections, or a TCP connection with one (see [`tcp`]).

mod busy_poll;
mod connection;
mod driver;
mod endpoint;
mod link_window;
mod purpose;
mod recv_stream;
mod run_queue;
mod send_stream;
mod settings;
pub mod tcp;
mod transmit;
pub mod wake_affinity;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use busy_poll::busy_poll;
pub use connection::{Connecting, Connection, FrameClass};
pub use endpoint::{Endpoint, Incoming};
pub use purpose::Purpose;
pub use quinn_proto::{
    AckFrequencyConfig, ClientConfig, ConnectError, ConnectionError, ConnectionId, ConnectionIdGenerator,
    ConnectionStats, EndpointConfig, IdleTimeout, InvalidCid, MtuDiscoveryConfig, ServerConfig,
    TransportConfig, VarInt, crypto,
};
pub use recv_stream::{ReadError, RecvStream};
pub use send_stream::{SendStream, WeakSendStream, WriteError};
pub use settings::{IDLE_TIMEOUT, ack_frequency, congestion_control, first_round_trip};

/// Locks even a poisoned mutex, because waiting tasks still have to learn that their connection has ended.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
