//! A timer for intended send times. The runtime's own rounds up to milliseconds, which would make every batch that late.

#[cfg(target_os = "linux")]
pub(super) use linux::Timer;
#[cfg(not(target_os = "linux"))]
pub(super) use portable::Timer;

#[cfg(target_os = "linux")]
mod linux {
    use std::io;
    use std::os::fd::OwnedFd;

    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
        timerfd_settime,
    };
    use tokio::io::Interest;
    use tokio::io::unix::AsyncFd;

    use crate::clock::now_ns;

    pub(crate) struct Timer(AsyncFd<OwnedFd>);

    impl Timer {
        #[expect(
            deprecated,
            reason = "the constructor is unsound only for a descriptor that gets closed"
        )]
        pub(crate) fn new() -> io::Result<Self> {
            let timer = timerfd_create(
                TimerfdClockId::Monotonic,
                TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC,
            )?;
            AsyncFd::with_interest(timer, Interest::READABLE).map(Self)
        }

        pub(crate) async fn sleep_until(&self, ns: u64) -> io::Result<()> {
            let at = |ns: u64| Timespec {
                tv_sec: (ns / 1_000_000_000) as _,
                tv_nsec: (ns % 1_000_000_000) as _,
            };
            let once = Itimerspec {
                it_interval: at(0),
                it_value: at(ns),
            };
            // Setting it also discards the last expiry, so it is never read.
            timerfd_settime(&self.0, TimerfdTimerFlags::ABSTIME, &once)?;
            while now_ns() < ns {
                self.0.readable().await?.clear_ready();
            }
            Ok(())
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod portable {
    use std::io;
    use std::time::Duration;

    use crate::clock::now_ns;

    pub(crate) struct Timer;

    impl Timer {
        pub(crate) fn new() -> io::Result<Self> {
            Ok(Self)
        }

        pub(crate) async fn sleep_until(&self, ns: u64) -> io::Result<()> {
            let sleep = move || std::thread::sleep(Duration::from_nanos(ns.saturating_sub(now_ns())));
            Ok(tokio::task::spawn_blocking(sleep).await?)
        }
    }
}
