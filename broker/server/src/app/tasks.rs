//! Starts the background tasks: those of the node, and those of the front ends, whose table is here.
//!
//! `Server::start` itself spawns the tasks that still have work to do at a stop: the listeners of the ports, the writer of the table for
//! stateless resets, and `Node::run` with the loops of a cluster.

use std::sync::Arc;

use felix_broker_service::{fatal::essential, wiring::NODE_TASKS};
use futures::{FutureExt, future::BoxFuture};
use tokio::{runtime::Handle, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use super::{broker::Broker, connection_tasks};

type Task<T> = fn(&T) -> BoxFuture<'_, ()>;

/// The tasks share one thread, so none may block. Only an embedded broker may run them in parallel. A task may return when it has
/// nothing more to do. If it panics, the broker aborts and logs its name.
#[rustfmt::skip]
const TASKS: &[(&str, Task<Broker>)] = &[
    ("Kafka coordinator",     |broker| broker.coordinator.coordinate().boxed()),
    ("orphaned transactions", |broker| broker.coordinator.abort_orphans().boxed()),
    ("TCP buffers",           |broker| connection_tasks::tcp_buffers(broker).boxed()),
    ("windows",               |broker| connection_tasks::windows(broker).boxed()),
    ("memory limit",          |broker| connection_tasks::memory_limit(broker).boxed()),
    ("lost clients",          |broker| connection_tasks::dead_clients(broker).boxed()),
    ("refused readers",       |broker| connection_tasks::refused_readers(broker).boxed()),
];

/// Starts all tasks. At `stop`, each is dropped wherever it waits.
pub(super) fn spawn_all(
    broker: &Arc<Broker>,
    runtime: &Handle,
    stop: &CancellationToken,
) -> Vec<JoinHandle<()>> {
    let mut handles = spawn(NODE_TASKS, &broker.node, runtime, stop);
    handles.extend(spawn(TASKS, broker, runtime, stop));
    handles
}

fn spawn<T: Send + Sync + 'static>(
    tasks: &[(&'static str, Task<T>)],
    owner: &Arc<T>,
    runtime: &Handle,
    stop: &CancellationToken,
) -> Vec<JoinHandle<()>> {
    let mut handles = Vec::new();
    for &(name, task) in tasks {
        let owner = Arc::clone(owner);
        let stop = stop.clone();
        handles.push(runtime.spawn(async move {
            stop.run_until_cancelled(essential(name, task(&owner))).await;
        }));
    }
    handles
}
