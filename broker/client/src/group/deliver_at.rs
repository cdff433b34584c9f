//! Finds the records that arrive before the time that their publisher has named. The member postpones them unseen.

use std::time::{Duration, Instant, SystemTime};

use crate::record::Received;

/// The longest postponement. Its milliseconds have 32 bits, on the wire and in the log.
pub(super) const MAX_POSTPONEMENT: Duration = Duration::from_hours(49 * 24);

/// The time that is left until `time`.
pub(super) fn time_until(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::now()).unwrap_or_default()
}

/// When a record is due; `None` if it is already.
pub(super) fn due_at(record: &Received) -> Option<Instant> {
    let left = time_until(record.deliver_at()?);
    (!left.is_zero()).then(|| Instant::now() + left)
}

/// Until when a record has to be postponed; `None` if it is due. A distant time takes several postponements.
pub(super) fn postponement(record: &Received) -> Option<Instant> {
    Some(due_at(record)?.min(Instant::now() + MAX_POSTPONEMENT))
}

/// Shortens the delay of a nack if retention could remove the record before the delay ends. A nack cannot be refused
/// instead. A record in the last tenth of its retention keeps its delay, because ever shorter delays would use up its
/// attempts.
pub(super) fn delay_within_retention(delay: Duration, record_age: Duration, retention: Duration) -> Duration {
    if delay < retention.saturating_sub(record_age) {
        return delay;
    }
    (retention - retention / 10)
        .checked_sub(record_age)
        .unwrap_or(delay)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nacked_job_comes_once_more_before_retention_removes_it() {
        let days = |days: u64| Duration::from_hours(24 * days);
        let delay = |asked, record_age| delay_within_retention(days(asked), days(record_age), days(20));
        assert_eq!(delay(14, 5), days(14));
        assert_eq!(delay(15, 5), days(13));
        assert_eq!(delay(30, 0), days(18));
        assert_eq!(delay(3, 19), days(3));
        assert_eq!(delay(3, 25), days(3));
    }
}
