//! Scenarios that change something that all nodes share, or that check timing. They run one after another. `dev/e2e` knows
//! which of them may run side by side, and starts a process for each.

use std::sync::{Mutex, MutexGuard, PoisonError};

mod api_server;
mod children;
mod every_namespace;
mod failover;
mod kube_proxy;
mod local_volumes;
mod node_tuner;
mod released_manifests;
mod teams;

/// Held by the one scenario that runs.
fn alone() -> MutexGuard<'static, ()> {
    static ONE: Mutex<()> = Mutex::new(());
    ONE.lock().unwrap_or_else(PoisonError::into_inner)
}
