//! The registry of client connections: limits their number, divides the memory for flow control windows among them, and adds up
//! their QUIC statistics.

mod liveness;
mod permits;
mod windows;

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use bytes::Bytes;
use felix_quic::{Connection, SendStream, VarInt, WriteError};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::{
    base::{
        limiter::{Limiter, Permit},
        memory::{Budget, InFlight, OWN_STREAMS, Overcommit, STREAM_BYTES},
        metrics::{LaneTotals, QuicTotals},
        settings::MIN_MEMORY_BUDGET,
    },
    clients::write_slots::{WriteQueue, WriteSlots},
    net::lanes::Lane,
    shards::shard::WakeGroup,
};
pub(crate) use liveness::ROUND as POLLS_PER_ROUND;
use liveness::{Liveness, ProbeAction};
pub(crate) use permits::{ConnectionPermits, MissingResource};
use windows::{
    Activity, BUSY_BYTES, PARKED_WINDOW, Parking, ReceiveWindow, SendWindow, Streams, Windows,
    beside_unwritten,
};

/// While a receive window has a debt (see [`ReceiveWindow`]), it is adjusted at the latest after this many bytes were read.
const ADJUST_AFTER_BYTES: u64 = 64 << 10;

/// The part of the receive memory that is reserved for parked publishers. A publisher is parked while the broker does not read its
/// QUIC stream; its connection then gets a larger window, so that the other QUIC streams can continue.
const fn parking_share(receive: u64) -> u64 {
    receive / 10 * 3
}

// With the smallest budget, one publisher can be parked.
const _: () = assert!(parking_share(Budget::new(MIN_MEMORY_BUDGET).receive) >= PARKED_WINDOW);

/// All open client connections. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    pub(crate) permits: ConnectionPermits,
    in_flight: InFlight,
    registry: Arc<Mutex<Registry>>,
}

#[derive(Debug)]
struct Registry {
    by_id: HashMap<usize, Entry>,
    /// Connections with subscriptions share the send window, those with publishers the receive window.
    send: Windows,
    receive: Windows,
    parking: Parking,
    /// The statistics of connections that have ended.
    former: Totals,
}

/// QUIC statistics: of all connections, and of those of each lane.
#[derive(Clone, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) quic: QuicTotals,
    pub(crate) lanes: Vec<LaneTotals>,
}

#[derive(Debug)]
struct Entry {
    lane: Lane,
    connection: Connection,
    subscriptions: Streams,
    publishers: Streams,
    parked: usize,
    receive: ReceiveWindow,
    send: SendWindow,
    reads: Arc<Reads>,
    liveness: Liveness,
}

/// Counts the bytes that are read from a connection.
#[derive(Debug, Default)]
struct Reads {
    total: AtomicU64,
    /// Bytes since the receive window was last adjusted, while it has a debt.
    bytes: AtomicU64,
    /// The number of bytes at which it is adjusted again; 0 without a debt.
    due: AtomicU64,
}

/// Counts the bytes that a connection moves in one direction, until it is busy.
#[derive(Debug, Default)]
struct Traffic {
    /// Bytes since the registry was last told.
    bytes: AtomicU64,
    /// Changes only under the registry's lock.
    is_busy: AtomicBool,
}

/// What a client uses a QUIC stream for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Publish,
    Subscribe,
}

/// The state that the tasks of one connection share. The connection stays registered until this is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionState {
    connections: Connections,
    id: usize,
    pub(crate) lane: Lane,
    in_flight: InFlight,
    own_streams: Limiter,
    write_slots: WriteSlots,
    wake_group: WakeGroup,
    reads: Arc<Reads>,
    /// For each [`Role`].
    traffic: [Traffic; 2],
    _permit: Arc<Permit>,
}

impl Connections {
    pub(crate) fn new(permits: ConnectionPermits, lanes: u8, budget: &Budget, in_flight: InFlight) -> Self {
        let limit = permits.limit();
        let parking = parking_share(budget.receive);
        let mut former = Totals::default();
        former.lanes.resize(usize::from(lanes), LaneTotals::default());
        let registry = Registry {
            by_id: HashMap::new(),
            send: Windows::new(budget.send, limit),
            receive: Windows::new(budget.receive - parking, limit),
            parking: Parking::new(parking),
            former,
        };
        Self {
            permits,
            in_flight,
            registry: Arc::new(Mutex::new(registry)),
        }
    }

