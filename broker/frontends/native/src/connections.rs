//! The registry of client connections: limits their number, divides the memory for flow control windows among them, and adds up
//! their QUIC statistics.

mod bulk;
mod liveness;
mod paused_requesters;
mod permits;
mod usage;
mod windows;

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use felix_broker_service::{
    memory::{Budget, MAX_QUIC_STREAMS, OWN_BYTES, Overcommit, Permit, Pool, STREAM_BYTES, shares},
    publish::WakeGroup,
    settings::MIN_MEMORY_BUDGET,
    sockets::Lane,
};
use felix_quic::{Connection, FrameClass, Purpose, SendStream, VarInt, WriteError};
use parking_lot::Mutex;

use crate::slices::SliceTurns;
use liveness::{Liveness, ProbeAction};
use paused_requesters::PausedRequesters;
use usage::{LaneTotals, QuicTotals};
use windows::{
    BUSY_BYTES, PARKED_WINDOW, Parking, ReceiveWindow, SendWindow, Streams, Windows, beside_unwritten,
};

pub use liveness::ROUND as POLLS_PER_ROUND;
pub use permits::{ConnectionPermits, MissingResource};

/// While a receive window has a debt (see [`ReceiveWindow`]), it is adjusted at the latest after this many bytes were read.
const ADJUST_AFTER_BYTES: u64 = 64 << 10;

/// The part of the receive memory that is reserved for parked publishers. A publisher is parked while the broker does not read its
/// QUIC stream; its connection then gets a larger window, so that the other QUIC streams can continue.
const fn parking_share(receive: u64) -> u64 {
    shares::PARKING.of(receive)
}

// With the smallest budget, one publisher can be parked.
const _: () = assert!(parking_share(Budget::new(MIN_MEMORY_BUDGET).receive) >= PARKED_WINDOW);

/// All open client connections. Clones share them.
#[derive(Clone, Debug)]
pub struct Connections {
    /// The permits of new connections, also of those of Kafka's clients.
    pub permits: ConnectionPermits,
    in_flight: Pool,
    bulk: Pool,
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
struct Totals {
    quic: QuicTotals,
    lanes: Vec<LaneTotals>,
}

#[derive(Debug)]
struct Entry {
    lane: Lane,
    connection: Connection,
    subscriptions: Streams,
    publishers: Streams,
    /// The permits for parking that its publishers hold.
    parked: u64,
    receive: ReceiveWindow,
    send: SendWindow,
    reads: Arc<Reads>,
    traffic: Arc<Traffic>,
    liveness: Liveness,
    was_refused_a_reader: bool,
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

/// For each [`Role`], the bytes that a connection has moved since the last tick.
type Traffic = [AtomicU64; 2];

/// What a client uses a QUIC stream for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Publish,
    Subscribe,
}

/// The state that the tasks of one connection share. The connection stays registered until this is dropped.
#[derive(Debug)]
pub struct ConnectionState {
    connections: Connections,
    id: usize,
    pub(crate) lane: Lane,
    in_flight: Pool,
    purpose: Purpose,
    own_streams: Pool,
    channels: Pool,
    pub(super) slice_turns: SliceTurns,
    pub(super) paused_requesters: PausedRequesters,
    wake_group: WakeGroup,
    reads: Arc<Reads>,
    traffic: Arc<Traffic>,
    _permit: Arc<Permit>,
}

impl Connections {
    /// `in_flight` is the memory for batches that are being received.
    pub fn new(permits: ConnectionPermits, lanes: u8, budget: &Budget, in_flight: Pool) -> Self {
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
            bulk: bulk::permits(budget),
            registry: Arc::new(Mutex::new(registry)),
        }
    }

    /// Registers a connection of a lane after the handshake.
    pub fn enter(
        &self,
        connection: &Connection,
        lane: Lane,
        purpose: Purpose,
        permit: Arc<Permit>,
    ) -> Arc<ConnectionState> {
        let id = connection.stable_id();
        let reads = Arc::new(Reads::default());
        let traffic = Arc::new(Traffic::default());
        let entry = Entry {
            lane,
            connection: connection.clone(),
            subscriptions: Streams::default(),
            publishers: Streams::default(),
            parked: 0,
            receive: ReceiveWindow::new(),
            send: SendWindow::default(),
            reads: Arc::clone(&reads),
            traffic: Arc::clone(&traffic),
            liveness: Liveness::default(),
            was_refused_a_reader: false,
        };
        self.registry.lock().by_id.insert(id, entry);
        Arc::new(ConnectionState {
            connections: self.clone(),
            id,
            lane,
            in_flight: self
                .in_flight
                .part(shares::IN_FLIGHT_OF_ONE.of_usize(self.in_flight.limit())),
            purpose,
            own_streams: Pool::new(OWN_BYTES),
            channels: Pool::new(MAX_QUIC_STREAMS as usize),
            slice_turns: SliceTurns::new(),
            paused_requesters: PausedRequesters::default(),
            wake_group: WakeGroup::default(),
            reads,
            traffic,
            _permit: permit,
        })
    }

