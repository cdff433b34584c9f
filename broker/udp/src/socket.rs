//! One socket, registered for reading; for writing only while that has to be waited for.

use std::fmt;
use std::future::Future;
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use quinn::udp::{BATCH_SIZE, RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncUdpSocket, UdpPoller};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time;

/// Wait for room where the system cannot tell of it.
const UNTOLD: Duration = Duration::from_millis(1);
/// Receive errors are said at most so often.
const ERROR_INTERVAL: Duration = Duration::from_secs(1);

/// About so many bytes are read at once: they should still be in the processor's cache when they are decrypted.
const READ_AT_ONCE: usize = 128 << 10;

/// See the module.
#[derive(Debug)]
pub(crate) struct Socket {
    state: UdpSocketState,
    io: Handle,
    /// The kernel took no more when something was sent last.
    is_full: AtomicBool,
    /// The same socket once more: epoll takes a descriptor only once, and to wait must not need a new one.
    second: Arc<UdpSocket>,
    /// The second handle, registered for writing while somebody waits for room.
    room: Mutex<Weak<Handle>>,
    /// How many messages the next read asks for.
    asks_for: AtomicUsize,
    /// When it was last said that something could not be read.
    error_told: Mutex<Option<Instant>>,
}

type Handle = AsyncFd<Arc<UdpSocket>>;

/// Somebody's share in the registration for writing.
struct Room<'a> {
    handle: Option<Arc<Handle>>,
    of: &'a Socket,
}

impl Drop for Room<'_> {
    fn drop(&mut self) {
        // Under the lock, so that the last one is no longer registered when the next wants to be.
        let _locked = self.of.lock_room();
        self.handle = None;
    }
}

impl Socket {
    /// To be called on the runtime that it is read on.
    pub(crate) fn new(socket: UdpSocket) -> io::Result<Self> {
        Ok(Self {
            state: UdpSocketState::new((&socket).into())?,
            second: Arc::new(socket.try_clone()?),
            io: register(Arc::new(socket), Interest::READABLE)?,
            is_full: AtomicBool::new(false),
            room: Mutex::default(),
            asks_for: AtomicUsize::new(BATCH_SIZE),
            error_told: Mutex::default(),
        })
    }

    /// Nothing was sent. Where somebody waits, that handle may have been told of room that is gone by now; it forgets so when it
    /// is full `again`, unless there was room once more meanwhile.
    fn note_full(&self, again: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let handle = self.lock_room().upgrade();
        let room = Room { handle, of: self };
        let sent = match &room.handle {
            Some(handle) => handle.try_io(Interest::WRITABLE, |_| again()),
            None => Err(ErrorKind::WouldBlock.into()),
        };
        if is_full(&sent) {
            self.is_full.store(true, Relaxed);
        }
        sent
    }

    fn lock_room(&self) -> MutexGuard<'_, Weak<Handle>> {
        self.room.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The handle that is told of room, shared by all who wait.
    fn ask_for_room(&self) -> io::Result<Room<'_>> {
        let mut room = self.lock_room();
        let handle = match room.upgrade() {
            Some(handle) => handle,
            None => Arc::new(register(Arc::clone(&self.second), Interest::WRITABLE)?),
        };
        *room = Arc::downgrade(&handle);
        Ok(Room {
            handle: Some(handle),
            of: self,
        })
    }

    fn note_receive_error(&self, error: &io::Error) {
        let now = Instant::now();
        let mut told = self.error_told.lock().unwrap_or_else(PoisonError::into_inner);
        if told.is_none_or(|told| now.duration_since(told) >= ERROR_INTERVAL) {
            *told = Some(now);
            tracing::warn!(%error, "cannot read from a UDP socket, which is tried again");
        }
    }

    async fn until_told(&self) -> io::Result<()> {
        let room = self.ask_for_room()?;
        if let Some(handle) = &room.handle {
            handle.writable().await?.retain_ready();
        }
        Ok(())
    }

    async fn wait_for_room(self: Arc<Self>) {
        if self.until_told().await.is_err() {
            // QUIC would take an error for the end of the connection, and tell nobody. There will be room in a while.
            time::sleep(UNTOLD).await;
        }
        // If it is full again, the next one who sends finds out.
        self.is_full.store(false, Relaxed);
    }
}

