//! Busy polling: after traffic, a thread keeps polling its sockets for a while instead of sleeping. That saves the time that a
//! sleeping core needs to wake, and costs processor time.

use std::cell::Cell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::task::{Poll, Waker};
use std::thread;
use std::time::{Duration, Instant};

thread_local! {
    /// Whether this thread has sent or received since [`busy_poll`] last checked.
    static HAD_TRAFFIC: Cell<bool> = const { Cell::new(false) };
    /// Set while [`busy_poll`] waits for traffic.
    static WAITING: Cell<Option<Waker>> = const { Cell::new(None) };
}

/// Records that this thread has sent or received a packet.
pub(crate) fn record_traffic() {
    if !HAD_TRAFFIC.replace(true)
        && let Some(waiting) = WAITING.take()
    {
        waiting.wake();
    }
}

/// Keeps a single-threaded runtime from sleeping for `duration` after any endpoint on it has sent or received. Run it at most once on
/// each runtime.
pub async fn busy_poll(duration: Duration) -> Infallible {
    loop {
        poll_fn(|cx| {
            if HAD_TRAFFIC.get() {
                return Poll::Ready(());
            }
            WAITING.set(Some(cx.waker().clone()));
            Poll::Pending
        })
        .await;
        let mut last_traffic = Instant::now();
        loop {
            // Tokio polls its sockets and timers before it resumes a task that yields.
            tokio::task::yield_now().await;
            if HAD_TRAFFIC.replace(false) {
                last_traffic = Instant::now();
            } else if last_traffic.elapsed() < duration {
                // Another thread that waits for this core goes first.
                thread::yield_now();
            } else {
                break;
            }
        }
    }
}
