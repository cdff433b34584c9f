//! Whether the broker serves clients. The probes report it, and the listeners act on it.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use crate::{
    base::shutdown::{Phase, Stopping},
    cluster::{Cluster, MemberState},
};

/// Whether the broker serves clients.
pub struct Readiness {
    has_started: AtomicBool,
    cluster: Option<Arc<Cluster>>,
    stopping: Stopping,
}

impl Readiness {
    pub(crate) fn new(cluster: Option<Arc<Cluster>>, stopping: Stopping) -> Self {
        Self {
            has_started: AtomicBool::new(false),
            cluster,
            stopping,
        }
    }

    /// Records that all ports are open and all tasks run.
    pub fn set_started(&self) {
        self.has_started.store(true, Relaxed);
    }

    /// Whether clients are served, and the broker has not begun to shut down.
    pub fn is_ready(&self) -> bool {
        self.is_serving() && !self.stopping.has_reached(Phase::TransferringLeadership)
    }

    /// Whether clients are served, which includes the drain at shutdown. A probe that sees a change a moment late does no harm.
    pub fn is_serving(&self) -> bool {
        self.has_started.load(Relaxed) && self.may_serve()
    }

    /// Whether its cluster, if it has one, lets it serve.
    pub fn may_serve(&self) -> bool {
        self.cluster
            .as_ref()
            .is_none_or(|cluster| cluster.state() == MemberState::Serving)
    }
}
