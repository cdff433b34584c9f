//! Scenarios that change something that all nodes share, or in which how soon something happens is part of the promise. They
//! run one after another. `dev/e2e` lets two of the shared ones use the minutes for which that of the node tuner waits.

use std::sync::{Mutex, MutexGuard, PoisonError};

mod api_server;
mod children;
mod every_namespace;
mod failover;
mod kube_proxy;
mod node_tuner;

/// Held by the one scenario that runs.
fn alone() -> MutexGuard<'static, ()> {
    static ONE: Mutex<()> = Mutex::new(());
    ONE.lock().unwrap_or_else(PoisonError::into_inner)
}
