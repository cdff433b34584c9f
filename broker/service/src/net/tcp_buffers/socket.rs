//! One socket whose buffers grow and shrink: counts what passes through them, and holds their memory until the kernel has freed it.

use std::{
    io::{self, IoSlice},
    net::Shutdown,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use felix_quic::tcp;
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::{
    net::{TcpStream, tcp::OwnedWriteHalf},
    runtime::Handle,
    time::{self, Instant},
};

use super::{
    SocketPermit,
    demand::{BufferDemand, charge},
    kernel::{self, Direction},
};
use crate::base::{
    pool::Permit,
    stall_timeout::{MIN_BLOCKING_THROUGHPUT, StallTimeout},
};

/// How long the client of a closed socket has to take its last bytes, and how often the broker looks whether it has.
const LINGER_TIMEOUT: Duration = Duration::from_secs(5);
const LINGER_INTERVAL: Duration = Duration::from_millis(20);
/// The kernel's bookkeeping for a write that gets a packet of its own.
const WRITE_OVERHEAD_BYTES: usize = 1 << 10;

/// The sending half of a socket, through which its reads are counted too. Dropping it closes the socket.
#[derive(Debug)]
pub struct SendHalf(Arc<Socket>);

#[derive(Debug)]
pub(super) struct Socket {
    half: OwnedWriteHalf,
    state: Mutex<State>,
    permit: SocketPermit,
}

#[derive(Debug)]
struct State {
    /// In the order of [`Direction`].
    buffers: [Buffer; 2],
    leftover: ReceiveBufferExcess,
    /// What is left of [`kernel::send_room`]. `None` while the kernel itself keeps the send buffer to its size.
    send_room: Option<usize>,
    /// All bytes that the kernel has taken.
    sent: u64,
    stall_timeout: StallTimeout,
    is_stalled: bool,
}

#[derive(Debug)]
struct Buffer {
    demand: BufferDemand,
    /// It covers the buffer's size, or what the buffer still holds after it has shrunk.
    memory: Permit,
}

/// Why the kernel's receive buffer may be larger than the size that the socket has paid for.
#[derive(Debug, Default)]
struct ReceiveBufferExcess {
    /// What the client may still send under a window from before the buffer shrank. TCP cannot take that back. A smaller buffer would
    /// drop packets, and the client would wait for its retransmission timer.
    old_window: usize,
    /// A client that has seen a large window sends full segments. If none fits into the window, it waits for its probe timer.
    min_size: usize,
    _counted: Option<Permit>,
}

impl SendHalf {
    pub(super) fn new(half: OwnedWriteHalf, permit: SocketPermit) -> Self {
        let buffer = || Buffer {
            demand: BufferDemand::new(Instant::now()),
            memory: permit.buffers.memory.empty_permit(),
        };
        let state = Mutex::new(State {
            buffers: [buffer(), buffer()],
            leftover: ReceiveBufferExcess::default(),
            send_room: None,
            sent: 0,
            stall_timeout: StallTimeout::new(permit.buffers.stall_timeout, MIN_BLOCKING_THROUGHPUT),
            is_stalled: false,
        });
        let socket = Arc::new(Socket { half, state, permit });
        socket.permit.buffers.list(&socket);
        Self(socket)
    }

    /// Whether the receive buffer is large.
    pub(super) fn receives_much(&self) -> bool {
        charge(
            self.0.state.lock().buffers[Direction::Receive as usize]
                .demand
                .size,
        ) > 0
    }

    /// Counts bytes that have passed through a buffer, and enlarges it if it is busy and there is room.
    fn record(&self, state: &mut State, direction: Direction, bytes: usize) {
        let buffer = &mut state.buffers[direction as usize];
        let Some(wanted) = buffer.demand.record(bytes, Instant::now) else {
            return;
        };
        let all = &self.0.permit.buffers;
        let size = wanted.min(all.fair_size.load(Relaxed));
        if size > buffer.demand.size && all.memory.try_grow(&mut buffer.memory, charge(size)) {
            self.0.resize(state, direction, size);
            self.0
                .return_unused(&mut state.buffers[direction as usize], direction);
        }
        if state.buffers[direction as usize].demand.size < wanted {
            all.record_shortage();
        }
    }
}

impl tcp::SendHalf for SendHalf {
    fn stream(&self) -> &TcpStream {
        self.0.half.as_ref()
    }

    fn try_send(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut state = self.0.state.lock();
        let total: usize = slices.iter().map(|slice| slice.len()).sum();
        let mut sent = 0;
        loop {
            let most = kernel::max_write(state.buffers[Direction::Send as usize].demand.size);
            let flags = most.map_or(0, |_| kernel::END_OF_PACKET);
            let room = self.0.send_room(&mut state);
            let length = most.unwrap_or(room).min(total - sent);
            let written = if length == total {
                tcp::try_send(self.stream(), slices, flags)
            } else {
                tcp::try_send(self.stream(), &part_of(slices, sent, length), flags)
            };
            let written = match written {
                Ok(written) => written,
                Err(error) if sent == 0 => return Err(error),
                Err(_) => return Ok(sent),
            };
            sent += written;
            if let Some(room) = &mut state.send_room {
                *room = room.saturating_sub(written + WRITE_OVERHEAD_BYTES);
            }
            state.sent += written as u64;
            self.record(&mut state, Direction::Send, written);
            if sent == total || written < length {
                return Ok(sent);
            }
        }
    }

    fn record_read(&self, bytes: usize) {
        let state = &mut *self.0.state.lock();
        let leftover = &mut state.leftover;
        if leftover.old_window > 0 {
            leftover.old_window = leftover.old_window.saturating_sub(bytes);
            let size = state.buffers[Direction::Receive as usize].demand.size;
            if leftover.old_window <= size.max(leftover.min_size) {
                self.0.resize(state, Direction::Receive, size);
            }
        }
        self.record(state, Direction::Receive, bytes);
    }
}

/// `length` bytes of the slices, after the first `skipped`.
fn part_of<'a>(slices: &'a [IoSlice<'_>], mut skipped: usize, mut length: usize) -> Vec<IoSlice<'a>> {
    let mut part = Vec::new();
    for slice in slices {
        let start = skipped.min(slice.len());
        let taken = length.min(slice.len() - start);
        if taken > 0 {
            part.push(IoSlice::new(&slice[start..start + taken]));
        }
        skipped -= start;
        length -= taken;
    }
    part
}

impl Drop for SendHalf {
    /// The kernel would keep the bytes of a closed socket for minutes, and nobody would pay for them.
    fn drop(&mut self) {
        if self.0.is_drained() || self.0.state.lock().is_stalled {
            return;
        }
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(Arc::clone(&self.0).linger());
        }
    }
}

impl Socket {
    fn options(&self) -> SockRef<'_> {
        SockRef::from(self.half.as_ref())
    }

    /// Gives a buffer a new size. The kernel's receive buffer follows as far as its [`ReceiveBufferExcess`] allows.
    fn resize(&self, state: &mut State, direction: Direction, size: usize) {
        let socket = self.options();
        let former = std::mem::replace(&mut state.buffers[direction as usize].demand.size, size);
        if direction == Direction::Send {
            let granted = kernel::resize(&socket, direction, size);
            state.buffers[direction as usize]
                .demand
                .record_grant(granted.size);
            state.send_room = granted.is_unlocked.then_some(0);
            return;
        }
        let mut old_window = state.leftover.old_window;
        let mut min_size = state.leftover.min_size;
        if size < former {
            old_window = old_window.max(former);
            min_size = min_size.max(former.min(kernel::size_for_two_segments(&socket)));
        }
        let kept = size.max(min_size);
        if old_window > kept {
            kernel::lower_window(&socket, kept);
        } else {
            old_window = 0;
            let granted = kernel::resize(&socket, direction, kept);
            state.buffers[direction as usize]
                .demand
                .record_grant(granted.size);
        }
        let may_overcommit = old_window.max(min_size) > size;
        let counter = &self.permit.buffers.leftovers;
        state.leftover = ReceiveBufferExcess {
            old_window,
            min_size,
            _counted: counter.try_acquire_many(usize::from(may_overcommit)),
        };
    }

    /// The most bytes that the next write may have.
    fn send_room(&self, state: &mut State) -> usize {
        if state.send_room == Some(0) {
            let size = state.buffers[Direction::Send as usize].demand.size;
            state.send_room = Some(kernel::send_room(&self.options(), size));
        }
        state.send_room.unwrap_or(usize::MAX)
    }

    fn is_drained(&self) -> bool {
        kernel::queued(&self.options(), Direction::Send) == 0
    }

    async fn linger(self: Arc<Self>) {
        self.options().shutdown(Shutdown::Write).ok();
        let drained = async {
            while !self.is_drained() {
                time::sleep(LINGER_INTERVAL).await;
            }
        };
        if time::timeout(LINGER_TIMEOUT, drained).await.is_err() {
            self.reset();
        }
    }

    /// Makes reads and writes end, and the kernel discard its bytes. The socket's task may wait for something else, and close it much later.
    pub(super) fn reset(&self) {
        self.half.as_ref().set_zero_linger().ok();
        kernel::disconnect(&self.options());
        self.options().shutdown(Shutdown::Both).ok();
    }

    /// What its buffers hold beyond what it has paid for.
    pub(super) fn overcommit(&self) -> u64 {
        let state = self.state.lock();
        let excess = |direction| {
            let Buffer { demand, memory } = &state.buffers[direction as usize];
            let queued = kernel::queued(&self.options(), direction);
            queued.saturating_sub(demand.size.max(memory.number())) as u64
        };
        excess(Direction::Receive) + state.send_room.map_or(0, |_| excess(Direction::Send))
    }

    /// The sizes that its buffers could use.
    pub(super) fn wanted(&self, now: Instant) -> [usize; 2] {
        let state = self.state.lock();
        state.buffers.each_ref().map(|buffer| buffer.demand.wanted(now))
    }

    /// Shrinks its buffers to what they can use, and to at most `fair_size`. Returns the memory that the kernel has freed.
    pub(super) fn shrink(&self, fair_size: usize, now: Instant) {
        let mut state = self.state.lock();
        for direction in [Direction::Receive, Direction::Send] {
            let demand = state.buffers[direction as usize].demand;
            let size = demand.wanted(now).min(fair_size);
            if size < demand.size {
                self.resize(&mut state, direction, size);
            }
            self.return_unused(&mut state.buffers[direction as usize], direction);
        }
    }

    /// Returns the memory that neither a buffer's size nor its contents need.
    fn return_unused(&self, Buffer { demand, memory }: &mut Buffer, direction: Direction) {
        if memory.number() > charge(demand.size) {
            let queued = kernel::queued(&self.options(), direction);
            memory.shrink_to(charge(demand.size.max(queued)));
        }
    }

    /// Closes the socket if its client has for too long taken too little of a buffer that has shrunk. Returns whether this call did.
    pub(super) fn close_if_stalled(&self, now: Instant) -> bool {
        let state = &mut *self.state.lock();
        let Buffer { demand, memory } = &state.buffers[Direction::Send as usize];
        let blocks_others = memory.number() > charge(demand.size);
        if state.is_stalled || !state.stall_timeout.record(now, blocks_others, state.sent) {
            return false;
        }
        state.is_stalled = true;
        self.reset();
        true
    }

    /// Call this when nobody wants memory any more.
    pub(super) fn reset_stall_timeout(&self) {
        self.state.lock().stall_timeout.record(Instant::now(), false, 0);
    }
}
