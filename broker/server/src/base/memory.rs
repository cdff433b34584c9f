//! The memory budget: how large it is, its shares, and the permits for batches in flight.

mod pressure;
mod sockets;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(crate) use pressure::{MemoryPressure, Overcommit};
pub(crate) use sockets::{KERNEL_BYTES, SMALL_BUFFER_BYTES, SocketKind, SocketMemory};

/// The budget without a cgroup limit, when the broker cannot know what the machine can spare. It is enough for a few streams.
const DEFAULT_BUDGET: u64 = 512 << 20;
/// A cgroup without a limit reports a huge number, so anything above this counts as no limit.
const NO_LIMIT: u64 = 1 << 50;

/// Number of QUIC streams that each connection may open without a shared permit, so that a new client can publish and subscribe even when
/// others hold all permits.
pub(crate) const OWN_STREAMS: usize = 2;
/// Memory of one connection: QUIC and TLS state, tasks, and its [`OWN_STREAMS`]. `tests/small_pod` measures 42,369 bytes without QUIC
/// streams.
pub(crate) const CONNECTION_BYTES: u64 = (42 << 10) + OWN_STREAMS as u64 * STREAM_BYTES;
/// Memory of one open QUIC stream: its task, its QUIC state, and either a cursor or a publisher with the shard's producer state.
pub(crate) const STREAM_BYTES: u64 = 8 << 10;
/// Bytes that a handshake takes beside the connection: TLS messages and keys of its own.
const HANDSHAKE_BYTES: u64 = 32 << 10;

/// The budget and its shares, in bytes.
///
/// | share | parts of 16 | what |
/// |---|---|---|
/// | rings | 5 | batches that streams keep, what slow subscriptions pin beside them, and what is remembered of publishers that left |
/// | in flight | 1 | batches being read from publishers |
/// | send | 2 | what QUIC holds until subscribers acknowledge it, and the batches that this pins |
/// | receive | 2 | what QUIC has received and nobody has read yet |
/// | connections | 5 | three quarters for connections and for TCP sockets beyond [`SocketMemory`], and one for their QUIC streams beyond two each |
/// | handshakes | 1 | connections that are not established yet |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Budget {
    pub(crate) rings: u64,
    pub(crate) in_flight: u64,
    pub(crate) send: u64,
    pub(crate) receive: u64,
    pub(crate) connections: u64,
    pub(crate) handshakes: u64,
    /// What a broker with peers sets aside before the rest is divided.
    pub(crate) peers: u64,
    /// The part of `connections` that is for QUIC streams.
    streams: u64,
    /// This comes on top of the budget, because most of it is the kernel's.
    pub(crate) sockets: SocketMemory,
}

impl Budget {
    /// Divides a budget of `total` bytes.
    pub(crate) const fn new(total: u64) -> Self {
        let part = total / 16;
        Self {
            rings: total - 11 * part,
            in_flight: part,
            send: 2 * part,
            receive: 2 * part,
            connections: 5 * part,
            handshakes: part,
            peers: 0,
            streams: 5 * part / 4,
            sockets: SocketMemory::beside(total),
        }
    }

    /// Divides the budget of a broker with peers.
    pub(crate) const fn with_peers(total: u64) -> Self {
        let peers = total / 8;
        Self {
            peers,
            sockets: SocketMemory::beside(total),
            ..Self::new(total - peers)
        }
    }

    /// Moves three parts of 16 from the rings to the connections, and gives sockets more memory beside the budget.
    pub(crate) const fn for_many_connections(self) -> Self {
        let moved = self.connections / 5 * 3;
        Self {
            rings: self.rings - moved,
            connections: self.connections + moved,
            sockets: self.sockets.enlarged(),
            ..self
        }
    }

    /// Maximum number of QUIC connections that fit into their share, beside TCP sockets of this many bytes.
    pub(crate) fn max_connections(&self, socket_bytes: u64) -> usize {
        let left = (self.connections - self.streams).saturating_sub(self.sockets.excess(socket_bytes));
        to_usize(left / CONNECTION_BYTES)
    }

    /// Bytes of their share that connections over TCP may take, beside this number over UDP. An eighth of what these leave is reserved
    /// for more of them, so that clients that fall back to TCP in a moment without UDP do not lock the others out.
    pub(crate) const fn room_for_tcp(&self, over_udp: usize) -> u64 {
        (self.connections - self.streams).saturating_sub(over_udp as u64 * CONNECTION_BYTES) * 7 / 8
    }

    /// Maximum number of connections if all are of this kind.
    pub(crate) fn max_tcp_connections(&self, kind: SocketKind) -> usize {
        let room = self.room_for_tcp(0);
        let all = room + self.sockets.small;
        to_usize(if kind == SocketKind::Quic {
            (all / (CONNECTION_BYTES + kind.bytes())).min(room / CONNECTION_BYTES)
        } else {
            all / kind.bytes()
        })
    }

