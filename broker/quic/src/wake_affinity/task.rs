//! A future that either its home or a borrower polls, and the waker that chooses between them.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::{mem, thread};

use super::{BoxFuture, Home, LOANS, may_borrow};
use crate::lock;

/// Runs the future for a task of `home`. That task gets its output or its panic, wherever the last poll was.
pub(super) async fn run<T: Send + 'static>(home: Arc<Home>, future: BoxFuture<T>) -> T {
    let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    let owner = Owner(Arc::new(Task {
        home,
        owner: waker,
        state: Mutex::new(State {
            is_woken: true,
            is_running: false,
            output: None,
        }),
        future: Mutex::new(Some(future)),
    }));
    let output = poll_fn(|_| {
        owner.0.poll_if_woken();
        let output = lock(&owner.0.state).output.take();
        output.map_or(Poll::Pending, Poll::Ready)
    });
    output.await.unwrap_or_else(|panic| resume_unwind(panic))
}

struct Task<T> {
    home: Arc<Home>,
    /// Wakes the task of the home.
    owner: Waker,
    /// No other lock is taken under this one, because tasks are woken under any lock.
    state: Mutex<State<T>>,
    /// Locked during a poll. `None` once the owner is gone.
    future: Mutex<Option<BoxFuture<T>>>,
}

struct State<T> {
    /// Whether the future was woken since its last poll began.
    is_woken: bool,
    /// Whether a thread polls the future. This stays set after the last poll.
    is_running: bool,
    output: Option<thread::Result<T>>,
}

impl<T> Task<T> {
    fn wake_owner(&self) {
        // The home is about to run, so its further tasks cost no wake-up.
        self.home.is_idle.store(false, Relaxed);
        self.owner.wake_by_ref();
    }
}

impl<T: Send + 'static> Task<T> {
    /// Polls the future, unless another thread has been quicker.
    fn poll_if_woken(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        if state.is_running || !state.is_woken {
            return;
        }
        state.is_running = true;
        state.is_woken = false;
        drop(state);

        let waker = Waker::from(Arc::clone(self));
        let polled = catch_unwind(AssertUnwindSafe(|| match &mut *lock(&self.future) {
            Some(future) => future.as_mut().poll(&mut Context::from_waker(&waker)),
            None => Poll::Pending,
        }));
        match polled {
            Ok(Poll::Pending) => self.suspend(),
            Ok(Poll::Ready(output)) => self.finish(Ok(output)),
            Err(panic) => self.finish(Err(panic)),
        }
    }

    /// Ends a poll, and repeats a wake-up that has come during it.
    fn suspend(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        state.is_running = false;
        let is_woken = mem::take(&mut state.is_woken);
        drop(state);
        if is_woken {
            self.wake_by_ref();
        }
    }

    fn finish(&self, output: thread::Result<T>) {
        lock(&self.state).output = Some(output);
        self.wake_owner();
    }
}

impl<T: Send + 'static> Wake for Task<T> {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        let was_woken = mem::replace(&mut state.is_woken, true);
        if state.is_running {
            return;
        }
        drop(state);
        match Home::of_this_thread() {
            // A home does not wait for a borrower that has not begun yet.
            Some(here) if Arc::ptr_eq(&here, &self.home) => self.wake_owner(),
            Some(_) if was_woken => {}
            Some(here) if self.home.is_idle.load(Relaxed) && may_borrow() => {
                LOANS.set(LOANS.get() + 1);
                // The caller may hold locks, so the poll has to wait until it has returned.
                let loan = Loan(Some(Arc::clone(self)));
                here.runtime.spawn(async move { loan.run() });
            }
            Some(_) | None => self.wake_owner(),
        }
    }
}

/// Drops the future together with the task of its home. It waits for a borrower's poll, so the future never outlives its runtime.
struct Owner<T>(Arc<Task<T>>);

impl<T> Drop for Owner<T> {
    fn drop(&mut self) {
        let future = lock(&self.0.future).take();
        drop(future);
    }
}

/// One poll on a borrower's thread. If that runtime ends first, the poll goes back to the home.
struct Loan<T>(Option<Arc<Task<T>>>);

impl<T: Send + 'static> Loan<T> {
    fn run(mut self) {
        LOANS.set(LOANS.get() - 1);
        if let Some(task) = self.0.take() {
            // New timers, sockets and tasks belong to the home too.
            let _at_home = task.home.runtime.enter();
            task.poll_if_woken();
        }
    }
}

impl<T> Drop for Loan<T> {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.wake_owner();
        }
    }
}
