//! On which thread a woken task runs, and that it loses no wake-up, panic or cancellation.

use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::*;

fn runtime() -> Runtime {
    enable(&mut Builder::new_current_thread())
        .enable_all()
        .build()
        .unwrap()
}

fn run_until(runtime: &Runtime, stop: impl Future<Output = ()>) {
    enter(runtime.handle());
    runtime.block_on(stop);
}

/// A runtime on a thread of its own.
struct Lane {
    home: Arc<Home>,
    thread: ThreadId,
    _stop: oneshot::Sender<()>,
}

impl Lane {
    async fn start() -> Self {
        let runtime = runtime();
        let home = runtime.handle().spawn(async { Home::of_this_thread().unwrap() });
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || run_until(&runtime, async { stopped.await.unwrap_or(()) }));
        Self {
            home: home.await.unwrap(),
            thread: thread.thread().id(),
            _stop: stop,
        }
    }

    /// Starts a task that calls `then` once the sender is dropped. Returns when the lane sleeps.
    async fn waiting<T: Send + 'static>(&self, then: fn() -> T) -> (oneshot::Sender<()>, JoinHandle<T>) {
        let (wake, woken) = oneshot::channel();
        let (begin, begun) = oneshot::channel();
        let home = Arc::clone(&self.home);
        let task = self.home.runtime.spawn(lend(Box::pin(async move {
            home.is_idle.store(false, Relaxed);
            begin.send(()).unwrap();
            woken.await.ok();
            then()
        })));
        begun.await.unwrap();
        while !self.home.is_idle.load(Relaxed) {
            thread::yield_now();
        }
        (wake, task)
    }

    /// Drops `wake` on this lane, after so many bytes of work.
    fn wake_after(&self, bytes: usize, wake: impl Send + 'static) {
        self.home.runtime.spawn(async move {
            record_work(bytes);
            drop(wake);
        });
    }
}

async fn within<T>(awaited: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(25), awaited)
        .await
        .unwrap()
}

/// Wakes so many tasks of a sleeping lane after so many bytes of work, and returns how many of them the waking thread has run.
async fn borrowed(tasks: usize, bytes: usize) -> usize {
    let (home, waker) = (Lane::start().await, Lane::start().await);
    let mut waiting = Vec::new();
    for _ in 0..tasks {
        waiting.push(
            home.waiting(|| (thread::current().id(), Handle::current().id()))
                .await,
        );
    }
    let (wakes, tasks): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
    waker.wake_after(bytes, wakes);
    let mut borrowed = 0;
    for task in tasks {
        let (thread, runtime) = within(task).await.unwrap();
        assert_eq!(runtime, home.home.runtime.id());
        borrowed += usize::from(thread == waker.thread);
    }
    borrowed
}

#[tokio::test]
async fn a_thread_with_little_work_runs_the_tasks_that_it_wakes() {
    assert_eq!(borrowed(10, 100).await, 10);
}

#[tokio::test]
async fn bulk_and_a_large_fan_out_are_shared() {
    assert_eq!(borrowed(1, LITTLE_WORK).await, 0);
    assert_eq!(borrowed(2 * MAX_LOANS, 0).await, MAX_LOANS);
}

#[test]
fn a_socket_leaves_its_home_only_now_and_then_and_returns_at_once() {
    let (home, other) = (runtime(), runtime());
    let mut placement = home.block_on(async { Placement::new() });
    let start = Instant::now();
    let later = start + placement::MOVE_INTERVAL;
    for (here, now, moves) in [
        (&home, start, false),
        (&other, start, true),
        (&other, later, false),
        (&home, start, true),
        (&other, start, false),
        (&other, later, true),
    ] {
        enter(here.handle());
        let moved_to = placement.follow_thread(|| now).map(|runtime| runtime.id());
        assert_eq!(moved_to, moves.then(|| here.handle().id()));
    }
}

#[tokio::test]
async fn a_panic_ends_the_task_at_its_home() {
    let (home, waker) = (Lane::start().await, Lane::start().await);
    let (wake, task) = home
        .waiting::<()>(|| std::panic::resume_unwind(Box::new(())))
        .await;
    waker.wake_after(0, wake);
    assert!(within(task).await.unwrap_err().is_panic());
}

#[tokio::test]
async fn an_aborted_task_drops_its_future() {
    let home = Lane::start().await;
    let (wake, task) = home.waiting(|| ()).await;
    task.abort();
    assert!(within(task).await.unwrap_err().is_cancelled());
    assert!(wake.is_closed());
}

#[tokio::test]
async fn a_borrower_that_ends_gives_the_task_back() {
    let home = Lane::start().await;
    let (wake, task) = home.waiting(|| thread::current().id()).await;
    thread::spawn(|| run_until(&runtime(), async { drop(wake) }));
    assert_eq!(within(task).await.unwrap(), home.thread);
}

#[tokio::test]
async fn no_wake_up_is_lost_between_threads() {
    let lanes = [Lane::start().await, Lane::start().await, Lane::start().await];
    let (numbers, mut received) = mpsc::channel(1);
    for lane in &lanes {
        let numbers = numbers.clone();
        lane.home.runtime.spawn(lend(Box::pin(async move {
            for number in 1..=1000 {
                numbers.send(number).await.unwrap();
            }
        })));
    }
    drop(numbers);
    let sum = lanes[0].home.runtime.spawn(lend(Box::pin(async move {
        let mut sum = 0;
        while let Some(number) = received.recv().await {
            sum += number;
        }
        sum
    })));
    assert_eq!(within(sum).await.unwrap(), 3 * 500_500);
}
