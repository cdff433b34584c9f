//! The memory budget: how large it is, its [`shares`] in bytes, and what connections and open shards are charged.

mod connection_share;
mod control_group;
mod pressure;
pub mod shares;
mod sockets;

pub use connection_share::{ConnectionShare, fullest};
pub use control_group::ControlGroups;
pub(crate) use control_group::limit;
pub use pressure::{MemoryPressure, Overcommit};
pub use sockets::{KERNEL_BYTES, SMALL_BUFFER_BYTES, SocketKind, SocketMemory};

/// The budget without a cgroup limit, when the broker cannot know what the machine can spare. It is enough for a few streams.
const DEFAULT_BUDGET: u64 = 512 << 20;

/// Memory for open shards that each connection has to itself, so that a new client can publish and subscribe even when others hold all
/// the rest.
pub const OWN_BYTES: usize = 6 * SUBSCRIPTION_BYTES;
/// Memory of one connection: QUIC and TLS state, tasks, and its [`OWN_BYTES`]. `tests/small_pod` prints what it takes.
pub const CONNECTION_BYTES: usize = 58 << 10;
/// Memory of one open QUIC stream: its task, its QUIC state, and its first frame or a publisher with the shard's producer state.
pub const STREAM_BYTES: usize = 8 << 10;
/// The same for an open subscription without a filter or the policy `block`. `tests/small_pod` compares the charge with real memory.
pub const SUBSCRIPTION_BYTES: usize = 3776;
/// What a named subscription takes more: its name, and the watch over its claim.
pub(crate) const NAME_BYTES: usize = 512;
/// Maximum number of publishers and subscriptions of one connection, counted for each shard.
pub const MAX_QUIC_STREAMS: u32 = 4096;
/// Bytes that a handshake takes beside the connection: TLS messages and keys of its own.
const HANDSHAKE_BYTES: u64 = 32 << 10;

/// The [`shares`] of the budget, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The records that shards keep, and their other state.
    pub rings: u64,
    pub(crate) in_flight: u64,
    /// What QUIC may buffer for clients that read slowly.
    pub send: u64,
    /// What QUIC may buffer from clients that send.
    pub receive: u64,
    /// Established connections with their open shards.
    pub connections: u64,
    pub(crate) handshakes: u64,
    /// What a broker with peers sets aside before the rest is divided.
    pub(crate) peers: u64,
    /// The most that connections take of `connections`, with the TCP sockets beyond [`SocketMemory`].
    bare_connections: u64,
    /// This comes on top of the budget, because most of it is the kernel's.
    pub sockets: SocketMemory,
}

impl Budget {
    /// Divides a budget of `total` bytes.
    pub const fn new(total: u64) -> Self {
        let connections = shares::CONNECTIONS.of(total);
        Self {
            rings: shares::RINGS.of(total),
            in_flight: shares::IN_FLIGHT.of(total),
            send: shares::SEND.of(total),
            receive: shares::RECEIVE.of(total),
            connections,
            handshakes: shares::HANDSHAKES.of(total),
            peers: 0,
            bare_connections: shares::CONNECTIONS_OR_SHARDS.of(connections),
            sockets: SocketMemory::beside(total),
        }
    }

    /// Divides the budget of a broker with peers.
    pub const fn with_peers(total: u64) -> Self {
        let peers = shares::PEERS.of(total);
        Self {
            peers,
            sockets: SocketMemory::beside(total),
            ..Self::new(total - peers)
        }
    }

    /// Moves memory from the rings to the connections, and gives sockets more memory beside the budget.
    pub const fn for_many_connections(self) -> Self {
        let moved = shares::MORE_CONNECTIONS.of(self.connections);
        Self {
            rings: self.rings - moved,
            connections: self.connections + moved,
            bare_connections: self.bare_connections + moved,
            sockets: self.sockets.enlarged(),
            ..self
        }
    }

    /// Maximum number of QUIC connections, if TCP sockets take this many bytes of their share.
    pub fn max_connections(&self, socket_bytes: usize) -> usize {
        to_usize(self.bare_connections).saturating_sub(socket_bytes) / CONNECTION_BYTES
    }

    /// Bytes of their share that connections over TCP may take, beside this number over UDP.
    pub fn room_for_tcp(&self, over_udp: usize) -> usize {
        shares::OVER_TCP.of_usize(to_usize(self.bare_connections).saturating_sub(over_udp * CONNECTION_BYTES))
    }

    /// Maximum number of connections if all are of this kind.
    pub fn max_tcp_connections(&self, kind: SocketKind) -> usize {
        let room = self.room_for_tcp(0);
        let all = room + to_usize(self.sockets.small);
        let socket = to_usize(kind.bytes());
        if kind == SocketKind::Quic {
            (all / (CONNECTION_BYTES + socket)).min(room / CONNECTION_BYTES)
        } else {
            all / socket
        }
    }

    /// Maximum number of concurrent handshakes.
    pub(crate) fn max_handshakes(&self) -> usize {
        to_usize(self.handshakes / HANDSHAKE_BYTES)
    }

    /// Maximum size of a batch. Two such batches fit at a time, so that one need not wait for all others.
    pub fn max_batch_bytes(&self) -> u64 {
        shares::IN_FLIGHT_OF_ONE.of(self.in_flight)
    }

    /// Maximum size of a response to one of Kafka's consumers.
    pub fn max_fetch_bytes(&self) -> u64 {
        shares::ONE_FETCH.of(self.rings)
    }

    /// The memory of this number of handshakes.
    pub(crate) fn handshakes_used(handshakes: usize) -> u64 {
        handshakes as u64 * HANDSHAKE_BYTES
    }

    /// The default budget: half of the cgroup's memory limit.
    pub(crate) fn of_this_process() -> u64 {
        limit().map_or(DEFAULT_BUDGET, |limit| shares::BUDGET.of(limit))
    }
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up() {
        for budget in [Budget::new(1024), Budget::new(1024).for_many_connections()] {
            let sum = budget.rings + budget.in_flight + budget.send + budget.receive;
            assert_eq!(sum + budget.connections + budget.handshakes, 1024);
        }
    }

    #[test]
    fn a_small_pod_has_memory_for_a_thousand_clients() {
        // Of a control group of 512 MiB.
        let budget = Budget::new(256 << 20);
        assert!(budget.max_connections(0) >= 1000, "{}", budget.max_connections(0));
        assert!(budget.max_tcp_connections(SocketKind::Quic) >= 750);
        assert!(budget.max_handshakes() >= 500, "{}", budget.max_handshakes());
    }
}
