//! The two clocks of a test: tokio's, for timeouts and caches, and the wall clock. Both belong to the test's thread.
//!
//! With real time, a busy machine lets a request to a fake broker time out. The back-off that follows outlasts the test.

use std::{
    cell::{Cell, RefCell},
    sync::{LazyLock, mpsc},
    time::Duration,
};

use jiff::Timestamp;
use tokio::task::JoinHandle;

/// What each reading adds to the wall clock. If that stood still, a status that changes with every second would go unnoticed.
const TICK: Duration = Duration::from_millis(10);
/// The real time after which timeouts fire again, so that a test that hangs fails.
const MAX_HOLD: Duration = Duration::from_secs(1800);

/// A whole second, so that time stamps are rounded in the same way in each run.
static START: LazyLock<Timestamp> =
    LazyLock::new(|| Timestamp::from_second(Timestamp::now().as_second()).unwrap());

thread_local! {
    static NOW: Cell<Timestamp> = Cell::new(*START);
    static HOLDER: RefCell<Option<JoinHandle<()>>> = const { RefCell::new(None) };
}

/// Reads the wall clock.
pub(crate) fn now() -> Timestamp {
    NOW.replace(NOW.get() + TICK)
}

/// Moves the wall clock forward to a time that another thread has read.
pub(crate) fn catch_up(time: Timestamp) {
    NOW.set(NOW.get().max(time));
}

/// Stops tokio's clock. Only `tokio::time::advance` moves it from now on.
pub(crate) fn hold() {
    // A paused clock jumps to the next timeout while the test waits for a socket, unless a blocking task runs.
    let (sender, receiver) = mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || receiver.recv_timeout(MAX_HOLD));
    // The runtime drops its tasks before it waits for the blocking ones.
    let holder = tokio::spawn(async move {
        std::future::pending::<()>().await;
        drop(sender);
    });
    match HOLDER.replace(Some(holder)) {
        Some(former) => former.abort(),
        None => tokio::time::pause(),
    }
}

/// After [`hold`], lets tokio's clock jump to the next timeout whenever all tasks are idle.
pub(crate) fn skip_waits() {
    HOLDER.with_borrow(|holder| holder.as_ref().unwrap().abort());
}

#[tokio::test]
async fn a_timeout_fires_only_when_the_test_lets_it() {
    hold();
    let (sender, late) = tokio::sync::oneshot::channel();
    std::thread::spawn(|| {
        std::thread::sleep(TICK * 5);
        sender.send(())
    });
    assert_eq!(tokio::time::timeout(TICK, late).await, Ok(Ok(())));
    skip_waits();
    let never = std::future::pending::<()>();
    tokio::time::timeout(MAX_HOLD, never).await.unwrap_err();
}
