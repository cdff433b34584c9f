//! The receiving side of a UDP socket: reads GRO batches, and waits until the socket is ready.

use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::UdpSocket;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use quinn_udp::{BATCH_SIZE, RecvMeta};

use crate::Sender;
use crate::buffers::Buffers;
#[cfg(target_os = "linux")]
use crate::epoll::Watched;
#[cfg(not(target_os = "linux"))]
use crate::portable::Watched;

/// Target size of one read, in bytes. They should still be in the processor's cache when they are decrypted.
const READ_AT_ONCE: usize = 128 << 10;
/// Minimum time between two logged receive errors.
const ERROR_INTERVAL: Duration = Duration::from_secs(1);

thread_local! {
    /// The sockets of a thread share their buffers, since a program may have hundreds of connections with a socket each.
    static BUFFERS: RefCell<Buffers> = RefCell::default();
}

/// Datagrams from one sender that the kernel has returned in one piece.
#[derive(Debug)]
pub struct GroBatch {
    /// Where it came from, and the size of its datagrams.
    pub meta: RecvMeta,
    /// The datagrams, one after the other.
    pub bytes: BytesMut,
}

/// A UDP socket on a tokio runtime.
#[derive(Debug)]
pub struct Socket {
    sender: Arc<Sender>,
    watched: Watched,
    /// How many GRO batches the next read asks for.
    asks_for: Cell<usize>,
    error_logged: Cell<Option<Instant>>,
}

impl Socket {
    /// Registers a socket with the current runtime.
    ///
    /// # Errors
    /// The system refuses to configure or register the socket.
    pub fn new(socket: UdpSocket) -> io::Result<Self> {
        let sender = Arc::new(Sender::new(socket)?);
        Ok(Self {
            watched: Watched::new(&sender.socket)?,
            sender,
            asks_for: Cell::new(next_read(&[])),
            error_logged: Cell::default(),
        })
    }

    /// Lets the current runtime watch the socket instead of its former one. The caller has to poll it again.
    ///
    /// # Errors
    /// The system refuses to register the socket, which then stays with its former runtime.
    pub fn move_to_current_runtime(&mut self) -> io::Result<()> {
        self.watched = Watched::new(&self.sender.socket)?;
        Ok(())
    }

    /// The half that sends.
    pub const fn sender(&self) -> &Arc<Sender> {
        &self.sender
    }

    /// Waits until the send buffer, which was found full, may have free space.
    ///
    /// # Errors
    /// The system refuses to watch the socket.
    pub fn poll_writable(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.watched.poll_writable(cx)
    }

    /// Cancels a pending [`Self::poll_writable`].
    pub fn stop_waiting_until_writable(&mut self) {
        #[cfg(target_os = "linux")]
        self.watched.stop_waiting_until_writable();
    }

    /// Reads once, as soon as the runtime reports the socket as readable. This may add no batch at all.
    ///
    /// # Errors
    /// The runtime ends.
    pub fn poll_receive(
        &self,
        cx: &mut Context<'_>,
        gro_batches: &mut Vec<GroBatch>,
    ) -> Poll<io::Result<()>> {
        self.watched.poll_read(cx, || self.receive(gro_batches))
    }

    /// Reads once without asking the runtime, and returns whether that has left the socket empty.
    pub fn receive(&self, gro_batches: &mut Vec<GroBatch>) -> bool {
        let asked = self.asks_for.get();
        match BUFFERS.with_borrow_mut(|buffers| self.read(buffers, asked, gro_batches)) {
            // This saves the further call that would only say that nothing is left.
            Ok(count) => count < asked,
            Err(error) if error.kind() == ErrorKind::WouldBlock => true,
            // Datagrams may be queued behind the error.
            Err(error) => {
                self.log(&error);
                false
            }
        }
    }

