//! The periodic tasks of a running broker: they size socket buffers, watch the memory limit, close dead connections, tick logs and groups,
//! and reload changed files.

use std::{
    fmt::Display,
    sync::Arc,
    time::{Duration, Instant},
};

use felix_core::StallLimit;
use felix_wire::ErrorCode;
use tokio::{task::spawn_blocking, time, time::MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::{
    app::broker::Broker,
    auth::admin_token::AdminToken,
    base::{
        fatal::essential_blocking,
        memory::{ControlGroups, MemoryPressure},
        metrics::WatchedFile,
        request_error::close_code,
        session_clock,
        shutdown::Phase,
        stall_timeout::MIN_BLOCKING_THROUGHPUT,
        tls::RELOAD_INTERVAL,
    },
    clients::connections::POLLS_PER_ROUND,
    compaction,
    net::{udp::BufferHandle, udp_buffers},
    node::direct_segments,
    service::{growth, volume_size},
    shards::{memory_report, space_warning::SpaceWarning},
    subscriptions::{committed_offsets, groups},
};

/// The interval at which UDP buffers are requested again while they are too small.
const BUFFER_INTERVAL: Duration = Duration::from_secs(60);

/// Requests the UDP buffers of both ports again for as long as the kernel grants less than the settings ask for.
pub(super) async fn buffers(broker: Arc<Broker>, handle: Arc<BufferHandle>, stop: CancellationToken) {
    let mut known = **broker.context.buffers.load();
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
        tokio::select! {
            () = time::sleep(BUFFER_INTERVAL) => {}
            () = stop.cancelled() => return,
        }
        let granted = handle.ask().and_then(|clients| match &broker.context.cluster {
            Some(cluster) => Ok(clients.least(cluster.port.buffers.ask()?)),
            None => Ok(clients),
        });
        match granted {
            Ok(buffers) if buffers != known => {
                tracing::info!(?buffers, "the kernel grants other UDP buffers than before");
                known = buffers;
                broker.context.buffers.store(Arc::new(buffers));
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "cannot ask for UDP buffers"),
        }
    }
}

/// Shrinks the buffers of TCP sockets while others want to grow.
pub(super) async fn tcp_buffers(broker: Arc<Broker>, stop: CancellationToken) {
    let on_stalled = |closed| {
        broker.context.metrics.observe_stalled_clients(closed);
        tracing::info!(
            closed,
            "connections of clients that read nothing were closed, because others need their buffers"
        );
    };
    let sharing = broker.connections.permits.buffers.share(on_stalled);
    stop.run_until_cancelled(sharing).await;
}

/// Closes connections that may hold more than their part of the budget, while the broker is about to run out of memory.
pub(super) async fn memory_limit(broker: Arc<Broker>, stop: CancellationToken) {
    let code = close_code(ErrorCode::Overloaded);
    let groups = ControlGroups::of_this_process();
    let overcommits = || {
        let connections = &broker.connections;
        let mut all = connections.overcommits(code, "the broker is about to run out of memory");
        all.extend(connections.permits.buffers.overcommits());
        all
    };
    loop {
        let pressure = MemoryPressure::read(&groups);
        let closed = pressure.relieve(overcommits);
        if closed > 0 {
            broker.context.metrics.evicted_clients.inc_by(closed);
            broker.context.warnings.warn(
                "memory_limit",
                "the broker is about to run out of memory, and closes the connections that may hold the most; if this lasts, raise the memory limit, or lower memory_budget",
            );
        }
        let may_overcommit = broker.connections.permits.buffers.may_overcommit();
        let pause = time::sleep(pressure.pause(broker.lanes.len(), may_overcommit));
        if stop.run_until_cancelled(pause).await.is_none() {
            return;
        }
    }
}

/// The interval between two polls for dead clients.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Closes the connections that serve nobody while others need their permits.
pub(super) async fn unused_connections(broker: Arc<Broker>, stop: CancellationToken) {
    tokio::join!(
        dead_clients(&broker, &stop),
        stop.run_until_cancelled(refused_readers(&broker))
    );
}

/// Closes the connections of refused readers, which would take the room that is left for those of publishers.
async fn refused_readers(broker: &Broker) {
    let code = close_code(ErrorCode::Overloaded);
    loop {
        broker.context.limits.connection_refused().await;
        broker
            .connections
            .close_refused(code, "nothing is open while others wait for a place");
        time::sleep(POLL_INTERVAL).await;
    }
}

/// Closes the connections of dead clients while others need their permits. They would otherwise stay until QUIC's idle timeout.
async fn dead_clients(broker: &Broker, stop: &CancellationToken) {
    let code = close_code(ErrorCode::Overloaded);
    let reason = "no sign of life while others wait for a place";
    while stop
        .run_until_cancelled(broker.context.limits.reclaim_requested())
        .await
        .is_some()
    {
        let mut polls = time::interval(POLL_INTERVAL);
        // After a pause of the whole process, this lets the lanes read what clients have sent before anybody counts as dead.
        polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for _ in 0..POLLS_PER_ROUND {
            if stop.run_until_cancelled(polls.tick()).await.is_none() {
                return;
            }
            let others_wait = broker.context.limits.has_refused_lately();
            let closed = broker.connections.close_dead(others_wait, code, reason);
            if closed > 0 {
                broker.context.metrics.observe_lost_clients(closed);
                tracing::info!(
                    closed,
                    "connections of dead clients were closed, because others need their permits"
                );
            }
        }
    }
}