    /// Maximum number of open QUIC streams beyond [`OWN_STREAMS`] of each connection, all connections together.
    pub(crate) fn max_streams(&self) -> usize {
        to_usize(self.streams / STREAM_BYTES)
    }

    /// Maximum number of concurrent handshakes.
    pub(crate) fn max_handshakes(&self) -> usize {
        to_usize(self.handshakes / HANDSHAKE_BYTES)
    }

    /// Maximum size of a batch. Two such batches fit at a time, so that one need not wait for all others.
    pub(crate) fn max_batch_bytes(&self) -> u64 {
        self.in_flight / 2
    }

    /// What this number of QUIC connections, bytes of TCP sockets and QUIC streams take of the share for connections.
    pub(crate) const fn connections_used(
        &self,
        connections: usize,
        socket_bytes: u64,
        streams: usize,
    ) -> u64 {
        connections as u64 * CONNECTION_BYTES
            + self.sockets.excess(socket_bytes)
            + streams as u64 * STREAM_BYTES
    }

    /// The memory of this number of handshakes.
    pub(crate) fn handshakes_used(handshakes: usize) -> u64 {
        handshakes as u64 * HANDSHAKE_BYTES
    }

    /// The default budget: half of the cgroup's memory limit.
    pub(crate) fn of_this_process() -> u64 {
        limit().map_or(DEFAULT_BUDGET, |limit| limit / 2)
    }
}

/// Bytes of memory that the control group of this process allows, if there is a limit.
pub(crate) fn limit() -> Option<u64> {
    own_cgroup().map(|(limit, _)| limit)
}

fn own_cgroup() -> Option<(u64, PathBuf)> {
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    cgroup_limit(Path::new("/sys/fs/cgroup"), &own)
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// The lowest memory limit of the control group and those above it, as far as this process can see them, and the directory of its group.
fn cgroup_limit(root: &Path, own: &str) -> Option<(u64, PathBuf)> {
    let mut limits = Vec::new();
    for line in own.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else {
            continue;
        };
        let (top, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => continue,
        };
        // In a container the path is that of the host, and the container's own group is at the top.
        for group in Path::new(path.trim_start_matches('/')).ancestors() {
            let group = top.join(group);
            let text = fs::read_to_string(group.join(file)).unwrap_or_default();
            limits.extend(text.trim().parse::<u64>().map(|limit| (limit, group)));
        }
    }
    limits.into_iter().filter(|(limit, _)| *limit < NO_LIMIT).min()
}

/// Permits for batches being read, one for each byte, for all connections or for one of them.
#[derive(Clone, Debug)]
pub(crate) struct InFlight {
    all: Arc<Permits>,
    /// The part that one connection may have; `None` where this stands for all.
    own: Option<Arc<Permits>>,
}

#[derive(Debug)]
struct Permits {
    semaphore: Arc<Semaphore>,
    total: u64,
    /// Number of tasks that wait for permits.
    waiting: AtomicUsize,
}

impl Permits {
    fn new(total: usize) -> Arc<Self> {
        Arc::new(Self {
            semaphore: Arc::new(Semaphore::new(total)),
            total: total as u64,
            waiting: AtomicUsize::new(0),
        })
    }

    fn try_take(&self, bytes: u32) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.semaphore).try_acquire_many_owned(bytes).ok()
    }

    async fn take(&self, bytes: u32) -> Option<OwnedSemaphorePermit> {
        let _waiting = Waiting::new(&self.waiting);
        Arc::clone(&self.semaphore).acquire_many_owned(bytes).await.ok()
    }

    fn are_short(&self) -> bool {
        self.waiting.load(Relaxed) > 0
    }
}

/// The right to hold some bytes, given back when it is dropped.
#[derive(Debug)]
pub(crate) struct InFlightPermit {
    _all: OwnedSemaphorePermit,
    _own: Option<OwnedSemaphorePermit>,
}

impl InFlight {
    pub(crate) fn new(bytes: u64) -> Self {
        Self {
            all: Permits::new(to_usize(bytes).min(Semaphore::MAX_PERMITS)),
            own: None,
        }
    }

    /// The part that one connection may take: half, so that no connection alone can take all.
    pub(crate) fn for_connection(&self) -> Self {
        Self {
            all: Arc::clone(&self.all),
            own: Some(Permits::new(to_usize(self.all.total / 2))),
        }
    }

    /// Takes the right to hold `bytes` if that is possible without waiting.
    pub(crate) fn try_take(&self, bytes: u32) -> Option<InFlightPermit> {
        let own = match &self.own {
            Some(own) => Some(own.try_take(bytes)?),
            None => None,
        };
        let all = self.all.try_take(bytes)?;
        Some(InFlightPermit { _all: all, _own: own })
    }

