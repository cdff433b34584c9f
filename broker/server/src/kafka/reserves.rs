//! The memory in which requests take turns while the shared permits are short. Produce has a reserve of its own, so producers can neither
//! delay a consumer's request nor end its connection.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time,
};

use super::closed::Closed;
use crate::base::memory::{Budget, STREAM_BYTES};

/// Each reserve has the permits for QUIC streams divided by this.
const RESERVE_PART: usize = 16;
/// Timeout for a request's turn. Kafka's clients have given the request up by then.
const TURN_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of permits that a broker with a port for Kafka's clients sets aside.
pub(crate) fn reserved_permits(budget: &Budget) -> usize {
    2 * (budget.max_streams() / RESERVE_PART)
}

#[derive(Clone)]
pub(super) struct Reserves {
    pub(super) produce: Reserve,
    pub(super) others: Reserve,
}

impl Reserves {
    pub(super) fn new(budget: &Budget) -> Self {
        let permits = reserved_permits(budget) / 2;
        Self {
            produce: Reserve::new(permits),
            others: Reserve::new(permits),
        }
    }
}

/// Permits of [`STREAM_BYTES`] each. Clones share them.
#[derive(Clone)]
pub(super) struct Reserve {
    semaphore: Arc<Semaphore>,
    permits: usize,
}

impl Reserve {
    fn new(permits: usize) -> Self {
        Self {
            semaphore: Arc::new(Semaphore::new(permits)),
            permits,
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.permits * STREAM_BYTES as usize
    }

    /// Whether the next request has to wait.
    pub(super) fn is_short(&self) -> bool {
        self.semaphore.available_permits() == 0
    }

    /// Waits for permits, first come, first served. A request that wants more than there are gets all.
    pub(super) async fn take(&self, number: usize) -> Result<OwnedSemaphorePermit, Closed> {
        let number = u32::try_from(number.min(self.permits)).unwrap_or(u32::MAX);
        let turn = time::timeout(
            TURN_TIMEOUT,
            Arc::clone(&self.semaphore).acquire_many_owned(number),
        );
        turn.await.ok().and_then(Result::ok).ok_or(Closed::Overloaded)
    }
}
