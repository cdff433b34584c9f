//! The phases of a broker's shutdown, which tasks wait for.

use tokio::sync::watch;
use tokio_util::task::TaskTracker;

/// The phases of a shutdown, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Clients are served.
    Serving,
    /// The leadership of quorum shards is transferred to other brokers. Peers forward no new client.
    TransferringLeadership,
    /// Clients are asked to leave; publishers are ended, newcomers refused.
    Leaving,
    /// Subscriptions deliver what there is, then end.
    Draining,
}

/// The phase, and the tasks that are waited for before the next one. Clones share both.
#[derive(Clone, Debug)]
pub struct Stopping {
    phase: watch::Sender<Phase>,
    /// [`Phase::Draining`] begins when these have ended.
    pub publisher_tasks: TaskTracker,
    /// The connections are closed when these have ended.
    pub subscription_tasks: TaskTracker,
}

impl Stopping {
    pub(crate) fn new() -> Self {
        Self {
            phase: watch::Sender::new(Phase::Serving),
            publisher_tasks: TaskTracker::new(),
            subscription_tasks: TaskTracker::new(),
        }
    }

    pub(crate) fn enter(&self, phase: Phase) {
        self.phase.send_replace(phase);
    }

    /// Whether the broker is in this phase or a later one.
    pub fn has_reached(&self, phase: Phase) -> bool {
        *self.phase.borrow() >= phase
    }

    /// Waits until a phase is reached.
    pub fn reached(&self, phase: Phase) -> impl Future<Output = ()> + use<> {
        let mut phases = self.phase.subscribe();
        async move {
            // Each idle subscription holds this future, and that of `wait_for` is larger.
            // The sender lives as long as the broker; without one nobody waits for a phase any more.
            while *phases.borrow_and_update() < phase && phases.changed().await.is_ok() {}
        }
    }
}
