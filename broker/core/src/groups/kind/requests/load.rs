//! Decides how long a request may wait for a responder. With more requests than the responders can handle, the oldest one has too
//! little time left, and serving them in order would answer none in time.

use core::ops::Range;
use core::time::Duration;

use felix_wire::Offset;

/// The one request at a time whose service time is measured.
#[derive(Clone, Copy, Debug)]
struct Probe {
    offset: Offset,
    dispatched_at: Duration,
    /// Its reply may never come, so another request takes its place from this time on.
    ends_at: Duration,
}

/// What a shard knows about the speed of its responders.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    probe: Option<Probe>,
    /// The last two times from a dispatch to its reply.
    samples: [Duration; 2],
    /// A request has waited for too long, and the backlog has not been empty since.
    is_overloaded: bool,
}

impl Load {
    pub(super) const fn is_overloaded(&self) -> bool {
        self.is_overloaded
    }

    /// A request has waited for too long.
    pub(super) const fn on_late(&mut self) {
        self.is_overloaded = true;
    }

    pub(super) const fn on_backlog(&mut self, backlog: u32) {
        self.is_overloaded &= backlog > 0;
    }

    /// Requests with this timeout are dispatched.
    pub(super) fn on_dispatch(&mut self, range: Range<Offset>, timeout: Duration, now: Duration) {
        let is_over = |probe: Probe| range.contains(&probe.offset) || probe.ends_at <= now;
        if self.probe.is_none_or(is_over) {
            self.probe = Some(Probe {
                // The last one also waits for the others in the responder's buffer.
                offset: Offset(range.end.0 - 1),
                dispatched_at: now,
                ends_at: now + timeout,
            });
        }
    }

    /// A reply has come, in time or not.
    pub(super) fn on_reply(&mut self, offset: Offset, now: Duration) {
        if let Some(probe) = self.probe.take_if(|probe| probe.offset == offset) {
            self.samples = [self.samples[1], now.saturating_sub(probe.dispatched_at)];
        }
    }

    /// The longest wait after which a reply can still come in time.
    pub(super) fn longest_wait(&self, timeout: Duration) -> Duration {
        // A single slow request says nothing about the next ones.
        let service_time = self.samples[0].min(self.samples[1]);
        let needed = service_time + service_time / 8 + timeout / 32;
        // Some requests always pass, or nothing would show that the responders are faster again.
        timeout.saturating_sub(needed).max(timeout / 8)
    }
}
