//! Divides the memory for large buffers among the TCP sockets of clients.
//!
//! The kernel's buffers count towards the pod's memory, and Linux would let each grow to megabytes. So the broker sets their sizes. A
//! socket begins with small buffers, which its admission has paid for. A buffer that is busy grows while there is room. Buffers shrink
//! only while others want to grow: idle ones become small, and busy ones get equal parts.

mod demand;
mod kernel;
mod socket;
mod stream;

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    net::{TcpStream, tcp::OwnedWriteHalf},
    sync::Notify,
    time::{self, Instant},
};

use crate::base::{
    memory::Overcommit,
    pool::{Permit, Pool},
};
use demand::{LARGEST, fair_size};
pub use kernel::{begin_small, offer_small_window};
pub use socket::SendHalf;
use socket::Socket;
pub use stream::{ReadHalf, Stream};

/// Time between two rounds of shrinking.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);

/// The memory for large buffers, and all sockets.
#[derive(Debug)]
pub struct TcpBuffers {
    /// One permit for each byte.
    memory: Pool,
    /// The size up to which a buffer may grow at present.
    fair_size: AtomicUsize,
    /// Whether a buffer could not grow since the last round.
    is_short: AtomicBool,
    became_short: Notify,
    sockets: Mutex<Vec<Weak<Socket>>>,
    /// Counts the sockets whose receive buffer in the kernel is larger than what they have paid for.
    leftovers: Pool,
    /// How long a client that takes nothing may hold memory that others want.
    stall_timeout: Duration,
}

/// What an admitted socket has paid for. Its permits return when all clones are dropped, and the kernel has freed its buffers.
#[derive(Clone, Debug)]
pub struct SocketPermit {
    buffers: Arc<TcpBuffers>,
    _permits: Arc<[Permit]>,
}

impl SocketPermit {
    /// Lets the buffers of a socket grow and shrink. [`begin_small`] must have set them.
    pub fn send_half(&self, half: OwnedWriteHalf) -> SendHalf {
        SendHalf::new(half, self.clone())
    }

    /// Like [`Self::send_half`], for a whole stream.
    pub fn stream(&self, stream: TcpStream) -> Stream {
        let (reading, writing) = stream.into_split();
        Stream::new(reading, self.send_half(writing))
    }
}

impl TcpBuffers {
    /// Shares these bytes among the busy sockets. One that stalls for `stall_timeout` may be closed.
    pub fn new(bytes: u64, stall_timeout: Duration) -> Arc<Self> {
        Arc::new(Self {
            memory: Pool::new(usize::try_from(bytes).unwrap_or(usize::MAX)),
            fair_size: AtomicUsize::new(LARGEST),
            is_short: AtomicBool::new(false),
            became_short: Notify::new(),
            sockets: Mutex::default(),
            leftovers: Pool::new(usize::MAX),
            stall_timeout,
        })
    }

    /// Ties the `permits` of a socket's admission to its buffers.
    pub fn permit(self: &Arc<Self>, permits: impl Into<Arc<[Permit]>>) -> SocketPermit {
        SocketPermit {
            buffers: Arc::clone(self),
            _permits: permits.into(),
        }
    }

    /// Bytes of all large buffers.
    pub fn used(&self) -> u64 {
        self.memory.count() as u64
    }

    /// Shrinks buffers whenever memory is short, and tells `on_stalled` how many sockets a round has closed. It never completes.
    pub async fn share(&self, on_stalled: impl Fn(u64)) {
        loop {
            self.became_short.notified().await;
            while self.is_short.swap(false, Relaxed) {
                let closed = self.shrink(Instant::now());
                if closed > 0 {
                    on_stalled(closed);
                }
                time::sleep(ROUND_INTERVAL).await;
            }
            self.fair_size.store(LARGEST, Relaxed);
            for socket in self.listed() {
                socket.reset_stall_timeout();
            }
        }
    }

    /// Runs one round, and returns how many sockets it has closed.
    fn shrink(&self, now: Instant) -> u64 {
        let sockets = self.listed();
        let wanted = sockets.iter().flat_map(|socket| socket.wanted(now)).collect();
        let fair = fair_size(wanted, self.memory.limit());
        self.fair_size.store(fair, Relaxed);
        let mut closed = 0;
        for socket in sockets {
            socket.shrink(fair, now);
            closed += u64::from(socket.close_if_stalled(now));
        }
        closed
    }

    /// Whether the kernel may accept more for a socket than that has paid for.
    pub fn may_overcommit(&self) -> bool {
        self.leftovers.count() > 0
    }

    /// What each socket has received beyond what it has paid for, which it can after its buffer has shrunk.
    pub fn overcommits(&self) -> Vec<Overcommit> {
        let overcommit = |socket: Arc<Socket>| Overcommit {
            bytes: socket.overcommit(),
            close: Box::new(move || socket.reset()),
        };
        self.listed().into_iter().map(overcommit).collect()
    }

    fn listed(&self) -> Vec<Arc<Socket>> {
        self.sockets.lock().iter().filter_map(Weak::upgrade).collect()
    }

    fn list(&self, socket: &Arc<Socket>) {
        let mut sockets = self.sockets.lock();
        if sockets.len() == sockets.capacity() {
            sockets.retain(|known| known.strong_count() > 0);
            let living = sockets.len();
            sockets.reserve(living);
        }
        sockets.push(Arc::downgrade(socket));
    }

    fn record_shortage(&self) {
        if !self.is_short.swap(true, Relaxed) {
            self.became_short.notify_one();
        }
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
