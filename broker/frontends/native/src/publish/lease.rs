//! A publisher's hold on the permit of its QUIC stream. Another client may take a shared permit while the publisher is idle.
//!
//! The QUIC stream is then reset. To the client and the shard that is like a lost connection: the client opens the publisher again, and
//! goes on with its sequence.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_broker_service::{
    BrokerContext, Clock,
    memory::{IdleHolder, Permit},
};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A publisher keeps its permit for this long after its last ack. A client that opens it again may take the permit of the next
/// one, so this also bounds how often that happens.
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// The state while a frame is read, or waits for the shard.
const READING: u64 = u64::MAX;
/// The state while the publisher opens, or acks are still to be sent.
const ANSWERING: u64 = u64::MAX - 1;

pub(super) struct Lease {
    /// [`READING`], [`ANSWERING`], or the uptime in milliseconds at which the publisher became idle. Only its own task writes this.
    state: AtomicU64,
    clock: Clock,
    /// Dropping the sender tells the publisher's task.
    held: Mutex<Option<(Permit, oneshot::Sender<()>)>>,
}

impl Lease {
    /// The receiver completes when the permit was taken. Nobody takes one from the connection's own memory, or that of a requester.
    pub(super) fn begin(context: &BrokerContext, permit: Permit) -> (Arc<Self>, oneshot::Receiver<()>) {
        let (sender, taken) = oneshot::channel();
        let share = context.connection_share();
        let is_lent = share.open_shards.has_issued(&permit);
        let lease = Arc::new(Self {
            state: AtomicU64::new(ANSWERING),
            clock: context.clock(),
            held: Mutex::new(Some((permit, sender))),
        });
        if is_lent {
            share.idlers.add_last(Arc::<Self>::downgrade(&lease));
        }
        (lease, taken)
    }

    pub(super) fn begin_frame(&self) {
        self.state.store(READING, Relaxed);
    }

    pub(super) fn end_frame(&self) {
        self.state.store(ANSWERING, Relaxed);
    }

    /// All acks are sent. Unless a further frame has begun, the publisher is idle.
    pub(super) fn record_answered(&self) {
        if self.state.load(Relaxed) == ANSWERING {
            self.state.store(self.uptime_millis(), Relaxed);
        }
    }

    fn uptime_millis(&self) -> u64 {
        self.clock.uptime().as_millis() as u64
    }
}

impl IdleHolder for Lease {
    fn give_back(&self) -> bool {
        let idle_millis = self.uptime_millis().saturating_sub(self.state.load(Relaxed));
        Duration::from_millis(idle_millis) >= IDLE_AFTER && self.held.lock().take().is_some()
    }
}
