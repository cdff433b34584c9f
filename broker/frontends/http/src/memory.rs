//! The front end's ceilings within the broker's shares of memory.

use std::time::Duration;

use bytes::Bytes;
use felix_broker_service::{
    BrokerContext,
    memory::{Permit, Pool, shares},
};
use tokio::time::{self, Instant};

use crate::problem::Problem;

/// A body or a part of a response up to this size waits for no memory. So small records pass while large ones wait.
pub(crate) const SMALL_BYTES: usize = 4 << 10;

/// The pause between two attempts to get the memory for a large response.
const PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct Memory {
    /// The bodies of requests, until their records are acknowledged. The rest of `in_flight` stays for the batches that they become.
    pub(crate) bodies: Pool,
    /// Small records and the keys of large ones, until they are acknowledged. Their client may have left by then.
    pub(crate) small_records: Pool,
    /// The batches that readers have received.
    pub(crate) frames: NonBlockingPool,
    /// Encoded records, until their socket has taken them.
    pub(crate) responses: NonBlockingPool,
}

impl Memory {
    pub(crate) fn new(broker: &BrokerContext, in_flight: &Pool) -> Self {
        let bytes = shares::FRONT_END_BUFFERS.of(broker.budget().connections) as usize;
        let pool = || NonBlockingPool(broker.connection_share().open_shards.part(bytes));
        Self {
            bodies: in_flight.part(shares::IN_FLIGHT_OF_ONE.of_usize(in_flight.limit())),
            small_records: pool().0,
            frames: pool(),
            responses: pool(),
        }
    }

    /// Whether clients that read slowly may keep others waiting.
    pub(crate) fn is_short(&self) -> bool {
        self.frames.is_half_used() || self.responses.is_half_used() || self.bodies.is_short()
    }
}

/// Nobody queues for this memory, because a waiting task would keep new publishers out of the share that it belongs to.
#[derive(Clone)]
pub(crate) struct NonBlockingPool(Pool);

impl NonBlockingPool {
    pub(crate) fn limit(&self) -> usize {
        self.0.limit()
    }

    pub(crate) fn is_half_used(&self) -> bool {
        self.0.count() >= self.limit() / 2
    }

    /// The charge is at most half of the limit, so that the largest record passes through the smallest broker.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Permit> {
        self.0.try_acquire_many(bytes.min(self.limit() / 2))
    }
}

/// Waits before the next attempt to reserve, and fails after the deadline.
pub(crate) async fn pause_for_memory(deadline: Instant) -> Result<(), Problem> {
    if Instant::now() >= deadline {
        return Err(Problem::overloaded("a large record"));
    }
    time::sleep(PAUSE).await;
    Ok(())
}

/// Bytes that keep their permits until hyper has written them.
pub(crate) fn counted(bytes: Vec<u8>, permits: impl Send + 'static) -> Bytes {
    struct Counted<P>(Vec<u8>, P);

    impl<P> AsRef<[u8]> for Counted<P> {
        fn as_ref(&self) -> &[u8] {
            &self.0
        }
    }

    Bytes::from_owner(Counted(bytes, permits))
}
