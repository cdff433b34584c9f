//! A minimum-throughput timeout. It ends a client that blocks others while it transfers too little: a subscription that publishers
//! wait for, a batch that does not arrive, or acks that are not read.

use std::time::Duration;

use tokio::time::{self, Instant};

/// Number of polls within one timeout.
const CHECKS: u32 = 4;

/// The timeout for one client. It runs only while the client blocks others, and a byte now and then does not reset it.
#[derive(Debug)]
pub(crate) struct Patience {
    /// How long the client may block others without transferring enough.
    limit: Duration,
    /// The minimum throughput, in bytes a second.
    floor: u64,
    /// When the current period of blocking began, and how many bytes had been transferred by then.
    since: Option<(Instant, u64)>,
}

/// The outcome of [`StallTimeout::watch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Watched {
    /// Nobody waits for the client now.
    StandsAside,
    /// Others have waited for too long.
    IsTooSlow,
}

impl Patience {
    pub(crate) const fn new(limit: Duration, floor: u64) -> Self {
        Self {
            limit,
            floor,
            since: None,
        }
    }

    /// Records whether the client blocks others now, and how many bytes it has transferred in all. Returns whether the timeout has
    /// expired.
    pub(crate) fn note(&mut self, now: Instant, (in_the_way, moved): (bool, u64)) -> bool {
        let Some((since, before)) = self.since.filter(|_| in_the_way) else {
            self.since = in_the_way.then_some((now, moved));
            return false;
        };
        let waited = now.duration_since(since);
        if waited < self.limit {
            return false;
        }
        let owed = (waited.as_secs_f64() * self.floor as f64) as u64;
        self.since = Some((now, moved));
        moved - before < owed
    }

    /// Polls periodically until the client blocks nobody or the timeout expires. `poll` returns the arguments for [`Self::record`].
    pub(crate) async fn watch(&mut self, mut look: impl FnMut() -> (bool, u64)) -> Watched {
        loop {
            time::sleep(self.limit / CHECKS).await;
            let seen = look();
            if self.note(Instant::now(), seen) {
                return Watched::IsTooSlow;
            }
            if !seen.0 {
                return Watched::StandsAside;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patience_ends_when_too_little_was_taken_and_not_before() {
        let start = Instant::now();
        let second = |seconds| start + Duration::from_secs(seconds);
        let mut patience = Patience::new(Duration::from_secs(10), 16 << 10);
        assert!(!patience.note(second(0), (true, 0)));
        assert!(!patience.note(second(9), (true, 0)));
        assert!(
            !patience.note(second(10), (true, 160 << 10)),
            "it keeps the floor"
        );
        assert!(!patience.note(second(15), (true, 160 << 10)));
        assert!(
            patience.note(second(20), (true, (160 << 10) + 1)),
            "a byte is not enough"
        );
    }

    #[test]
    fn patience_begins_anew_when_publishers_go_on() {
        let start = Instant::now();
        let second = |seconds| start + Duration::from_secs(seconds);
        let mut patience = Patience::new(Duration::from_secs(10), 16 << 10);
        assert!(!patience.note(second(0), (true, 0)));
        assert!(!patience.note(second(9), (false, 0)));
        assert!(!patience.note(second(11), (true, 0)));
        assert!(!patience.note(second(20), (true, 0)));
        assert!(patience.note(second(21), (true, 0)));
    }
}
