//! Decides when a shard gets its next round: when it is due, early if a volume is full, and after a pause if the last one has failed.

use std::time::{Duration, Instant};

use felix_core::Backlog;
use felix_wire::Offset;

use super::round::RoundError;

const MIN_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(600);
/// A shard that waits for space pauses this many times as long as its attempt has taken.
const PAUSE_PER_ATTEMPT: u32 = 4;
/// Minimum time between two warnings about one shard.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The state of a shard and its volume at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observed {
    pub(super) now: Instant,
    pub(super) free_bytes: u64,
    /// Whether this volume, or those of the followers, have hardly any space for records.
    pub(super) lacks_space: bool,
    /// Whether the log refuses records although the volume has space for those of others. A snapshot of its backlog might not fit.
    pub(super) has_outgrown_space: bool,
    pub(super) has_damaged_snapshot: bool,
    pub(super) records_end: Offset,
    /// The bytes of the log without its last segment, which retention cannot remove.
    pub(super) closed_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Schedule {
    failure: Option<Failure>,
    /// The state in which the last round began, and the end of its pause. An early round needs a log that has changed since.
    early_after: Option<(Observed, Instant)>,
    warned_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Failure {
    pause: Duration,
    retry_at: Instant,
    /// The pause ends at once when the volume has this many free bytes.
    wanted_free_bytes: Option<u64>,
    limits_publishers: bool,
}

impl Schedule {
    pub(super) fn needs_round(&self, backlog: &Backlog, observed: &Observed) -> bool {
        if let Some(failure) = self.failure {
            let has_space = failure
                .wanted_free_bytes
                .is_some_and(|wanted| observed.free_bytes >= wanted);
            return has_space || observed.now >= failure.retry_at;
        }
        let has_changed = self.early_after.is_none_or(|(last, time)| {
            let has_more =
                observed.records_end > last.records_end || observed.closed_bytes > last.closed_bytes;
            has_more && observed.now >= time
        });
        let may_help = observed.has_outgrown_space || (observed.lacks_space && backlog.may_free_space());
        let comes_early = may_help && has_changed;
        backlog.needs_round() || observed.has_damaged_snapshot || comes_early
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Publishers do not wait for rounds that fail, because the remedy may be to delete keys. If space is short, the log refuses
    /// their other records. Only full followers are waited for, since the log does not know how much space those have.
    pub(super) fn limits_publishers(&self) -> bool {
        self.failure.is_none_or(|failure| failure.limits_publishers)
    }

    pub(super) fn round_ended(
        &mut self,
        outcome: &Result<(), RoundError>,
        began: &Observed,
        ended: &Observed,
    ) {
        let attempt = ended.now.saturating_duration_since(began.now);
        let pause = (attempt * PAUSE_PER_ATTEMPT).clamp(MIN_PAUSE, MAX_PAUSE);
        let after = |pause| Failure {
            pause,
            retry_at: ended.now + pause,
            wanted_free_bytes: None,
            limits_publishers: false,
        };
        self.early_after = Some((*began, ended.now + pause));
        self.failure = match outcome {
            Ok(()) | Err(RoundError::NothingToFree) => None,
            Err(RoundError::NoSpace { missing, .. }) => Some(Failure {
                wanted_free_bytes: Some(ended.free_bytes + missing),
                ..after(pause)
            }),
            Err(RoundError::FollowersLackSpace) => Some(Failure {
                limits_publishers: true,
                ..after(pause)
            }),
            Err(_) => {
                let doubled = self.failure.map_or(MIN_PAUSE, |former| 2 * former.pause);
                Some(after(doubled.min(MAX_PAUSE)))
            }
        };
    }

    /// Returns whether a failure may be logged now, and notes that it is.
    pub(super) fn take_warning(&mut self, now: Instant) -> bool {
        let is_due = self.warned_at.is_none_or(|then| now >= then + WARNING_INTERVAL);
        if is_due {
            self.warned_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It is too small for a round to be due.
    const SMALL: Backlog = Backlog {
        bytes: 1000,
        snapshot_bytes: 1 << 30,
        age: Some(Duration::ZERO),
        history_bytes: 0,
        retention_bytes: None,
        retention_age: Duration::ZERO,
    };

    fn full() -> Observed {
        Observed {
            now: Instant::now(),
            free_bytes: 100,
            lacks_space: true,
            has_outgrown_space: false,
            has_damaged_snapshot: false,
            records_end: Offset(5),
            closed_bytes: 0,
        }
    }

    fn later(observed: Observed, seconds: u64) -> Observed {
        Observed {
            now: observed.now + Duration::from_secs(seconds),
            ..observed
        }
    }

    #[test]
    fn a_full_volume_gets_an_early_round_for_new_records_if_retention_waits_for_it() {
        let mut schedule = Schedule::default();
        let mut observed = full();
        let with_history = Backlog {
            history_bytes: 1,
            ..SMALL
        };
        assert!(schedule.needs_round(&SMALL, &observed) && !schedule.needs_round(&with_history, &observed));
        schedule.round_ended(&Err(RoundError::NothingToFree), &observed, &observed);
        assert!(!schedule.needs_round(&SMALL, &later(observed, 1000)));
        observed.records_end = Offset(6);
        assert!(schedule.needs_round(&SMALL, &later(observed, 2)));
        observed.lacks_space = false;
        assert!(!schedule.needs_round(&SMALL, &later(observed, 2)));
    }

    #[test]
    fn a_log_that_has_outgrown_its_space_gets_an_early_round_also_beside_its_history() {
        let with_history = Backlog {
            history_bytes: 1,
            ..SMALL
        };
        let observed = Observed {
            has_outgrown_space: true,
            ..full()
        };
        assert!(Schedule::default().needs_round(&with_history, &observed));
    }

    #[test]
    fn the_pause_for_space_never_grows_and_ends_when_the_space_is_there() {
        let mut schedule = Schedule::default();
        let mut observed = full();
        let no_space = Err(RoundError::NoSpace {
            bytes: 150,
            missing: 50,
        });
        for _ in 0..20 {
            schedule.round_ended(&no_space, &observed, &observed);
        }
        assert!(!schedule.needs_round(&SMALL, &later(observed, 1)));
        assert!(schedule.needs_round(&SMALL, &later(observed, 2)));
        assert!(!schedule.limits_publishers(), "deletions would wait");
        observed.free_bytes += 50;
        assert!(schedule.needs_round(&SMALL, &observed));
    }

    #[test]
    fn the_pause_after_other_failures_doubles_up_to_ten_minutes() {
        let mut schedule = Schedule::default();
        let observed = full();
        for pause in [2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600] {
            schedule.round_ended(&Err(RoundError::Timeout), &observed, &observed);
            assert!(!schedule.needs_round(&SMALL, &later(observed, pause - 1)));
            assert!(schedule.needs_round(&SMALL, &later(observed, pause)));
        }
    }
}
