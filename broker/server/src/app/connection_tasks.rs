//! The background tasks that look after the connections of clients. Dropping one stops it.

use std::time::Duration;

use felix_broker_native::POLLS_PER_ROUND;
use felix_broker_service::{
    close_code,
    wiring::{ControlGroups, MemoryPressure},
};
use felix_wire::ErrorCode;
use tokio::{time, time::MissedTickBehavior};

use crate::app::broker::Broker;

/// Shrinks the buffers of TCP sockets while others want to grow.
pub(super) async fn tcp_buffers(broker: &Broker) {
    let on_stalled = |closed| {
        broker.clients.stalled.inc_by(closed);
        tracing::info!(
            closed,
            "connections of clients that read nothing were closed, because others need their buffers"
        );
    };
    broker.connections.permits.buffers.share(on_stalled).await;
}

/// Closes connections that may hold more than their part of the budget, while the broker is about to run out of memory.
pub(super) async fn memory_limit(broker: &Broker) {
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
            broker.clients.evicted.inc_by(closed);
            broker.context.warn(
                "memory_limit",
                "the broker is about to run out of memory, and closes the connections that may hold the most; if this lasts, raise the memory limit, or lower memory_budget",
            );
        }
        let may_overcommit = broker.connections.permits.buffers.may_overcommit();
        time::sleep(pressure.pause(broker.node.lanes().len(), may_overcommit)).await;
    }
}

/// The interval at which connections are found to be busy or idle.
const WINDOW_INTERVAL: Duration = Duration::from_secs(1);

/// Gives busy connections larger windows, and takes those of idle ones back.
pub(super) async fn windows(broker: &Broker) {
    loop {
        time::sleep(WINDOW_INTERVAL).await;
        broker.connections.tick();
    }
}

/// The interval between two polls for dead clients.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Closes the connections of refused readers, which would take the room that is left for those of publishers.
pub(super) async fn refused_readers(broker: &Broker) {
    let code = close_code(ErrorCode::Overloaded);
    loop {
        broker.context.limits().connection_refused().await;
        broker
            .connections
            .close_refused(code, "nothing is open while others wait for a place");
        time::sleep(POLL_INTERVAL).await;
    }
}

/// Closes the connections of dead clients while others need their permits. They would otherwise stay until QUIC's idle timeout.
pub(super) async fn dead_clients(broker: &Broker) {
    let code = close_code(ErrorCode::Overloaded);
    let reason = "no sign of life while others wait for a place";
    loop {
        broker.context.limits().reclaim_requested().await;
        let mut polls = time::interval(POLL_INTERVAL);
        // After a pause of the whole process, this lets the lanes read what clients have sent before anybody counts as dead.
        polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for _ in 0..POLLS_PER_ROUND {
            polls.tick().await;
            let others_wait = broker.context.limits().has_refused_lately();
            let closed = broker.connections.close_dead(others_wait, code, reason);
            if closed > 0 {
                broker.clients.lost.inc_by(closed);
                tracing::info!(
                    closed,
                    "connections of dead clients were closed, because others need their permits"
                );
            }
        }
    }
}
