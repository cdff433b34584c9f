//! The front end's own clients of its broker. They have every right, so each request is [authorized](crate::caller) before it uses one.

use std::{sync::Arc, time::Duration};

use felix_client::{Client, ConnectError, Connecting, FrameMemory, Host};

use crate::memory::{Memory, NonBlockingPool};

/// How long a request waits for a shard. Proxies usually give up after 30 or 60 s.
pub(crate) const SHARD_TIMEOUT: Duration = Duration::from_secs(20);

/// Makes a connection to the own broker, on which no rights are checked.
pub type Connect = Arc<dyn Fn() -> Connecting + Send + Sync>;

/// Deliveries may fill the window of their connection for a moment, so acks have another one.
pub(crate) struct Clients {
    /// For publishes and gets.
    pub(crate) requests: Client,
    pub(crate) subscriptions: Client,
}

struct OwnBroker {
    connect: Connect,
    frames: NonBlockingPool,
}

impl Host for OwnBroker {
    fn connect(&self) -> Connecting {
        (self.connect)()
    }

    fn receive_window(&self) -> u32 {
        u32::try_from(self.frames.limit() / 2).unwrap_or(u32::MAX)
    }

    fn try_reserve(&self, bytes: usize) -> Option<FrameMemory> {
        Some(Box::new(self.frames.try_reserve(bytes)?))
    }
}

impl Clients {
    pub(crate) fn new(connect: &Connect, memory: &Memory) -> Result<Self, ConnectError> {
        let host = Arc::new(OwnBroker {
            connect: Arc::clone(connect),
            frames: memory.frames.clone(),
        });
        let builder = Client::builder_within(host.clone())
            .agent("the front end for HTTP")
            .delivery_timeout(SHARD_TIMEOUT)
            .unread_bytes(u64::from(host.receive_window() / 2));
        Ok(Self {
            requests: builder.clone().connect_in_background()?,
            subscriptions: builder.connect_in_background()?,
        })
    }

    /// It does not wait for records, because a stalled shard would then hold up the stop of the broker.
    pub(crate) async fn close(&self) {
        tokio::join!(self.requests.abort(), self.subscriptions.abort());
    }
}
