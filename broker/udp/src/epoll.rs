//! Waits until a UDP socket is readable or writable, on Linux.
//!
//! Tokio registers its sockets for reading and writing. So each datagram that was sent wakes the thread, because the send buffer
//! has free space again, although nobody waits for that. This socket is registered for writing only while the send buffer is full.

use std::io;
use std::net::UdpSocket;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

pub(crate) type Registration<T> = AsyncFd<Arc<T>>;

/// A socket that the runtime watches.
#[derive(Debug)]
pub(crate) struct Watched {
    reading: Registration<UdpSocket>,
    /// A second descriptor of the socket, because epoll takes each only once.
    writing: Option<Registration<UdpSocket>>,
}

impl Watched {
    pub(crate) fn new(socket: &Arc<UdpSocket>) -> io::Result<Self> {
        Ok(Self {
            reading: register(Arc::clone(socket), Interest::READABLE)?,
            writing: None,
        })
    }

    /// Calls `read` once the socket is readable. `read` returns whether it has left the socket empty.
    pub(crate) fn poll_read(
        &self,
        cx: &mut Context<'_>,
        read: impl FnOnce() -> bool,
    ) -> Poll<io::Result<()>> {
        let mut readable = ready!(self.reading.poll_read_ready(cx))?;
        if read() {
            readable.clear_ready();
        }
        Poll::Ready(Ok(()))
    }

    /// Waits until the send buffer, which was found full, may have free space.
    pub(crate) fn poll_writable(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let writing = match &mut self.writing {
            Some(writing) => writing,
            none => none.insert(register(
                Arc::new(self.reading.get_ref().try_clone()?),
                Interest::WRITABLE,
            )?),
        };
        let writable = ready!(writing.poll_write_ready(cx)).map(drop);
        self.writing = None;
        Poll::Ready(writable)
    }

    pub(crate) fn stop_waiting_until_writable(&mut self) {
        self.writing = None;
    }
}

#[allow(
    unsafe_code,
    reason = "tokio takes the caller's word that a descriptor is owned"
)]
pub(crate) fn register<T: AsRawFd + Into<OwnedFd>>(
    file: Arc<T>,
    interest: Interest,
) -> io::Result<Registration<T>> {
    // SAFETY: `T` is `UdpSocket` or `OwnedFd`. Both own a descriptor that is the same and open for as long as they live.
    let registered = unsafe { AsyncFd::register_with_interest(file, interest) };
    registered.map_err(io::Error::from)
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;

    use super::*;

    /// Whether any epoll instance of this process watches the descriptor for writing.
    fn is_watched_for_writing(socket: &UdpSocket) -> bool {
        const EPOLLOUT: u64 = 4;
        let descriptor = socket.as_raw_fd().to_string();
        std::fs::read_dir("/proc/self/fdinfo").unwrap().any(|file| {
            // Other tests close their files meanwhile.
            let text = std::fs::read_to_string(file.unwrap().path()).unwrap_or_default();
            let words: Vec<&str> = text.split_whitespace().collect();
            words.windows(4).any(|words| {
                words[..3] == ["tfd:", &descriptor, "events:"]
                    && u64::from_str_radix(words[3], 16).unwrap() & EPOLLOUT != 0
            })
        })
    }

    #[tokio::test]
    async fn a_socket_is_watched_for_writing_only_while_a_sender_waits() {
        let mut watched = Watched::new(&UdpSocket::bind("127.0.0.1:0").unwrap().into()).unwrap();
        for gives_up in [false, true, false] {
            assert!(!is_watched_for_writing(watched.reading.get_ref()));
            assert!(watched.writing.is_none());
            assert!(
                watched
                    .poll_writable(&mut Context::from_waker(Waker::noop()))
                    .is_pending()
            );
            assert!(is_watched_for_writing(
                watched.writing.as_ref().unwrap().get_ref()
            ));
            if gives_up {
                watched.stop_waiting_until_writable();
            } else {
                poll_fn(|cx| watched.poll_writable(cx)).await.unwrap();
            }
        }
    }
}