    /// Registers a connection of a lane after the handshake.
    pub(crate) fn enter(
        &self,
        connection: &Connection,
        lane: Lane,
        permit: Arc<Permit>,
    ) -> Arc<ConnectionState> {
        let id = connection.stable_id();
        let reads = Arc::new(Reads::default());
        let entry = Entry {
            lane,
            connection: connection.clone(),
            subscriptions: Streams::default(),
            publishers: Streams::default(),
            parked: 0,
            receive: ReceiveWindow::new(),
            send: SendWindow::default(),
            reads: Arc::clone(&reads),
            liveness: Liveness::default(),
        };
        self.registry.lock().by_id.insert(id, entry);
        Arc::new(ConnectionState {
            connections: self.clone(),
            id,
            lane,
            in_flight: self.in_flight.for_connection(),
            own_streams: Limiter::new(OWN_STREAMS),
            write_slots: WriteSlots::new(),
            wake_group: WakeGroup::default(),
            reads,
            traffic: Default::default(),
            _permit: permit,
        })
    }

    /// Closes all with a code and a reason.
    pub(crate) fn close_all(&self, code: VarInt, reason: &str) {
        for entry in self.registry.lock().by_id.values() {
            entry.connection.close(code, reason.as_bytes());
        }
    }

    /// What each open connection may hold beyond its present windows. It is closed with this code and reason.
    pub(crate) fn overcommits(&self, code: VarInt, reason: &'static str) -> Vec<Overcommit> {
        let overcommit = |entry: &Entry| {
            let connection = entry.connection.clone();
            Overcommit {
                bytes: entry.overcommit(),
                close: Box::new(move || connection.close(code, reason.as_bytes())),
            }
        };
        let registry = self.registry.lock();
        let is_open = |entry: &&Entry| entry.connection.close_reason().is_none();
        registry.by_id.values().filter(is_open).map(overcommit).collect()
    }

    /// Polls once for dead clients, and probes the silent ones. If `others_wait`, it closes the connections of those that have not
    /// responded to a probe, and returns how many.
    pub(crate) fn close_dead(&self, others_wait: bool, code: VarInt, reason: &str) -> u64 {
        let mut closed = 0;
        for entry in self.registry.lock().by_id.values_mut() {
            let datagrams = entry.connection.stats().udp_rx.datagrams;
            match entry.liveness.poll(datagrams, entry.subscriptions.count > 0) {
                ProbeAction::Probe => entry.probe(),
                ProbeAction::Close if others_wait => {
                    entry.connection.close(code, reason.as_bytes());
                    closed += 1;
                }
                ProbeAction::Nothing | ProbeAction::Close => {}
            }
        }
        closed
    }

    /// The QUIC statistics of all connections, open and ended.
    pub(crate) fn totals(&self) -> Totals {
        let registry = self.registry.lock();
        let mut totals = registry.former.clone();
        for Entry { lane, connection, .. } in registry.by_id.values() {
            let mtu = u64::from(add(&mut totals, *lane, connection));
            if let Some(lane) = totals.lanes.get_mut(usize::from(lane.index)) {
                lane.connections += 1;
            }
            let quic = &mut totals.quic;
            if connection.is_over_tcp() {
                quic.tcp_connections += 1;
                continue;
            }
            quic.largest_mtu = quic.largest_mtu.max(mtu);
            quic.smallest_mtu = if quic.smallest_mtu == 0 {
                mtu
            } else {
                quic.smallest_mtu.min(mtu)
            };
        }
        totals
    }

    /// Bytes that the connections' send and receive windows allow at present.
    pub(crate) fn windows(&self) -> (u64, u64) {
        let registry = self.registry.lock();
        let all = registry.by_id.len();
        let receive = registry.receive.granted(all) + registry.parking.granted();
        (registry.send.granted(all), receive)
    }
}

/// Adds a connection's statistics to the totals, and returns its current MTU in bytes.
fn add(totals: &mut Totals, lane: Lane, connection: &Connection) -> u16 {
    let stats = connection.stats();
    let quic = &mut totals.quic;
    quic.sent_packets += stats.path.sent_packets;
    quic.lost_packets += stats.path.lost_packets;
    quic.congestion_events += stats.path.congestion_events;
    quic.black_holes += stats.path.black_holes_detected;
    if let Some(lane) = totals.lanes.get_mut(usize::from(lane.index)) {
        lane.received_bytes += stats.udp_rx.bytes;
        lane.sent_bytes += stats.udp_tx.bytes;
    }
    stats.path.current_mtu
}

