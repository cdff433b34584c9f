//! The state that the driver and the users of an endpoint share: its connections, and the routing of datagrams to them.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use felix_udp::GroBatch;
use quinn_proto::{
    ConnectionError, ConnectionEvent, ConnectionHandle, DatagramEvent, EcnCodepoint, EndpointEvent, Transmit,
    TransportErrorCode, VarInt,
};
use rustc_hash::FxHashMap;
use tokio::sync::Notify;

use crate::connection::{Connecting, Shared, Status};
use crate::lock;
use crate::run_queue::RunQueue;
use crate::transmit::{Sender, Unsent};

/// Maximum number of replies that wait for the driver. Further ones are dropped, and their peers retry.
const MAX_REPLIES: usize = 1024;

/// The shared state of one endpoint.
pub(crate) struct Router {
    routes: Mutex<Routes>,
    pub(crate) run_queue: Arc<RunQueue>,
    sender: Weak<Sender>,
    /// A TCP socket carries one connection, and ends with it.
    pub(crate) is_over_tcp: bool,
    /// Notified when a peer wants to connect, the last connection is gone, or the endpoint is closed.
    pub(super) changed: Notify,
}

/// What the lock of an endpoint guards.
pub(crate) struct Routes {
    pub(super) protocol: quinn_proto::Endpoint,
    pub(crate) connections: FxHashMap<ConnectionHandle, Arc<Shared>>,
    /// Peers that want to connect. `ServerConfig::max_incoming` limits their number.
    pub(super) incoming: VecDeque<quinn_proto::Incoming>,
    /// Datagrams for peers that have no connection: refusals, retries and stateless resets.
    pub(crate) replies: Vec<Unsent>,
    pub(super) is_closed: bool,
    /// Whether an [`Endpoint`](super::Endpoint) is left, so that new connections may come.
    pub(crate) is_held: bool,
    /// Whether a connection was ever begun, by either side.
    has_begun: bool,
    /// Whether the driver has to close the socket now.
    pub(crate) is_disconnected: bool,
}

impl Routes {
    /// Queues a datagram for the driver to send.
    pub(super) fn reply(&mut self, transmit: Transmit, bytes: Vec<u8>) {
        if self.replies.len() < MAX_REPLIES {
            self.replies.push((transmit, bytes));
        }
    }

    pub(super) fn refuse(&mut self, incoming: quinn_proto::Incoming) {
        let mut bytes = Vec::new();
        let transmit = self.protocol.refuse(incoming, &mut bytes);
        self.reply(transmit, bytes);
    }
}

