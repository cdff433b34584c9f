//! The two halves of a TCP connection that carries datagrams. Neither ever waits.

use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut};
use felix_udp::{GroBatch, RecvMeta};
use quinn_proto::{ConnectionError, TransportError, TransportErrorCode};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use super::framing::{Deframer, LENGTH_BYTES, MAX_DATAGRAM_BYTES, encode_length};
use crate::lock;

/// Maximum bytes that wait for space in the socket: the rest of one datagram, and the small ones with which a connection closes.
const MAX_UNWRITTEN_BYTES: usize = MAX_DATAGRAM_BYTES as usize + (2 << 10);
/// The socket counts as full when the kernel holds this many bytes that it has not sent. Further data waits in its QUIC stream, where
/// it is in the budget, and where other streams can overtake it.
pub const MAX_UNSENT_BYTES: u32 = 128 << 10;

/// The sending half of a socket. A server implements this to size the socket's buffers by what passes through them.
pub trait SendHalf: Send + Sync {
    /// The socket.
    fn stream(&self) -> &TcpStream;

    /// Writes as much as the socket takes without waiting.
    ///
    /// # Errors
    /// The socket takes nothing, or the connection has ended.
    fn try_send(&self, slices: &[IoSlice<'_>]) -> io::Result<usize>;

    /// Is told of the bytes that were read from the socket.
    fn record_read(&self, _bytes: usize) {}
}

impl SendHalf for OwnedWriteHalf {
    fn stream(&self) -> &TcpStream {
        self.as_ref()
    }

    fn try_send(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        try_send(self.as_ref(), slices, 0)
    }
}

/// Writes once without waiting, with further `flags` of `sendmsg`.
///
/// # Errors
/// The socket takes nothing, or the connection has ended.
pub fn try_send(stream: &TcpStream, slices: &[IoSlice<'_>], flags: i32) -> io::Result<usize> {
    // A program that has not ignored SIGPIPE must survive a closed connection. Other systems set that on the socket.
    #[cfg(target_os = "linux")]
    let flags = flags | rustix::net::SendFlags::NOSIGNAL.bits().cast_signed();
    // Linux refuses more slices.
    let slices = &slices[..slices.len().min(1024)];
    let send = || SockRef::from(stream).send_vectored_with_flags(slices, flags);
    stream.try_io(Interest::WRITABLE, send)
}

/// Configures a socket and splits it. `received` is what was read from it already, which must be less than a datagram.
pub(crate) fn split<S: SendHalf + 'static>(
    stream: TcpStream,
    received: &[u8],
    wrap: impl FnOnce(OwnedWriteHalf) -> S,
) -> io::Result<(Reader, Writer)> {
    stream.set_nodelay(true)?;
    #[cfg(target_os = "linux")]
    {
        // Sandboxes may lack these options, and the connection works without them.
        let socket = SockRef::from(&stream);
        socket.set_tcp_notsent_lowat(MAX_UNSENT_BYTES).ok();
        // The kernel would keep the unsent bytes of a closed socket for minutes.
        socket.set_tcp_user_timeout(Some(crate::IDLE_TIMEOUT)).ok();
    }
    let mut deframer = Deframer::default();
    deframer
        .read(|buffer| buffer.extend_from_slice(received), drop)
        .map_err(io::Error::other)?;
    let peer = stream.peer_addr()?;
    let (reading, writing) = stream.into_split();
    let writing: Arc<dyn SendHalf> = Arc::new(wrap(writing));
    let reader = Reader {
        socket: reading,
        send_half: Arc::clone(&writing),
        peer,
        deframer,
    };
    let writer = Writer {
        socket: writing,
        unwritten: Mutex::default(),
    };
    Ok((reader, writer))
}

/// The receiving half, which the driver owns.
pub(crate) struct Reader {
    socket: OwnedReadHalf,
    send_half: Arc<dyn SendHalf>,
    peer: SocketAddr,
    deframer: Deframer,
}

impl Reader {
    /// Reads once, and adds each complete datagram as a batch of its own. An error says why the TCP connection is over; datagrams
    /// that came before that may have been added.
    pub(crate) fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        batches: &mut Vec<GroBatch>,
    ) -> Poll<Result<(), ConnectionError>> {
        let read = self.deframer.read(
            |buffer| pin!(self.socket.read_buf(buffer)).poll(cx),
            |bytes| {
                let meta = RecvMeta {
                    addr: self.peer,
                    len: bytes.len(),
                    stride: bytes.len(),
                    ..RecvMeta::default()
                };
                batches.push(GroBatch { meta, bytes });
            },
        );
        let read = read.map_err(|bad_length| TransportError {
            reason: bad_length.to_string(),
            ..TransportErrorCode::PROTOCOL_VIOLATION.into()
        })?;
        Poll::Ready(match ready!(read) {
            Ok(bytes @ 1..) => {
                self.send_half.record_read(bytes);
                Ok(())
            }
            Err(error) if error.kind() == ErrorKind::TimedOut => Err(ConnectionError::TimedOut),
            Ok(0) | Err(_) => Err(ConnectionError::Reset),
        })
    }
}

/// The sending half, which any thread may use.
pub(crate) struct Writer {
    socket: Arc<dyn SendHalf>,
    /// What the socket has not taken yet. It has no capacity while it is empty.
    unwritten: Mutex<Vec<u8>>,
}

impl Writer {
    /// Whether bytes wait for space in the socket. Only [`Self::poll_flush`] ends that.
    pub(crate) fn is_full(&self) -> bool {
        !lock(&self.unwritten).is_empty()
    }

    /// Sends a datagram, and keeps what the socket does not take. If the socket was full already, the datagram may be dropped.
    pub(crate) fn send(&self, datagram: &[u8]) {
        let length = encode_length(datagram);
        let mut unwritten = lock(&self.unwritten);
        let mut rest = Buf::chain(&length[..], datagram);
        if unwritten.is_empty() {
            rest.advance(self.write(&[IoSlice::new(&length), IoSlice::new(datagram)]));
        } else if unwritten.len() + LENGTH_BYTES + datagram.len() > MAX_UNWRITTEN_BYTES {
            return;
        }
        unwritten.reserve_exact(rest.remaining());
        unwritten.put(rest);
    }

    /// Writes the bytes that wait, as the socket gets space. Returns whether the socket was full and no longer is.
    pub(crate) fn poll_flush(&self, cx: &mut Context<'_>) -> bool {
        let mut unwritten = lock(&self.unwritten);
        while !unwritten.is_empty()
            && matches!(self.socket.stream().poll_write_ready(cx), Poll::Ready(Ok(())))
        {
            let written = self.write(&[IoSlice::new(&unwritten)]);
            if written == unwritten.len() {
                *unwritten = Vec::new();
                return true;
            }
            unwritten.drain(..written);
        }
        false
    }

    /// Returns how many bytes are done with. After an error that is all of them: the reader reports the end of the connection, once
    /// it has read the peer's last datagrams, which may say why.
    fn write(&self, slices: &[IoSlice<'_>]) -> usize {
        match self.socket.try_send(slices) {
            Ok(written) => written,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => 0,
            Err(_) => {
                // The reader must see an end, because the bytes after a gap would be misread.
                SockRef::from(self.socket.stream())
                    .shutdown(std::net::Shutdown::Both)
                    .ok();
                slices.iter().map(|slice| slice.len()).sum()
            }
        }
    }
}