    fn read(
        &self,
        buffers: &mut Buffers,
        asked: usize,
        gro_batches: &mut Vec<GroBatch>,
    ) -> io::Result<usize> {
        let mut free = buffers.first(asked).iter_mut();
        let mut slices: [_; BATCH_SIZE] =
            std::array::from_fn(|_| IoSliceMut::new(free.next().map_or(&mut [], |buffer| &mut buffer[..])));
        let mut metas = [RecvMeta::default(); BATCH_SIZE];
        let Sender { socket, state } = &*self.sender;
        let count = state.recv((&**socket).into(), &mut slices[..asked], &mut metas)?;
        self.asks_for.set(next_read(&metas[..count]));
        gro_batches.extend(metas[..count].iter().enumerate().map(|(index, &meta)| GroBatch {
            meta,
            bytes: buffers.take(index, meta.len),
        }));
        Ok(count)
    }

    fn log(&self, error: &io::Error) {
        if self
            .error_logged
            .get()
            .is_none_or(|logged| logged.elapsed() >= ERROR_INTERVAL)
        {
            self.error_logged.set(Some(Instant::now()));
            tracing::warn!(%error, "cannot read from a UDP socket, which is tried again");
        }
    }
}

/// How many GRO batches to ask for after these. It is at least two, because only a read that gets less than it asked for shows that
/// the socket is empty.
fn next_read(read: &[RecvMeta]) -> usize {
    let bytes: usize = read.iter().map(|meta| meta.len).sum();
    let fit_the_cache = READ_AT_ONCE * read.len() / bytes.max(1);
    let wanted = fit_the_cache.min(4 * read.len()).max(2);
    wanted.min(BATCH_SIZE)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::future::poll_fn;

    use super::*;

    fn bound() -> UdpSocket {
        UdpSocket::bind("127.0.0.1:0").unwrap()
    }

    async fn receive(socket: &Socket, count: usize) -> Vec<GroBatch> {
        let mut gro_batches = Vec::new();
        while gro_batches.len() < count {
            let read = poll_fn(|cx| socket.poll_receive(cx, &mut gro_batches));
            tokio::time::timeout(Duration::from_secs(10), read)
                .await
                .unwrap()
                .unwrap();
        }
        gro_batches
    }

    #[test]
    fn reads_stay_within_the_cache_and_see_the_end() {
        let after = |len: usize, count| {
            next_read(&vec![
                RecvMeta {
                    len,
                    ..RecvMeta::default()
                };
                count
            ])
        };
        assert_eq!(after(100, 16), BATCH_SIZE);
        assert_eq!(after(32 << 10, 8), 4);
        assert_eq!(after(65_000, 32), 2);
        assert_eq!(after(0, 1), 4);
        assert_eq!(after(0, 0), 2);
    }

    #[tokio::test]
    async fn everything_is_read_however_much_came_at_once() {
        let socket = bound();
        let sender = bound();
        sender.connect(socket.local_addr().unwrap()).unwrap();
        let socket = Socket::new(socket).unwrap();
        for count in [1, 2, 4, 31, 32, 33, 64, 65].repeat(10) {
            for number in 0..count {
                sender.send(&[number]).unwrap();
            }
            let mut numbers: Vec<u8> = receive(&socket, count.into())
                .await
                .iter()
                .map(|gro_batch| gro_batch.bytes[0])
                .collect();
            numbers.sort_unstable();
            assert!(numbers.into_iter().eq(0..count));
        }
    }

    #[tokio::test]
    async fn what_comes_after_a_receive_error_is_read() {
        let socket = bound();
        let peer = bound();
        let here = socket.local_addr().unwrap();
        let there = peer.local_addr().unwrap();
        socket.connect(there).unwrap();
        // The peer refuses the datagram, because it takes only what comes from itself.
        peer.connect(there).unwrap();
        socket.send(b"datagram").unwrap();
        peer.connect(here).unwrap();
        peer.send(b"datagram").unwrap();
        let socket = Socket::new(socket).unwrap();
        receive(&socket, 1).await;
        assert!(socket.error_logged.get().is_some());
    }
}
