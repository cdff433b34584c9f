//! The table of a node's background tasks. The broker starts them with its own, and drops them when it stops.

use std::{
    fmt::Display,
    sync::Arc,
    time::{Duration, Instant},
};

use felix_core::StallLimit;
use futures::{FutureExt, future::BoxFuture};
use tokio::{task::spawn_blocking, time};

use super::Node;
use crate::{
    auth::{losses, providers},
    base::{
        fatal::essential_blocking, metrics::WatchedFile, session_clock, shutdown::Phase,
        stall_timeout::MIN_BLOCKING_THROUGHPUT, tls::RELOAD_INTERVAL,
    },
    cluster::upgrade,
    compaction,
    net::udp_buffers,
    node::journal,
    service::{dead_letters, group_names, growth, volume_size},
    shards::{memory_report, space_warning::SpaceWarning},
    subscriptions::{committed_offsets, groups},
};

/// Time between two ticks of the logs.
const TICK: Duration = Duration::from_secs(1);
/// Time between two tries to remove the logs of a deleted stream.
const DELETION_PAUSE: Duration = Duration::from_secs(30);
/// The interval at which UDP buffers are requested again while they are too small.
const BUFFER_INTERVAL: Duration = Duration::from_secs(60);

type Task = fn(&Node) -> BoxFuture<'_, ()>;

/// The tasks with their names. They share one thread, so none may block. A task may return when it has nothing more to do.
#[rustfmt::skip]
pub const NODE_TASKS: &[(&str, Task)] = &[
    // Logs and shards
    ("log ticks",          |node| tick_logs(node).boxed()),
    ("deleted logs",       |node| remove_deleted_logs(node).boxed()),
    ("compaction",         |node| compaction::run(&node.context).boxed()),
    ("growth",             |node| growth::run(&node.context).boxed()),
    ("volume size",        |node| volume_size::run(&node.context).boxed()),
    ("short memory",       |node| report_short_memory(node).boxed()),
    ("caches",             |node| expire_caches(node).boxed()),
    // Groups and named subscriptions
    ("groups",             |node| tick_groups(node).boxed()),
    ("declared groups",    |node| groups::declared::run(&node.context).boxed()),
    ("group names",        |node| group_names::record_running_consumers(&node.context).boxed()),
    ("dead letters",       |node| dead_letters::run(&node.context).boxed()),
    ("control state",      |node| write_control_state(node).boxed()),
    ("backlogs",           |node| groups::backlog::run(&node.context).boxed()),
    ("failed batches",     |node| trim_failed_batches(node).boxed()),
    // Upgrades
    ("upgrade",            |node| finalize_upgrade(node).boxed()),
    ("journal",            |node| journal::manage(&node.context).boxed()),
    // Connections
    ("UDP buffers",        |node| request_udp_buffers(node).boxed()),
    ("lost records",       |node| losses::watch(&node.context.sessions).boxed()),
    // Access
    ("access review",      |node| node.context.sessions.review().boxed()),
    ("identity providers", |node| follow_providers(node).boxed()),
    ("certificates",       |node| reload_files(node).boxed()),
];

/// Ticks the logs, which applies their retention, and warns of a volume that is nearly full.
async fn tick_logs(node: &Node) {
    let streams = node.context.catalogue.streams();
    let mut space_warning = SpaceWarning::default();
    loop {
        time::sleep(TICK).await;
        if let Some(volume) = streams.storage().volume() {
            volume.tick();
        }
        space_warning.check(streams);
    }
}

/// Drops the unpacked batches and the filters of keys that no reader has used lately.
async fn expire_caches(node: &Node) {
    loop {
        time::sleep(TICK).await;
        node.context.unpacker.tick();
        node.context.key_searches.tick();
    }
}

/// Writes the committed offsets and the groups that are due to the logs.
async fn write_control_state(node: &Node) {
    let context = &node.context;
    loop {
        time::sleep(TICK).await;
        committed_offsets::write_control_state(context.catalogue.streams(), context.clock.now()).await;
    }
}

/// Keeps only the failed records of groups' compressed batches. This may wait for the unpacker, which the timers of groups must not.
async fn trim_failed_batches(node: &Node) {
    loop {
        time::sleep(TICK).await;
        if node.context.memory.has_control_state() {
            groups::cut_failed_records(&node.context).await;
        }
    }
}