impl Registry {
    /// Changes what is known of a connection's publishers or subscriptions, adjusts the windows, and returns its new activity.
    fn change(&mut self, id: usize, role: Role, change: impl FnOnce(&mut Streams)) -> Activity {
        let Some(entry) = self.by_id.get_mut(&id) else {
            return Activity::Idle;
        };
        let (streams, windows) = match role {
            Role::Publish => (&mut entry.publishers, &mut self.receive),
            Role::Subscribe => (&mut entry.subscriptions, &mut self.send),
        };
        let from = streams.activity();
        change(streams);
        let to = streams.activity();
        if from == to {
            return to;
        }
        if windows.change(from, to) {
            // The share is divided into another number of parts.
            self.by_id.values_mut().for_each(|entry| entry.set(role, windows));
        } else {
            entry.set(role, windows);
        }
        to
    }

    /// Counts a publisher of a connection that is parked (`more`) or is read again.
    fn park(&mut self, id: usize, more: bool) {
        let Some(entry) = self.by_id.get_mut(&id) else {
            return;
        };
        entry.parked = if more {
            entry.parked + 1
        } else {
            entry.parked.saturating_sub(1)
        };
        entry.set(Role::Publish, &self.receive);
    }

    /// Adjusts a receive window with a debt after enough bytes were read.
    fn adjust_after_reads(&mut self, id: usize) {
        if let Some(entry) = self.by_id.get_mut(&id) {
            entry.set(Role::Publish, &self.receive);
        }
    }
}

impl Entry {
    /// quinn-proto does not tell what it buffers. So all that has arrived and was not read counts, including the packets' headers.
    fn overcommit(&self) -> u64 {
        let arrived = self.connection.stats().udp_rx.bytes;
        let unread = arrived.saturating_sub(self.reads.total.load(Relaxed));
        self.receive.overcommit(unread) + self.send.overcommit()
    }

    /// Probes the client by sending something that it has to acknowledge. quinn-proto has no call that sends a ping. But it
    /// announces every growth of the receive window, so this enlarges the window by one byte for a moment.
    fn probe(&mut self) {
        let window = self.receive.lend_a_byte();
        for window in [window + 1, window] {
            let window = VarInt::from_u64(window).unwrap_or(VarInt::MAX);
            self.connection.set_receive_window(window);
        }
    }

    /// Sets the connection's receive window (for publishers) or send window (for subscriptions) to its share.
    fn set(&mut self, role: Role, windows: &Windows) {
        match role {
            Role::Publish => {
                let parked = self.parked as u64 * PARKED_WINDOW;
                let wanted = windows.of(self.publishers.activity()) + parked;
                let read = self.reads.bytes.swap(0, Relaxed);
                if let Some(window) = self.receive.change(wanted, read) {
                    let window = VarInt::from_u64(window).unwrap_or(VarInt::MAX);
                    self.connection.set_receive_window(window);
                }
                let due = self.receive.debt().min(ADJUST_AFTER_BYTES);
                self.reads.due.store(due, Relaxed);
            }
            Role::Subscribe => {
                let mut window = windows.of(self.subscriptions.activity());
                if self.connection.is_over_tcp() {
                    window = beside_unwritten(window);
                }
                self.send.change(window);
                self.connection.set_send_window(window);
            }
        }
    }
}

impl ConnectionState {
    /// This connection's share of the memory for batches that are being read.
    pub(crate) fn in_flight(&self) -> &InFlight {
        &self.in_flight
    }

    /// The connection's publishers whose acks are released by other threads.
    pub(crate) fn wake_group(&self) -> &WakeGroup {
        &self.wake_group
    }

    /// Writes to one of the connection's QUIC streams; see [`WriteSlots::write`].
    pub(crate) fn write(
        &self,
        send: &mut SendStream,
        chunks: &mut [Bytes],
        queue: WriteQueue,
        mut taken: impl FnMut(usize),
    ) -> impl Future<Output = Result<(), WriteError>> {
        self.write_slots.write(send, chunks, queue, move |bytes| {
            self.count_traffic(Role::Subscribe, bytes as u64);
            taken(bytes);
        })
    }

    /// See [`WriteSlots::share_progress`].
    pub(super) async fn share_progress(&self, taken: &AtomicU64) {
        self.write_slots.share_progress(taken).await;
    }

    /// The turns that the connection's [writes in slices](super::slices) take.
    pub(super) const fn slice_turns(&self) -> &Semaphore {
        &self.write_slots.slice_turns
    }

