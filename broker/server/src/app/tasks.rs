//! The table of the broker's background tasks.
//!
//! `Server::start` itself spawns the tasks that still have work to do at a stop: the listeners of the ports, the writer of the table for
//! stateless resets, and `Node::run` with the loops of a cluster.

use std::sync::Arc;

use felix_broker_service::{fatal::essential, wiring::tasks};
use futures::{FutureExt, future::BoxFuture};
use tokio::{runtime::Handle, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use super::{broker::Broker, connection_tasks};

type Task = fn(&Broker) -> BoxFuture<'_, ()>;

/// The tasks share one thread, so none may block. Only an embedded broker may run them in parallel. A task may return when it has
/// nothing more to do. If it panics, the broker aborts and logs its name.
#[rustfmt::skip]
const TASKS: &[(&str, Task)] = &[
    // Logs and shards
    ("log ticks",             |broker| tasks::tick_logs(&broker.node).boxed()),
    ("deleted logs",          |broker| tasks::remove_deleted_logs(&broker.node).boxed()),
    ("compaction",            |broker| tasks::compact(&broker.node).boxed()),
    ("growth",                |broker| tasks::finish_growths(&broker.node).boxed()),
    ("volume size",           |broker| tasks::report_volume_size(&broker.node).boxed()),
    ("short memory",          |broker| tasks::report_short_memory(&broker.node).boxed()),
    ("caches",                |broker| tasks::expire_caches(&broker.node).boxed()),
    // Groups and named subscriptions
    ("groups",                |broker| tasks::tick_groups(&broker.node).boxed()),
    ("group names",           |broker| tasks::record_group_names(&broker.node).boxed()),
    ("control state",         |broker| tasks::write_control_state(&broker.node).boxed()),
    ("failed batches",        |broker| tasks::trim_failed_batches(&broker.node).boxed()),
    ("Kafka coordinator",     |broker| broker.coordinator.coordinate().boxed()),
    ("orphaned transactions", |broker| broker.coordinator.abort_orphans().boxed()),
    // Upgrades
    ("upgrade",               |broker| tasks::finalize_upgrade(&broker.node).boxed()),
    ("direct segments",       |broker| tasks::allow_direct_segments(&broker.node).boxed()),
    // Connections
    ("UDP buffers",           |broker| tasks::request_udp_buffers(&broker.node).boxed()),
    ("TCP buffers",           |broker| connection_tasks::tcp_buffers(broker).boxed()),
    ("windows",               |broker| connection_tasks::windows(broker).boxed()),
    ("memory limit",          |broker| connection_tasks::memory_limit(broker).boxed()),
    ("lost clients",          |broker| connection_tasks::dead_clients(broker).boxed()),
    ("refused readers",       |broker| connection_tasks::refused_readers(broker).boxed()),
    // Access
    ("access review",         |broker| tasks::review_sessions(&broker.node).boxed()),
    ("identity providers",    |broker| tasks::follow_providers(&broker.node).boxed()),
    ("certificates",          |broker| tasks::reload_files(&broker.node).boxed()),
];

/// Starts all tasks. At `stop`, each is dropped wherever it waits.
pub(super) fn spawn_all(
    broker: &Arc<Broker>,
    runtime: &Handle,
    stop: &CancellationToken,
) -> Vec<JoinHandle<()>> {
    let mut handles = Vec::new();
    for &(name, task) in TASKS {
        let broker = Arc::clone(broker);
        let stop = stop.clone();
        handles.push(runtime.spawn(async move {
            stop.run_until_cancelled(essential(name, task(&broker))).await;
        }));
    }
    handles
}