#[allow(
    unsafe_code,
    reason = "tokio takes the caller's word that a descriptor is owned"
)]
fn register(socket: Arc<UdpSocket>, interest: Interest) -> io::Result<Handle> {
    // SAFETY: a `UdpSocket` owns its descriptor, which is the same and open for as long as it lives.
    let registered = unsafe { AsyncFd::register_with_interest(socket, interest) };
    registered.map_err(io::Error::from)
}

/// How many messages to ask for after these. Never one alone: only a read that gets less than it asked for shows that there is
/// no more.
fn next_read(read: &[RecvMeta]) -> usize {
    let bytes: usize = read.iter().map(|meta| meta.len).sum();
    (READ_AT_ONCE / (bytes / read.len().max(1)).max(1)).clamp(2, BATCH_SIZE)
}

fn is_full(sent: &io::Result<()>) -> bool {
    matches!(sent, Err(error) if error.kind() == ErrorKind::WouldBlock)
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Poller {
            socket: self,
            waiting: None,
        })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let send = || self.state.send(self.io.get_ref().into(), transmit);
        let sent = send();
        if is_full(&sent) {
            self.note_full(send)
        } else {
            sent
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let asked = self.asks_for.load(Relaxed).min(buffers.len());
        let buffers = &mut buffers[..asked];
        loop {
            let mut readable = ready!(self.io.poll_read_ready(cx))?;
            match self.state.recv(self.io.get_ref().into(), buffers, meta) {
                Ok(count) => {
                    if count < asked {
                        // There was no more. What comes from here on is told anew.
                        readable.clear_ready();
                    }
                    self.asks_for.store(next_read(&meta[..count]), Relaxed);
                    return Poll::Ready(Ok(count));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => readable.clear_ready(),
                // It does not end the endpoint: what came meanwhile is behind it. Each round costs the task some of its budget,
                // so that it yields however long this lasts.
                Err(error) => self.note_receive_error(&error),
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.io.get_ref().local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }
}

/// One connection's wait for room.
struct Poller {
    socket: Arc<Socket>,
    waiting: Option<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>,
}

impl UdpPoller for Poller {
    fn poll_writable(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.waiting.is_none() && !this.socket.is_full.load(Relaxed) {
            return Poll::Ready(Ok(()));
        }
        let socket = &this.socket;
        let waiting = this
            .waiting
            .get_or_insert_with(|| Box::pin(socket.clone().wait_for_room()));
        ready!(waiting.as_mut().poll(cx));
        this.waiting = None;
        Poll::Ready(Ok(()))
    }
}

impl fmt::Debug for Poller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Poller").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::os::fd::AsRawFd;
    use std::task::Waker;

    use super::*;

    /// Of what comes at once.
    const DEADLINE: Duration = Duration::from_secs(10);
    /// `EPOLLOUT`
    const FOR_WRITING: u64 = 4;

    fn bound() -> UdpSocket {
        UdpSocket::bind("127.0.0.1:0").unwrap()
    }

    /// As if the kernel took no more, however often it is asked.
    fn fill(socket: &Socket) {
        let sent = socket.note_full(|| Err(ErrorKind::WouldBlock.into()));
        assert!(is_full(&sent));
    }

    /// Whether epoll is asked to tell that a descriptor may be written. It must be registered.
    fn is_watched_for_writing(descriptor: i32) -> bool {
        let mut found = Vec::new();
        for file in std::fs::read_dir("/proc/self/fdinfo").unwrap() {
            // Other tests close theirs meanwhile.
            let Ok(text) = std::fs::read_to_string(file.unwrap().path()) else {
                continue;
            };
            let words: Vec<&str> = text.split_whitespace().collect();
            found.extend(words.windows(4).filter_map(|words| match words {
                ["tfd:", number, "events:", events] if *number == descriptor.to_string() => {
                    Some(u64::from_str_radix(events, 16).unwrap())
                }
                _ => None,
            }));
        }
        assert!(!found.is_empty(), "not registered");
        found.iter().any(|events| events & FOR_WRITING != 0)
    }

    #[test]
    fn reads_stay_within_the_cache_and_see_the_end() {
        let read = |bytes: usize, count| {
            next_read(&vec![
                RecvMeta {
                    len: bytes,
                    ..RecvMeta::default()
                };
                count
            ])
        };
        assert_eq!(read(100, 3), BATCH_SIZE);
        assert_eq!(read(32 << 10, 8), 4);
        assert_eq!(read(65_000, 32), 2);
        assert_eq!(read(0, 1), BATCH_SIZE);
    }

    #[tokio::test]
    async fn nobody_is_woken_by_what_was_sent() {
        let socket = Socket::new(bound()).unwrap();
        assert!(!is_watched_for_writing(socket.io.as_raw_fd()));
    }

    #[tokio::test]
    async fn who_finds_it_full_waits_for_room_and_for_no_longer() {
        let socket = Arc::new(Socket::new(bound()).unwrap());
        let (mut one, mut other) = (
            socket.clone().create_io_poller(),
            socket.clone().create_io_poller(),
        );
        poll_fn(|cx| one.as_mut().poll_writable(cx)).await.unwrap();
        assert!(
            socket.room.lock().unwrap().upgrade().is_none(),
            "nothing is registered without need"
        );
        fill(&socket);
        let mut cx = Context::from_waker(Waker::noop());
        assert!(one.as_mut().poll_writable(&mut cx).is_pending());
        assert!(other.as_mut().poll_writable(&mut cx).is_pending());
        let room = socket.room.lock().unwrap().upgrade().unwrap();
        assert!(is_watched_for_writing(room.as_raw_fd()));
        assert!(!is_watched_for_writing(socket.io.as_raw_fd()));
        poll_fn(|cx| one.as_mut().poll_writable(cx)).await.unwrap();
        poll_fn(|cx| other.as_mut().poll_writable(cx)).await.unwrap();
        assert!(!socket.is_full.load(Relaxed));
        // What was told of the former time does not count for the next, as long as somebody holds it.
        fill(&socket);
        assert!(one.as_mut().poll_writable(&mut cx).is_pending());
        drop(room);
        // What has left makes room.
        let sent = socket
            .io
            .get_ref()
            .send_to(b"datagram", socket.local_addr().unwrap());
        sent.unwrap();
        poll_fn(|cx| one.as_mut().poll_writable(cx)).await.unwrap();
        assert!(
            socket.room.lock().unwrap().upgrade().is_none(),
            "it is registered no longer than need be"
        );
    }

    #[tokio::test]
    async fn all_who_wait_share_one_registration() {
        const POLLERS: usize = 100;
        let socket = Arc::new(Socket::new(bound()).unwrap());
        let mut pollers: Vec<_> = (0..POLLERS).map(|_| socket.clone().create_io_poller()).collect();
        let mut cx = Context::from_waker(Waker::noop());
        for _ in 0..3 {
            // Each finds it full by itself, while others wait already.
            for poller in &mut pollers {
                fill(&socket);
                assert!(poller.as_mut().poll_writable(&mut cx).is_pending());
            }
            assert_eq!(socket.lock_room().strong_count(), POLLERS);
            for poller in &mut pollers {
                poll_fn(|cx| poller.as_mut().poll_writable(cx)).await.unwrap();
            }
            assert_eq!(socket.lock_room().strong_count(), 0);
        }
    }

    #[tokio::test]
    async fn who_cannot_be_told_of_room_tries_again_by_and_by() {
        let socket = Arc::new(Socket::new(bound()).unwrap());
        // Epoll takes a descriptor only once.
        let _taken = register(Arc::clone(&socket.second), Interest::WRITABLE).unwrap();
        assert!(socket.ask_for_room().is_err());
        let mut poller = socket.clone().create_io_poller();
        fill(&socket);
        let mut cx = Context::from_waker(Waker::noop());
        assert!(poller.as_mut().poll_writable(&mut cx).is_pending());
        poll_fn(|cx| poller.as_mut().poll_writable(cx)).await.unwrap();
        assert!(!socket.is_full.load(Relaxed));
    }

    #[tokio::test]
    async fn who_finds_it_full_tries_again_only_if_told_of_room() {
        let socket = Arc::new(Socket::new(bound()).unwrap());
        let (mut one, mut other) = (
            socket.clone().create_io_poller(),
            socket.clone().create_io_poller(),
        );
        let mut cx = Context::from_waker(Waker::noop());
        let unasked = || panic!("nobody was told of room");
        assert!(is_full(&socket.note_full(unasked)));
        assert!(one.as_mut().poll_writable(&mut cx).is_pending());
        assert!(other.as_mut().poll_writable(&mut cx).is_pending());
        assert!(is_full(&socket.note_full(unasked)));
        poll_fn(|cx| one.as_mut().poll_writable(cx)).await.unwrap();
        socket.note_full(|| Ok(())).unwrap();
        assert!(!socket.is_full.load(Relaxed));
        fill(&socket);
        assert!(one.as_mut().poll_writable(&mut cx).is_pending());
        assert!(is_full(&socket.note_full(unasked)));
    }

    /// Reads until nothing is there, into more buffers than the kernel is asked to fill at once; how many datagrams at each read.
    fn read(socket: &Socket, cx: &mut Context<'_>) -> Vec<usize> {
        let mut memory = [[0; 16]; 2 * BATCH_SIZE];
        let mut buffers = memory.each_mut().map(|buffer| IoSliceMut::new(buffer));
        let mut meta = [RecvMeta::default(); 2 * BATCH_SIZE];
        let mut reads = Vec::new();
        while let Poll::Ready(count) = socket.poll_recv(cx, &mut buffers, &mut meta) {
            reads.push(count.unwrap());
        }
        reads
    }

    /// Reads until so many datagrams have come.
    async fn read_all(socket: &Socket, datagrams: usize) {
        let mut left = datagrams;
        let all = poll_fn(|cx| {
            left -= read(socket, cx).iter().sum::<usize>();
            if left == 0 { Poll::Ready(()) } else { Poll::Pending }
        });
        time::timeout(DEADLINE, all).await.expect("all are read");
    }

    #[tokio::test]
    async fn everything_is_read_however_much_came_at_once() {
        let socket = Socket::new(bound()).unwrap();
        let sender = bound();
        for round in 0..100 {
            let datagrams = [1, 31, 32, 33, 64, 65][round % 6];
            for _ in 0..datagrams {
                sender.send_to(b"datagram", socket.local_addr().unwrap()).unwrap();
            }
            read_all(&socket, datagrams).await;
        }
    }

    #[tokio::test]
    async fn what_comes_after_a_receive_error_is_read() {
        let (socket, peer) = (bound(), bound());
        let (here, there) = (socket.local_addr().unwrap(), peer.local_addr().unwrap());
        socket.connect(there).unwrap();
        // Refused: the peer takes only what comes from itself.
        peer.connect(there).unwrap();
        socket.send(b"datagram").unwrap();
        peer.connect(here).unwrap();
        peer.send(b"datagram").unwrap();
        let socket = Socket::new(socket).unwrap();
        read_all(&socket, 1).await;
        assert!(socket.error_told.lock().unwrap().is_some());
    }
}