    /// Waits for the right to hold `bytes`, first come, first served. `bytes` must not exceed half of all.
    pub(crate) async fn take(&self, bytes: u32) -> Option<InFlightPermit> {
        if let Some(permit) = self.try_take(bytes) {
            return Some(permit);
        }
        let own = match &self.own {
            Some(own) => Some(own.take(bytes).await?),
            None => None,
        };
        let all = self.all.take(bytes).await?;
        Some(InFlightPermit { _all: all, _own: own })
    }

    /// Whether a publisher waits for the shared permits.
    pub(crate) fn is_short(&self) -> bool {
        self.all.are_short()
    }

    /// Whether a publisher waits for this connection's part of the permits.
    pub(crate) fn own_is_short(&self) -> bool {
        self.own.as_ref().is_some_and(|own| own.are_short())
    }

    /// Bytes held at present.
    pub(crate) fn used(&self) -> u64 {
        self.all.total - self.all.semaphore.available_permits() as u64
    }
}

/// Counts one waiting task until it is dropped.
struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Relaxed);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::Future,
        task::{Context, Waker},
    };

    use super::*;

    #[test]
    fn shares_add_up() {
        for budget in [Budget::new(1001), Budget::new(1001).for_many_connections()] {
            let sum = budget.rings + budget.in_flight + budget.send + budget.receive;
            assert_eq!(sum + budget.connections + budget.handshakes, 1001);
        }
    }

    #[test]
    fn a_small_pod_has_memory_for_a_thousand_clients() {
        // Of a control group of 512 MiB.
        let budget = Budget::new(256 << 20);
        assert!(budget.max_connections(0) >= 1000, "{}", budget.max_connections(0));
        assert!(budget.max_tcp_connections(SocketKind::Quic) >= 750);
        assert!(budget.max_streams() >= 2000, "{}", budget.max_streams());
        assert!(budget.max_handshakes() >= 500, "{}", budget.max_handshakes());
    }

    #[test]
    fn the_lowest_limit_on_the_way_up_counts() {
        let root = tempfile::tempdir().unwrap();
        let inner = root.path().join("pods/broker");
        fs::create_dir_all(&inner).unwrap();
        fs::write(inner.join("memory.max"), "max\n").unwrap();
        fs::write(root.path().join("pods/memory.max"), "1048576\n").unwrap();
        assert_eq!(
            cgroup_limit(root.path(), "0::/pods/broker\n"),
            Some((1 << 20, root.path().join("pods")))
        );
        assert_eq!(cgroup_limit(root.path(), "0::/elsewhere\n"), None);
    }

    #[test]
    fn version_1_has_its_own_tree_and_a_number_for_none() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("memory")).unwrap();
        let file = root.path().join("memory/memory.limit_in_bytes");
        fs::write(&file, "9223372036854771712\n").unwrap();
        assert_eq!(cgroup_limit(root.path(), "4:memory:/host/path\n3:cpu:/x\n"), None);
        fs::write(&file, "536870912\n").unwrap();
        assert_eq!(
            cgroup_limit(root.path(), "4:memory:/host/path\n3:cpu:/x\n"),
            Some((512 << 20, root.path().join("memory")))
        );
    }

    #[tokio::test]
    async fn a_permit_is_given_back() {
        let in_flight = InFlight::new(100);
        let permit = in_flight.take(80).await.unwrap();
        assert_eq!(in_flight.used(), 80);
        assert!(in_flight.try_take(21).is_none() && in_flight.try_take(20).is_some());
        drop(permit);
        assert_eq!(in_flight.used(), 0);
        assert!(in_flight.take(100).await.is_some());
    }

    #[tokio::test]
    async fn no_connection_takes_all_and_waiters_are_visible() {
        let in_flight = InFlight::new(100);
        let one = in_flight.for_connection();
        let other = in_flight.for_connection();
        let held = one.take(50).await.unwrap();
        assert!(one.try_take(1).is_none(), "one connection has half");
        let _also_held = other.take(40).await.unwrap();
        assert!(!in_flight.is_short());
        let mut waiting = Box::pin(one.take(1));
        let mut cx = Context::from_waker(Waker::noop());
        assert!(waiting.as_mut().poll(&mut cx).is_pending() && one.own_is_short());
        assert!(
            !in_flight.is_short() && !other.own_is_short(),
            "it concerns its connection alone"
        );
        drop(waiting);
        assert!(!one.own_is_short());
        let third = in_flight.for_connection();
        let mut waiting = Box::pin(third.take(20));
        assert!(waiting.as_mut().poll(&mut cx).is_pending() && in_flight.is_short());
        drop(held);
        assert!(waiting.as_mut().poll(&mut cx).is_ready());
        assert!(!in_flight.is_short());
    }
}
