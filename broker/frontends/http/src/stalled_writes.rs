//! Ends a connection whose client does not read its response.

use std::{
    io,
    io::{ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use felix_broker_service::sockets::{MIN_BLOCKING_THROUGHPUT, StallTimeout};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{self, Instant, Interval},
};

/// How long a client may read nothing.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long it may read slowly while the memory for readers is short.
const TIMEOUT_WHILE_SHORT: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A socket whose writes fail once they have stalled. `is_short` tells whether others need the memory of the response.
pub(crate) struct WriteTimeout<S, F> {
    stream: S,
    is_short: F,
    written: u64,
    /// Set from the first blocked write until the next flush.
    blocked: Option<Box<StallTimers>>,
}

struct StallTimers {
    checks: Interval,
    always: StallTimeout,
    while_short: StallTimeout,
}

impl<S, F: Fn() -> bool> WriteTimeout<S, F> {
    pub(crate) const fn new(stream: S, is_short: F) -> Self {
        Self {
            stream,
            is_short,
            written: 0,
            blocked: None,
        }
    }

    fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let blocked = self.blocked.get_or_insert_with(|| {
            Box::new(StallTimers {
                checks: time::interval(CHECK_INTERVAL),
                always: StallTimeout::new(TIMEOUT, 1),
                while_short: StallTimeout::new(TIMEOUT_WHILE_SHORT, MIN_BLOCKING_THROUGHPUT),
            })
        });
        loop {
            ready!(blocked.checks.poll_tick(cx));
            let now = Instant::now();
            if blocked.always.record(now, true, self.written)
                || blocked.while_short.record(now, (self.is_short)(), self.written)
            {
                return Poll::Ready(io::Error::new(ErrorKind::TimedOut, "the client reads too slowly"));
            }
        }
    }
}

impl<S: AsyncRead + Unpin, F: Unpin> AsyncRead for WriteTimeout<S, F> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin, F: Fn() -> bool + Unpin> AsyncWrite for WriteTimeout<S, F> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match Pin::new(&mut self.stream).poll_write_vectored(cx, slices)? {
            Poll::Ready(bytes) => {
                self.written += bytes as u64;
                Poll::Ready(Ok(bytes))
            }
            Poll::Pending => self.poll_stalled(cx).map(Err),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if Pin::new(&mut self.stream).poll_flush(cx)?.is_pending() {
            return self.poll_stalled(cx).map(Err);
        }
        self.blocked = None;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_shutdown(cx) {
            Poll::Pending => self.poll_stalled(cx).map(Err),
            done @ Poll::Ready(_) => done,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    /// The seconds after which a write of 1 MiB fails, if the client reads so many bytes in each second.
    async fn fails_after(is_short: bool, bytes_per_second: usize) -> Option<u64> {
        let (near, mut far) = duplex(1 << 10);
        tokio::spawn(async move {
            while far.read_exact(&mut vec![0; bytes_per_second]).await.is_ok() {
                time::sleep(Duration::from_secs(1)).await;
            }
        });
        let begun = Instant::now();
        let written = WriteTimeout::new(near, || is_short)
            .write_all(&[0; 1 << 20])
            .await;
        written.err().map(|_| begun.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_is_closed_only_while_memory_is_short() {
        assert_eq!(fails_after(false, 2 << 10).await, None);
        assert_eq!(fails_after(true, 2 << 10).await, Some(2));
        assert_eq!(fails_after(true, 64 << 10).await, None);
        assert_eq!(fails_after(false, 0).await, Some(60));
    }
}
