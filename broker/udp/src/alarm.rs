//! The timers of sockets' tasks on Linux.
//!
//! While packets flow, QUIC always has a deadline a few milliseconds ahead. Tokio passes that to the kernel each time its thread
//! goes to sleep, and the kernel programs the hardware timer anew, which is slow in a virtual machine. A timerfd is set only when
//! the earliest deadline comes closer or has passed. All alarms that a thread makes share one, because a program may have hundreds of
//! connections with a socket each.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::io::Interest;
use tokio::runtime::{self, Handle};
use tokio::task::AbortHandle;

use crate::epoll::{Registration, register};

/// The timer fires this much later than requested, about as late as tokio's timers do. On a busy connection a packet comes first,
/// and saves a wake-up. It must not be zero, which would switch the timer off.
const SLACK: Duration = Duration::from_micros(900);

thread_local! {
    /// The timer of the alarms that this thread has made last.
    static TIMER: RefCell<Weak<Timer>> = const { RefCell::new(Weak::new()) };
}

/// Wakes a task at a time that may change.
#[derive(Debug)]
pub struct Alarm {
    timer: Arc<Timer>,
    id: u64,
    set_to: Option<Instant>,
}

impl Alarm {
    /// Makes an alarm on the current runtime.
    ///
    /// # Errors
    /// The system refuses to create or register the timer.
    pub fn new() -> io::Result<Self> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Ok(Self {
            timer: Timer::of_this_thread()?,
            id: NEXT_ID.fetch_add(1, Relaxed),
            set_to: None,
        })
    }

    /// Waits until `at`, and no longer for the time of an earlier call. All calls have to come from one task.
    ///
    /// # Errors
    /// The system refuses to set the timer.
    pub fn poll_at(&mut self, cx: &mut Context<'_>, at: Instant) -> Poll<io::Result<()>> {
        let mut queue = lock(&self.timer.queue);
        if let Some(former) = self.set_to.replace(at) {
            if former != at {
                queue.waiting.remove(&(former, self.id));
            } else if queue.waiting.contains_key(&(at, self.id)) {
                return Poll::Pending;
            } else {
                self.set_to = None;
                return Poll::Ready(Ok(()));
            }
        }
        queue.waiting.insert((at, self.id), cx.waker().clone());
        queue.set_no_later_than(at)?;
        Poll::Pending
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        if let Some(at) = self.set_to {
            lock(&self.timer.queue).waiting.remove(&(at, self.id));
        }
    }
}

/// A timerfd, and the task that wakes its alarms. Both end with the last alarm.
#[derive(Debug)]
struct Timer {
    runtime: runtime::Id,
    queue: Arc<Mutex<Queue>>,
    task: AbortHandle,
}

impl Timer {
    fn of_this_thread() -> io::Result<Arc<Self>> {
        let runtime = Handle::current().id();
        let known = TIMER.with_borrow(Weak::upgrade);
        if let Some(timer) = known.filter(|timer| timer.runtime == runtime && !timer.task.is_finished()) {
            return Ok(timer);
        }
        let file = Arc::new(timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?);
        let expiry = register(Arc::clone(&file), Interest::READABLE)?;
        let queue = Arc::new(Mutex::new(Queue {
            file,
            waiting: BTreeMap::new(),
            set_to: None,
        }));
        let task = tokio::spawn(wake_alarms(expiry, Arc::clone(&queue))).abort_handle();
        let timer = Arc::new(Self { runtime, queue, task });
        TIMER.set(Arc::downgrade(&timer));
        Ok(timer)
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The alarms that wait, by their times and ids.
#[derive(Debug)]
struct Queue {
    file: Arc<OwnedFd>,
    waiting: BTreeMap<(Instant, u64), Waker>,
    /// The time for which the timerfd is set. No alarm waits for an earlier one.
    set_to: Option<Instant>,
}

impl Queue {
    fn set_no_later_than(&mut self, at: Instant) -> io::Result<()> {
        if self.set_to.is_some_and(|set_to| set_to <= at) {
            return Ok(());
        }
        let wait = at.saturating_duration_since(Instant::now()) + SLACK;
        let once = Itimerspec {
            it_interval: Timespec::default(),
            it_value: wait.try_into().map_err(io::Error::other)?,
        };
        timerfd_settime(&self.file, TimerfdTimerFlags::empty(), &once)?;
        self.set_to = Some(at);
        Ok(())
    }

    /// Moves the wakers of the alarms whose time has come to `due`, and sets the timerfd for the next one.
    fn take_due(&mut self, due: &mut Vec<Waker>) {
        let now = Instant::now();
        self.set_to = None;
        while let Some(&(at, id)) = self.waiting.keys().next() {
            // If the timerfd cannot be set, the alarm is woken too early, and gets that error when it is set again.
            if at > now && self.set_no_later_than(at).is_ok() {
                return;
            }
            due.extend(self.waiting.remove(&(at, id)));
        }
    }
}

/// Runs until the runtime ends.
async fn wake_alarms(expiry: Registration<OwnedFd>, queue: Arc<Mutex<Queue>>) {
    let mut due = Vec::new();
    while let Ok(mut expired) = expiry.readable().await {
        expired.clear_ready();
        lock(&queue).take_due(&mut due);
        due.drain(..).for_each(Waker::wake);
    }
}

fn lock(queue: &Mutex<Queue>) -> MutexGuard<'_, Queue> {
    queue.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;

    use super::*;

    #[tokio::test]
    async fn an_alarm_follows_the_newest_time_even_if_that_is_past() {
        let mut alarm = Alarm::new().unwrap();
        for wait in [0, 5, 0].map(Duration::from_millis) {
            let at = Instant::now() + wait;
            assert!(
                alarm
                    .poll_at(
                        &mut Context::from_waker(Waker::noop()),
                        at + Duration::from_secs(3600)
                    )
                    .is_pending()
            );
            rings(&mut alarm, at).await;
            assert!(Instant::now() >= at);
        }
    }

    async fn rings(alarm: &mut Alarm, at: Instant) {
        let rings = poll_fn(|cx| alarm.poll_at(cx, at));
        tokio::time::timeout(Duration::from_secs(10), rings)
            .await
            .unwrap()
            .unwrap();
    }

    #[tokio::test]
    async fn alarms_share_a_timer_and_each_rings_at_its_own_time() {
        let start = Instant::now();
        let mut dropped = Alarm::new().unwrap();
        assert!(
            dropped
                .poll_at(&mut Context::from_waker(Waker::noop()), start)
                .is_pending()
        );
        let tasks = [30, 10, 10, 20].map(|milliseconds| {
            let mut alarm = Alarm::new().unwrap();
            assert!(Arc::ptr_eq(&alarm.timer, &dropped.timer));
            let at = start + Duration::from_millis(milliseconds);
            tokio::spawn(async move {
                rings(&mut alarm, at).await;
                assert!(Instant::now() >= at);
            })
        });
        let file = Arc::downgrade(&lock(&dropped.timer.queue).file);
        drop(dropped);
        for task in tasks {
            task.await.unwrap();
        }
        tokio::task::yield_now().await;
        assert!(file.upgrade().is_none(), "the timer ends with its last alarm");
    }

    #[test]
    fn an_alarm_does_not_depend_on_another_runtime_of_its_thread() {
        let [resting, running] = [(); 2].map(|()| {
            runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap()
        });
        let _other = resting.block_on(async { Alarm::new().unwrap() });
        running.block_on(async { rings(&mut Alarm::new().unwrap(), Instant::now()).await });
    }
}
