//! A client within a broker, as its front end for HTTP has. The broker is its [`Host`]: it makes the connection, and counts the memory.
//!
//! Such a client has only that connection, on which its host forwards for all shards. A frame for which there is no memory ends its QUIC
//! stream, which is opened again after a pause. A subscription grants its first credit only when it is read,
//! so that shards which wait for others cannot fill the connection's window. A publisher ends with its stream, and does not go on with the next one of that name.

use std::{fmt, io, sync::Arc};

use bytes::Bytes;
use felix_quic::{Connection, Endpoint};
use futures::future::BoxFuture;

/// A connection to the host, whose QUIC handshake is under way.
pub type Connecting = BoxFuture<'static, io::Result<(Endpoint, Connection)>>;

/// Keeps memory reserved until it is dropped.
pub type FrameMemory = Box<dyn Send + Sync>;

/// The broker in whose process a client runs.
pub trait Host: Send + Sync {
    /// Makes a connection to the broker.
    fn connect(&self) -> Connecting;

    /// The most bytes that may wait unread in the connection.
    fn receive_window(&self) -> u32;

    /// Reserves the memory for a received batch, if there is any.
    fn try_reserve(&self, bytes: usize) -> Option<FrameMemory>;
}

pub(crate) type SharedHost = Option<Arc<dyn Host>>;

impl fmt::Debug for dyn Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Host")
    }
}

/// The same bytes, which keep `memory` until their last slice is dropped.
pub(crate) fn keeping(bytes: Bytes, memory: FrameMemory) -> Bytes {
    struct Counted {
        bytes: Bytes,
        _memory: FrameMemory,
    }

    impl AsRef<[u8]> for Counted {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }

    Bytes::from_owner(Counted {
        bytes,
        _memory: memory,
    })
}