/// Time between two ticks of the logs.
const TICK: Duration = Duration::from_secs(1);
/// Time between two tries to remove the logs of a deleted stream.
const DELETION_PAUSE: Duration = Duration::from_secs(30);

/// Ticks the logs, writes the committed offsets of named subscriptions to them, removes those of deleted streams, and allows direct
/// segments and the deltas of groups. It also runs compaction, growth, the coordinator of Kafka's groups, the reports of short memory, the
/// ticks of the unpacker and of the connections' windows, and the cuts of groups' compressed batches.
pub(super) async fn logs(broker: Arc<Broker>, stop: CancellationToken) {
    let context = &broker.context;
    let streams = context.catalogue.streams();
    let ticks = async {
        let mut space_warning = SpaceWarning::default();
        loop {
            time::sleep(TICK).await;
            if let Some(volume) = streams.storage().volume() {
                volume.tick();
            }
            space_warning.check(streams);
            context.unpacker.tick();
            broker.connections.tick();
        }
    };
    let positions = async {
        loop {
            time::sleep(TICK).await;
            committed_offsets::write_control_state(streams, context.clock.now()).await;
        }
    };
    // This may wait for the unpacker, which the timers of groups must not.
    let cuts = async {
        loop {
            time::sleep(TICK).await;
            if context.memory.has_control_state() {
                groups::cut_failed_records(context).await;
            }
        }
    };
    let deletions = async {
        loop {
            if let Err(error) = context.catalogue.finish_deletions().await {
                tracing::warn!(%error, "the logs of a deleted stream are not removed yet");
                time::sleep(DELETION_PAUSE).await;
            }
        }
    };
    let late_hold = async {
        context.upgrade_gate.warn_of_late_hold().await;
        std::future::pending().await
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = late_hold => {}
        () = ticks => {}
        () = positions => {}
        () = cuts => {}
        () = deletions => {}
        () = broker.coordinator.run() => {}
        () = compaction::run(context) => {}
        () = growth::run(context) => {}
        () = volume_size::run(context) => {}
        () = memory_report::watch(streams, &context.metrics) => {}
        () = direct_segments::manage(context) => {}
        () = groups::storage::switch_formats(context) => {}
    }
}

/// Ticks the session clock, and runs the timers of groups.
pub(super) async fn groups(broker: Arc<Broker>, stop: CancellationToken) {
    let clock = &broker.context.session_clock;
    let stall_limit = StallLimit {
        timeout: broker.context.block_timeout,
        min_throughput: MIN_BLOCKING_THROUGHPUT,
    };
    loop {
        clock.tick(Instant::now());
        // A broker without groups locks no shard. One that drains has sent its members away, and their sessions have to last until
        // the next process waits for their claims.
        if broker.context.memory.has_control_state() && !broker.context.stopping.has_reached(Phase::Draining)
        {
            groups::tick(&broker.context, stall_limit);
        } else {
            broker.context.metrics.log.deferring_shards.set(0);
        }
        if stop
            .run_until_cancelled(time::sleep(session_clock::TICK))
            .await
            .is_none()
        {
            return;
        }
    }
}

/// Reloads certificates and the admin token when their files change.
pub(super) async fn files(broker: Arc<Broker>, token: Arc<AdminToken>, stop: CancellationToken) {
    let mut certificate_failure = Failure::default();
    let mut token_failure = Failure::default();
    let mut peer_failure = Failure::default();
    loop {
        tokio::select! {
            () = time::sleep(RELOAD_INTERVAL) => {}
            () = stop.cancelled() => return,
        }
        let certificate = Arc::clone(&broker.certificates);
        let admin_token = Arc::clone(&token);
        let reloaded = spawn_blocking(move || {
            essential_blocking("certificates", || (certificate.reload(), admin_token.reload()))
        })
        .await;
        let Ok((certificate, admin_token)) = reloaded else {
            return;
        };
        certificate_failure.record(&broker, WatchedFile::Certificate, certificate);
        token_failure.record(&broker, WatchedFile::AdminToken, admin_token);
        if let Some(cluster) = broker.context.cluster.clone()
            && let Ok(reloaded) = spawn_blocking(move || cluster.port.reload()).await
        {
            peer_failure.record(&broker, WatchedFile::Certificate, reloaded);
        }
    }
}

/// The latest failure to read a file. It is logged only once for as long as it lasts.
#[derive(Default)]
struct Failure(Option<String>);

impl Failure {
    fn record<E: Display>(&mut self, broker: &Broker, file: WatchedFile, reloaded: Result<bool, E>) {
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
                    broker.context.metrics.observe_reload_failure(file);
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
