//! Wake affinity: a thread with little work runs a task that it wakes, instead of waking the task's own thread. Waking a thread takes
//! several times as long as sending a small message.
//!
//! A task belongs to its *home*, a single-threaded runtime. Another one *borrows* it for one poll, if the home is idle and the
//! borrower has little work. A UDP socket follows its driver, so that its next packet does not wake the home either. Connections that
//! talk to each other thus share one thread until that has much work.

mod placement;
mod task;

use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tokio::runtime::{Builder, Handle};

pub(crate) use placement::Placement;

/// A thread has little work while it has handled fewer bytes than this since it last slept.
const LITTLE_WORK: usize = 256 << 10;
/// The most borrowed tasks that wait on one thread. So the threads share a large fan-out.
const MAX_LOANS: usize = 32;

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

thread_local! {
    /// Set by [`enter`].
    static HOME: RefCell<Option<Arc<Home>>> = const { RefCell::new(None) };
    /// The bytes that this thread has handled since it last slept.
    static WORK: Cell<usize> = const { Cell::new(0) };
    /// The borrowed tasks that wait on this thread.
    static LOANS: Cell<usize> = const { Cell::new(0) };
}

/// Prepares a single-threaded runtime for [`enter`].
pub fn enable(builder: &mut Builder) -> &mut Builder {
    builder.on_thread_park(|| {
        if let Some(home) = Home::of_this_thread() {
            home.is_idle.store(WORK.take() < LITTLE_WORK, Relaxed);
        }
    })
}

/// Lets the calling thread lend and borrow tasks. It has to run `runtime` from now on. Threads that wake each other's tasks have to end
/// together, because they may watch each other's sockets.
pub fn enter(runtime: &Handle) {
    HOME.set(Some(Arc::new(Home {
        runtime: runtime.clone(),
        is_idle: AtomicBool::new(false),
    })));
}

/// Runs a future that other threads may borrow. Without [`enter`], this just awaits it. All polls have to come from one task.
pub async fn lend<T: Send + 'static>(future: BoxFuture<T>) -> T {
    let Some(home) = Home::of_this_thread() else {
        return future.await;
    };
    task::run(home, future).await
}

/// Counts bytes that this thread has received, written or sent.
pub(crate) fn record_work(bytes: usize) {
    WORK.set(WORK.get().saturating_add(bytes));
}

/// Whether this thread has time for a task of another.
fn may_borrow() -> bool {
    WORK.get() < LITTLE_WORK && LOANS.get() < MAX_LOANS
}

/// What other threads know of a runtime.
struct Home {
    runtime: Handle,
    /// Whether it went to sleep after little work, and has got none of its tasks back since. This is only a hint: a task runs correctly
    /// on any thread.
    is_idle: AtomicBool,
}

impl Home {
    fn of_this_thread() -> Option<Arc<Self>> {
        // A thread that ends may still wake tasks.
        HOME.try_with(|home| home.borrow().clone()).ok()?
    }
}

#[cfg(test)]
mod tests;