    /// Counts bytes that were read from one of the connection's QUIC streams. They reduce the debt of its receive window.
    pub(crate) fn read(&self, bytes: u64) {
        self.count_traffic(Role::Publish, bytes);
        self.reads.total.fetch_add(bytes, Relaxed);
        let due = self.reads.due.load(Relaxed);
        if due > 0 && self.reads.bytes.fetch_add(bytes, Relaxed) + bytes >= due {
            self.connections.registry.lock().adjust_after_reads(self.id);
        }
    }

    fn count_traffic(&self, role: Role, bytes: u64) {
        let traffic = &self.traffic[role as usize];
        if !traffic.is_busy.load(Relaxed) && traffic.bytes.fetch_add(bytes, Relaxed) + bytes >= BUSY_BYTES {
            traffic.bytes.store(0, Relaxed);
            self.change(role, |streams| streams.record_traffic(Instant::now()));
        }
    }

    fn change(&self, role: Role, change: impl FnOnce(&mut Streams)) {
        let mut registry = self.connections.registry.lock();
        let is_busy = registry.change(self.id, role, change) == Activity::Busy;
        self.traffic[role as usize].is_busy.store(is_busy, Relaxed);
    }

    /// A permit for another QUIC stream: one of the connection's own, or else one of those that all connections share.
    pub(crate) fn stream_permit(&self, shared: &Limiter) -> Option<Permit> {
        self.own_streams.try_acquire().or_else(|| shared.try_acquire())
    }

    /// Takes a permit for bytes that this connection keeps until it ends. Only a full broker takes it from the `shared` permits of streams.
    pub(crate) fn lasting_permit(&self, bytes: usize, shared: &Limiter) -> Option<Permit> {
        let charged = self.connections.permits.try_charge(bytes);
        charged.or_else(|| shared.try_acquire_many(bytes.div_ceil(STREAM_BYTES as usize)))
    }

    /// Counts a publisher or subscription until the guard is dropped, and adjusts the connection's windows.
    pub(crate) fn begin(self: &Arc<Self>, role: Role) -> RoleGuard {
        self.change(role, |streams| streams.change(true));
        RoleGuard {
            connection_state: Arc::clone(self),
            role,
        }
    }

    /// Parks a publisher that is not being read: enlarges the connection's receive window by what that publisher can fill, so that
    /// the other QUIC streams have as much as before. `None` if there is no memory for that.
    pub(crate) fn park(self: &Arc<Self>) -> Option<Parked> {
        self.park_with(Parking::enter)
    }

    /// Like [`Self::park`], for a publisher that waits for a rate limit.
    pub(crate) fn park_throttled(self: &Arc<Self>) -> Option<Parked> {
        self.park_with(Parking::enter_throttled)
    }

    fn park_with(self: &Arc<Self>, enter: fn(&mut Parking) -> bool) -> Option<Parked> {
        let mut registry = self.connections.registry.lock();
        if !enter(&mut registry.parking) {
            return None;
        }
        registry.park(self.id, true);
        Some(Parked(Arc::clone(self)))
    }

    /// Whether the connection has subscriptions, and publishers that are not parked could fill its whole receive window. The
    /// subscriptions could then send no more credit. That can deadlock, because the publishers may be waiting for these
    /// subscriptions.
    pub(crate) fn starves_subscriptions(&self) -> bool {
        let registry = self.connections.registry.lock();
        registry.by_id.get(&self.id).is_some_and(|entry| {
            let window = registry.receive.of(entry.publishers.activity());
            let unparked = entry.publishers.count.saturating_sub(entry.parked) as u64;
            entry.subscriptions.count > 0 && window <= unparked * PARKED_WINDOW
        })
    }
}

impl Drop for ConnectionState {
    fn drop(&mut self) {
        let mut registry = self.connections.registry.lock();
        if let Some(entry) = registry.by_id.remove(&self.id) {
            add(&mut registry.former, entry.lane, &entry.connection);
        }
    }
}

/// Counts a publisher or subscription for its connection until this is dropped.
#[derive(Debug)]
pub(crate) struct RoleGuard {
    connection_state: Arc<ConnectionState>,
    role: Role,
}

impl Drop for RoleGuard {
    fn drop(&mut self) {
        self.connection_state
            .change(self.role, |streams| streams.change(false));
    }
}

/// Keeps a publisher parked until this is dropped.
#[derive(Debug)]
pub(crate) struct Parked(Arc<ConnectionState>);

impl Drop for Parked {
    fn drop(&mut self) {
        let mut registry = self.0.connections.registry.lock();
        registry.parking.leave();
        registry.park(self.0.id, false);
    }
}
