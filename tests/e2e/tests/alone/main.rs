//! Scenarios that change something that all nodes share, or that check timing. They run one after another. While the node tuner's
//! scenario waits, `dev/e2e` runs two of the shared scenarios.

use std::sync::{Mutex, MutexGuard, PoisonError};

mod api_server;
mod children;
mod every_namespace;
mod failover;
mod kube_proxy;
mod local_volumes;
mod node_tuner;

/// Held by the one scenario that runs.
fn alone() -> MutexGuard<'static, ()> {
    static ONE: Mutex<()> = Mutex::new(());
    ONE.lock().unwrap_or_else(PoisonError::into_inner)
}