impl Router {
    pub(super) fn new(protocol: quinn_proto::Endpoint, sender: &Arc<Sender>) -> Self {
        Self {
            routes: Mutex::new(Routes {
                protocol,
                connections: FxHashMap::default(),
                incoming: VecDeque::new(),
                replies: Vec::new(),
                is_closed: false,
                is_held: true,
                has_begun: false,
                is_disconnected: false,
            }),
            run_queue: Arc::default(),
            sender: Arc::downgrade(sender),
            is_over_tcp: matches!(**sender, Sender::Tcp(_)),
            changed: Notify::new(),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Routes> {
        lock(&self.routes)
    }

    /// Changes the endpoint and wakes the driver.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Routes) -> T) -> T {
        let result = change(&mut self.lock());
        self.run_queue.wake_driver();
        result
    }

    pub(super) fn add(
        &self,
        routes: &mut Routes,
        handle: ConnectionHandle,
        protocol: quinn_proto::Connection,
    ) -> Connecting {
        let connection = Shared::start(
            handle,
            protocol,
            &self.run_queue,
            self.sender.clone(),
            self.is_over_tcp,
        );
        routes.has_begun = true;
        routes.connections.insert(handle, Arc::clone(&connection));
        Connecting::new(connection)
    }

    /// Closes all connections and takes no new ones.
    pub(crate) fn close(&self, code: VarInt, reason: &Bytes) {
        self.change(|routes| {
            routes.is_closed = true;
            while let Some(incoming) = routes.incoming.pop_front() {
                routes.refuse(incoming);
            }
            for connection in routes.connections.values() {
                connection.close(code, reason.clone());
            }
        });
        self.changed.notify_waiters();
    }

    /// Ends all connections without telling their peers, and has the driver close the socket.
    pub(crate) fn disconnect(&self, reason: &ConnectionError) {
        self.change(|routes| {
            routes.is_disconnected = true;
            for connection in routes.connections.values() {
                connection.end(&mut connection.lock(), reason.clone());
            }
        });
    }

    /// Schedules all connections, because the socket has space again.
    pub(crate) fn schedule_all(&self) {
        for connection in self.lock().connections.values() {
            connection.schedule(&mut connection.lock());
        }
    }

    /// Splits a GRO batch into datagrams and adds them to `events`, with the handles of their connections.
    fn route(
        &self,
        now: Instant,
        GroBatch { meta, mut bytes }: GroBatch,
        events: &mut Vec<(ConnectionHandle, ConnectionEvent)>,
    ) {
        let mut routes = self.lock();
        let ecn = meta.ecn.and_then(|ecn| EcnCodepoint::from_bits(ecn as u8));
        // Whether datagrams are copied into memory of their own depends on their connection, which is known only after the first.
        let mut is_behind = None;
        let is_single = meta.stride >= bytes.len();
        while !bytes.is_empty() {
            let mut datagram = if (1..bytes.len()).contains(&meta.stride) {
                bytes.split_to(meta.stride)
            } else {
                std::mem::take(&mut bytes)
            };
            if is_behind.is_none()
                && let Some((handle, _)) = events.first()
            {
                is_behind = routes
                    .connections
                    .get(handle)
                    .map(|connection| connection.lock().backlog.is_behind());
            }
            if !is_single && is_behind != Some(false) {
                datagram = BytesMut::from(&datagram[..]);
            }
            let mut reply = Vec::new();
            match routes
                .protocol
                .handle(now, meta.addr, meta.dst_ip, ecn, datagram, &mut reply)
            {
                Some(DatagramEvent::ConnectionEvent(handle, event)) => events.push((handle, event)),
                Some(DatagramEvent::NewConnection(incoming)) if self.is_over_tcp && routes.has_begun => {
                    routes.protocol.ignore(incoming);
                    routes.is_disconnected = true;
                }
                Some(DatagramEvent::NewConnection(incoming)) if routes.is_closed || !routes.is_held => {
                    routes.refuse(incoming)
                }
                Some(DatagramEvent::NewConnection(incoming)) => {
                    routes.has_begun = true;
                    routes.incoming.push_back(incoming);
                    self.changed.notify_waiters();
                }
                Some(DatagramEvent::Response(transmit)) => routes.reply(transmit, reply),
                None => {}
            }
        }
        // The first datagram on a TCP socket has to begin the connection.
        routes.is_disconnected |= self.is_over_tcp && !routes.has_begun;
    }

    /// Passes the datagrams of a GRO batch to their connections, and wakes the tasks that wait for them. `events` is empty scratch
    /// space.
    pub(crate) fn deliver(
        &self,
        now: Instant,
        gro_batch: GroBatch,
        events: &mut Vec<(ConnectionHandle, ConnectionEvent)>,
    ) {
        let bytes = gro_batch.bytes.len();
        let stride = gro_batch.meta.stride;
        self.route(now, gro_batch, events);
        // A GRO batch nearly always belongs to one connection.
        while let Some(&(handle, _)) = events.first() {
            let count = events.iter().take_while(|(other, _)| *other == handle).count();
            let events = events.drain(..count);
            let Some(connection) = self.lock().connections.get(&handle).cloned() else {
                continue;
            };
            self.isolated(&connection, || {
                connection.change(|state| {
                    state.backlog.record_gro_batch();
                    if !self.is_over_tcp {
                        state.early_ack.record_received(now, bytes, stride);
                    }
                    state.unanswered_since = None;
                    events.for_each(|(_, event)| state.protocol.handle_event(event));
                    connection.wake_users(state);
                });
            });
        }
    }

    /// Does work for a connection. If that panics, this connection ends and the others of the endpoint go on.
    pub(crate) fn isolated<T>(&self, connection: &Shared, work: impl FnOnce() -> T) -> Option<T> {
        let done = if connection.is_broken() {
            None
        } else {
            catch_unwind(AssertUnwindSafe(work)).ok()
        };
        if done.is_none() {
            tracing::error!("a QUIC connection is given up after a panic");
            self.forget(connection);
        }
        done
    }

    /// Handles a connection's request to its endpoint, such as for new connection IDs.
    pub(crate) fn serve(&self, connection: &Shared, request: EndpointEvent) {
        if request.is_drained() {
            return self.forget(connection);
        }
        let response = self.lock().protocol.handle_event(connection.handle, request);
        if let Some(response) = response {
            connection.lock().protocol.handle_event(response);
        }
    }

    /// Removes a connection from the endpoint. One that has not ended yet ends with an internal error.
    pub(crate) fn forget(&self, connection: &Shared) {
        let mut routes = self.lock();
        let mut state = connection.lock();
        if std::mem::replace(&mut state.status, Status::Gone) == Status::Gone {
            return;
        }
        connection.end(
            &mut state,
            ConnectionError::TransportError(TransportErrorCode::INTERNAL_ERROR.into()),
        );
        routes
            .protocol
            .handle_event(connection.handle, EndpointEvent::drained());
        routes.connections.remove(&connection.handle);
        routes.is_disconnected |= self.is_over_tcp;
        if routes.connections.is_empty() {
            self.changed.notify_waiters();
        }
    }
}