/// Removes the logs of deleted streams.
async fn remove_deleted_logs(node: &Node) {
    loop {
        if let Err(error) = node.context.catalogue.finish_deletions().await {
            tracing::warn!(%error, "the logs of a deleted stream are not removed yet");
            time::sleep(DELETION_PAUSE).await;
        }
    }
}

/// Finalizes the upgrade once all brokers have this release, and none holds its formats.
async fn finalize_upgrade(node: &Node) {
    let context = &node.context;
    upgrade::finalize(&context.catalogue, context.cluster.as_deref(), context.formats).await;
}

/// Counts and logs the seconds in which memory is short.
async fn report_short_memory(node: &Node) {
    memory_report::watch(node.context.catalogue.streams(), &node.context.metrics).await;
}

/// Fetches the keys of the identity providers.
async fn follow_providers(node: &Node) {
    providers::follow(&node.context.sessions, &node.context.catalogue).await;
}

/// Ticks the session clock, and runs the timers of groups.
async fn tick_groups(node: &Node) {
    let clock = &node.context.session_clock;
    let stall_limit = StallLimit {
        timeout: node.context.block_timeout,
        min_throughput: MIN_BLOCKING_THROUGHPUT,
    };
    loop {
        clock.tick(Instant::now());
        // A broker without groups locks no shard. One that drains has sent its members away, and their sessions have to last until
        // the next process waits for their claims.
        if node.context.memory.has_control_state() && !node.context.stopping.has_reached(Phase::Draining) {
            groups::tick(&node.context, stall_limit);
        } else {
            node.context.metrics.log.deferring_shards.set(0);
        }
        time::sleep(session_clock::TICK).await;
    }
}

/// Requests the UDP buffers of both ports again for as long as the kernel grants less than the settings ask for.
async fn request_udp_buffers(node: &Node) {
    let Some(handle) = node.client_sockets.upgrade() else {
        return;
    };
    let mut known = **node.context.buffers.load();
    if known.is_short() {
        tracing::warn!(
            receive_asked = known.receive.asked,
            receive_granted = known.receive.granted,
            send_asked = known.send.asked,
            send_granted = known.send.granted,
            "UDP buffers are smaller than asked for; {}",
            udp_buffers::REMEDY
        );
    }
    while known.is_short() {
        time::sleep(BUFFER_INTERVAL).await;
        let granted = handle.ask().and_then(|clients| match &node.context.cluster {
            Some(cluster) => Ok(clients.least(cluster.port.buffers.ask()?)),
            None => Ok(clients),
        });
        match granted {
            Ok(buffers) if buffers != known => {
                tracing::info!(?buffers, "the kernel grants other UDP buffers than before");
                known = buffers;
                node.context.buffers.store(Arc::new(buffers));
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "cannot ask for UDP buffers"),
        }
    }
}

/// Reloads certificates and the admin token when their files change.
async fn reload_files(node: &Node) {
    let mut certificate_failure = Failure::default();
    let mut token_failure = Failure::default();
    let mut peer_failure = Failure::default();
    loop {
        time::sleep(RELOAD_INTERVAL).await;
        let certificate = Arc::clone(&node.certificates);
        let admin_token = Arc::clone(&node.admin_token);
        let reloaded = spawn_blocking(move || {
            essential_blocking("certificates", || (certificate.reload(), admin_token.reload()))
        })
        .await;
        let Ok((certificate, admin_token)) = reloaded else {
            return;
        };
        certificate_failure.record(node, WatchedFile::Certificate, certificate);
        token_failure.record(node, WatchedFile::AdminToken, admin_token);
        if let Some(cluster) = node.context.cluster.clone()
            && let Ok(reloaded) = spawn_blocking(move || cluster.port.reload()).await
        {
            peer_failure.record(node, WatchedFile::Certificate, reloaded);
        }
    }
}

/// The latest failure to read a file. It is logged only once for as long as it lasts.
#[derive(Default)]
struct Failure(Option<String>);

impl Failure {
    fn record<E: Display>(&mut self, node: &Node, file: WatchedFile, reloaded: Result<bool, E>) {
        match reloaded {
            Ok(changed) => {
                if changed {
                    tracing::info!(?file, "a changed file is in use");
                }
                self.0 = None;
            }
            Err(error) => {
                let message = error.to_string();
                if self.0.as_deref() != Some(&message) {
                    node.context.metrics.observe_reload_failure(file);
                    tracing::warn!(
                        ?file,
                        message,
                        "a changed file cannot be used, the one before stays in use"
                    );
                    self.0 = Some(message);
                }
            }
        }
    }
}
