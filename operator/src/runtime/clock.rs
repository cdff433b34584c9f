//! The wall clock that reconciles decide by. Tests have a simulated one, so that no result depends on the machine's speed.

use std::time::SystemTime;

use time::OffsetDateTime;

#[cfg(test)]
pub(crate) use crate::testing::clock::now;

/// The current time.
#[cfg(not(test))]
pub(crate) fn now() -> jiff::Timestamp {
    jiff::Timestamp::now()
}

/// The current time, in the type that certificates use.
pub(crate) fn now_utc() -> OffsetDateTime {
    SystemTime::from(now()).into()
}
