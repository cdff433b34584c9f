//! Decides how a commit is written: through the journal, to its segment, or to its segment with `O_DIRECT`.
//!
//! The journal has the lowest latency, but writes each byte twice. That is the wrong trade while the volume is *busy*, which means that
//! logs wait for a thread that writes segments. Their commits grow during that wait, so each sync covers more as the load rises.

use std::time::Duration;

use crate::base::sizes::Sizes;

/// On a busy volume, medium commits reach this factor below and above [`Sizes::small_commit`].
const MEDIUM_FACTOR: u64 = 4;
/// A log whose last commit is older than this does not wait for a thread with a medium commit, because that would not grow.
pub(crate) const QUIET_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitSize {
    /// It goes through the journal.
    Small,
    /// It is synced in its segment, through the page cache. With `O_DIRECT`, its thread would wait for the device twice.
    Medium,
    /// It is synced in its segment, with `O_DIRECT` if that is a direct one.
    Large,
}

impl CommitSize {
    /// `is_busy` takes a lock, so it is called only if it matters.
    pub(crate) fn of(bytes: u64, sizes: &Sizes, is_busy: impl FnOnce() -> bool) -> Self {
        let small = sizes.small_commit;
        if small / MEDIUM_FACTOR < bytes && bytes <= small * MEDIUM_FACTOR && is_busy() {
            Self::Medium
        } else if bytes <= small {
            Self::Small
        } else {
            Self::Large
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        CommitSize::{Large, Medium, Small},
        *,
    };

    #[test]
    fn only_a_busy_volume_has_medium_commits() {
        let sizes = Sizes::new(1 << 40, 1 << 30);
        let of =
            |is_busy| [0, 16, 17, 64, 65, 256, 257].map(|kib| CommitSize::of(kib << 10, &sizes, || is_busy));
        assert_eq!(of(false), [Small, Small, Small, Small, Large, Large, Large]);
        assert_eq!(of(true), [Small, Small, Medium, Medium, Medium, Medium, Large]);
    }
}