    /// Passes the windows of connections that have become quiet on to the busy ones. Call it once a second.
    pub fn tick(&self) {
        for role in [Role::Publish, Role::Subscribe] {
            self.registry.lock().tick(role);
        }
    }

    /// Closes all with a code and a reason.
    pub fn close_all(&self, code: VarInt, reason: &str) {
        for entry in self.registry.lock().by_id.values() {
            entry.connection.close(code, reason.as_bytes());
        }
    }

    /// Closes those that were refused a reader, and have nothing open.
    pub fn close_refused(&self, code: VarInt, reason: &str) {
        for entry in self.registry.lock().by_id.values() {
            if entry.was_refused_a_reader && entry.subscriptions.count + entry.publishers.count == 0 {
                entry.connection.close(code, reason.as_bytes());
            }
        }
    }

    /// What each open connection may hold beyond its present windows. It is closed with this code and reason.
    pub fn overcommits(&self, code: VarInt, reason: &'static str) -> Vec<Overcommit> {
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
    pub fn close_dead(&self, others_wait: bool, code: VarInt, reason: &str) -> u64 {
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
    fn totals(&self) -> Totals {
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
    let bytes = stats.udp_rx.bytes + stats.udp_tx.bytes;
    if connection.is_over_tcp() {
        quic.tcp_bytes += bytes;
    } else {
        quic.udp_bytes += bytes;
    }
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
    /// Changes what is known of a connection's publishers or subscriptions, and adjusts the windows.
    fn change(&mut self, id: usize, role: Role, change: impl FnOnce(&mut Streams)) {
        let Some(entry) = self.by_id.get_mut(&id) else {
            return;
        };
        let (streams, windows) = match role {
            Role::Publish => (&mut entry.publishers, &mut self.receive),
            Role::Subscribe => (&mut entry.subscriptions, &mut self.send),
        };
        let from = streams.activity();
        change(streams);
        let to = streams.activity();
        if from == to {
            return;
        }
        if windows.change(from, to) {
            // The share is divided into another number of parts.
            self.by_id.values_mut().for_each(|entry| entry.set(role, windows));
        } else {
            entry.set(role, windows);
        }
    }

    fn tick(&mut self, role: Role) {
        let windows = match role {
            Role::Publish => &mut self.receive,
            Role::Subscribe => &mut self.send,
        };
        let mut has_changed = false;
        for entry in self.by_id.values_mut() {
            entry.traffic[role as usize].store(0, Relaxed);
            let (streams, holds_data): (_, fn(&Connection) -> bool) = match role {
                Role::Publish => (&mut entry.publishers, Connection::has_unread_data),
                Role::Subscribe => (&mut entry.subscriptions, Connection::is_socket_full),
            };
            let from = streams.activity();
            streams.tick(|| holds_data(&entry.connection));
            if streams.activity() != from {
                windows.change(from, streams.activity());
                has_changed = true;
            }
        }
        if has_changed {
            self.by_id.values_mut().for_each(|entry| entry.set(role, windows));
        }
    }

    /// Counts a publisher of a connection that is parked (`more`) or is read again.
    fn park(&mut self, id: usize, permits: u64, more: bool) {
        let Some(entry) = self.by_id.get_mut(&id) else {
            return;
        };
        entry.parked = if more {
            entry.parked + permits
        } else {
            entry.parked.saturating_sub(permits)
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
                let parked = self.parked * PARKED_WINDOW;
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
                if self.send.change(window) {
                    self.connection.set_send_window(window);
                }
            }
        }
    }
}

impl ConnectionState {
    /// This connection's share of the memory for batches that are being read.
    pub(crate) fn in_flight(&self) -> &Pool {
        &self.in_flight
    }

    /// The connection's publishers whose acks are released by other threads.
    pub(crate) fn wake_group(&self) -> &WakeGroup {
        &self.wake_group
    }

    /// Writes to one of the connection's QUIC streams; see [`SendStream::write_chunks`].
    pub(crate) fn write(
        &self,
        send: &mut SendStream,
        chunks: &mut [Bytes],
        class: FrameClass,
        mut taken: impl FnMut(usize),
    ) -> impl Future<Output = Result<(), WriteError>> {
        let writing = send.write_chunks(chunks, class, move |bytes| {
            self.count_traffic(Role::Subscribe, bytes as u64);
            taken(bytes);
        });
        // A task whose writes never wait still has to yield to the others.
        tokio::task::coop::cooperative(writing)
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
        let before = self.traffic[role as usize].fetch_add(bytes, Relaxed);
        if before < BUSY_BYTES && before + bytes >= BUSY_BYTES {
            self.change(role, |streams| streams.record_traffic(before + bytes));
        }
    }

    fn change(&self, role: Role, change: impl FnOnce(&mut Streams)) {
        self.connections.registry.lock().change(self.id, role, change);
    }

    /// A permit for another QUIC stream: from the connection's own memory, or else from what all connections share.
    pub(crate) fn stream_permit(&self) -> Option<Permit> {
        let shared = &self.connections.permits.share.open_shards;
        let own = self.own_streams.try_acquire_many(STREAM_BYTES);
        own.or_else(|| shared.try_acquire_many(STREAM_BYTES))
    }

    /// Counts a channel of a shared QUIC stream, unless the connection has as many as it may have QUIC streams.
    pub(crate) fn channel_permit(&self) -> Option<Permit> {
        self.channels.try_acquire()
    }

    /// Turns a [`Self::stream_permit`] into that of a reader, if there is room for another one.
    pub(crate) fn try_admit_reader(&self, permit: &mut Permit) -> bool {
        if self.own_streams.has_issued(permit) {
            return true;
        }
        let Some(admitted) = self.connections.permits.share.try_for_reader(STREAM_BYTES) else {
            if let Some(entry) = self.connections.registry.lock().by_id.get_mut(&self.id) {
                entry.was_refused_a_reader = true;
            }
            return false;
        };
        *permit = admitted;
        true
    }

    /// Shrinks the permit of a QUIC stream to `bytes`, which may now fit into the connection's own memory.
    pub(crate) fn shrink_permit(&self, permit: &mut Permit, bytes: usize) {
        match self.own_streams.try_acquire_many(bytes) {
            Some(own) => *permit = own,
            None => permit.shrink_to(bytes),
        }
    }

    /// Takes a permit for bytes that this connection keeps until it ends, in the way that a socket is charged. Only a full broker takes
    /// them from the room for publishers.
    pub(crate) fn lasting_permit(&self, bytes: usize) -> Option<Permit> {
        let ConnectionPermits {
            small_sockets, share, ..
        } = &self.connections.permits;
        small_sockets
            .try_acquire_many(bytes)
            .or_else(|| share.try_for_connection(bytes))
            .or_else(|| share.open_shards.try_acquire_many(bytes))
    }

    /// Counts a publisher or subscription until the guard is dropped, and adjusts the connection's windows.
    pub(crate) fn begin(self: &Arc<Self>, role: Role) -> RoleGuard {
        self.change(role, |streams| {
            streams.change(true);
            streams.record_traffic(self.traffic[role as usize].load(Relaxed));
        });
        RoleGuard {
            connection_state: Arc::clone(self),
            role,
        }
    }

    /// Parks a publisher that is not being read: enlarges the connection's receive window by what that publisher can fill, so that
    /// the other QUIC streams have as much as before. `None` if there is no memory for that.
    pub(crate) fn park(self: &Arc<Self>) -> Option<Parked> {
        let mut registry = self.connections.registry.lock();
        let permits = bulk::parking_permits(self.purpose);
        if !registry.parking.enter(permits) {
            return None;
        }
        registry.park(self.id, permits, true);
        Some(Parked(Arc::clone(self)))
    }

    /// Whether the connection has subscriptions, and publishers that are not parked could fill its whole receive window. The
    /// subscriptions could then send no more credit. That can deadlock, because the publishers may be waiting for these
    /// subscriptions. With large windows, few publishers can be parked, so its other publishers count too.
    pub(crate) fn starves_others(&self) -> bool {
        let registry = self.connections.registry.lock();
        registry.by_id.get(&self.id).is_some_and(|entry| {
            let window = registry.receive.of(entry.publishers.activity());
            let publishers = entry.publishers.count as u64;
            let unparked = (publishers * bulk::parking_permits(self.purpose)).saturating_sub(entry.parked);
            let has_others =
                entry.subscriptions.count > 0 || (self.purpose == Purpose::LargeWindows && publishers > 1);
            has_others && window <= unparked * PARKED_WINDOW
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
        let permits = bulk::parking_permits(self.0.purpose);
        registry.parking.leave(permits);
        registry.park(self.0.id, permits, false);
    }
}
