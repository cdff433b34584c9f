//! Waits for a socket on other systems than Linux, by tokio's own socket. The methods are those of `epoll.rs`.

use std::io::{self, ErrorKind};
use std::task::{Context, Poll, ready};

use tokio::io::Interest;
use tokio::net::UdpSocket;

/// A socket that the runtime watches.
#[derive(Debug)]
pub(crate) struct Watched(UdpSocket);

impl Watched {
    pub(crate) fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        UdpSocket::from_std(socket).map(Self)
    }

    pub(crate) fn socket(&self) -> &UdpSocket {
        &self.0
    }

    pub(crate) fn poll_read(
        &self,
        cx: &mut Context<'_>,
        read: impl FnOnce() -> bool,
    ) -> Poll<io::Result<()>> {
        ready!(self.0.poll_recv_ready(cx))?;
        self.forget_readiness_if(Interest::READABLE, read);
        Poll::Ready(Ok(()))
    }

    pub(crate) fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.0.poll_send_ready(cx))?;
        self.forget_readiness_if(Interest::WRITABLE, || true);
        Poll::Ready(Ok(()))
    }

    fn forget_readiness_if(&self, interest: Interest, is_used_up: impl FnOnce() -> bool) {
        let attempt = || {
            if is_used_up() {
                Err(ErrorKind::WouldBlock.into())
            } else {
                Ok(())
            }
        };
        self.0.try_io(interest, attempt).ok();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;

    use super::*;

    #[tokio::test]
    async fn an_empty_socket_is_not_read_until_a_datagram_comes() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_nonblocking(true).unwrap();
        let mut watched = Watched::new(socket.try_clone().unwrap()).unwrap();
        poll_fn(|cx| watched.poll_room(cx)).await.unwrap();
        for _ in 0..3 {
            assert!(
                watched
                    .poll_read(&mut Context::from_waker(Waker::noop()), || true)
                    .is_pending()
            );
            socket
                .send_to(b"x", watched.socket().local_addr().unwrap())
                .unwrap();
            poll_fn(|cx| watched.poll_read(cx, || socket.recv(&mut [0]).is_ok()))
                .await
                .unwrap();
        }
    }
}
