//! Finds the records that arrive before the time that their publisher has named. The member postpones them unseen.

use std::time::{Duration, Instant, SystemTime};

use crate::record::Received;

/// The longest postponement. Its milliseconds have 32 bits, on the wire and in the log.
pub(super) const MAX_POSTPONEMENT: Duration = Duration::from_hours(49 * 24);

/// The time that is left until `time`.
pub(super) fn time_until(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::now()).unwrap_or_default()
}

/// Until when a record has to be postponed; `None` if it is due. A distant time takes several postponements.
pub(super) fn postponement(record: &Received) -> Option<Instant> {
    let left = time_until(record.deliver_at()?);
    (!left.is_zero()).then(|| Instant::now() + left.min(MAX_POSTPONEMENT))
}
