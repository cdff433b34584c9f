//! Chooses the reason that a broker gives while it cannot reach or join its peers.

use std::time::Duration;

/// For so long a peer's answer hides the failures of other addresses. A peer that refuses is asked again within this time.
const ANSWER_COUNTS: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// A peer has answered, and its answer names the remedy.
    Answer,
    /// A name or an address leads to no peer.
    Failure,
}

/// The reason to give now. Times count from the broker's start.
#[derive(Default)]
pub(crate) struct Hindrance {
    reason: Option<String>,
    kept_until: Duration,
}

impl Hindrance {
    pub(crate) fn note(&mut self, source: Source, reason: String, now: Duration) {
        if source == Source::Answer {
            self.kept_until = now + ANSWER_COUNTS;
        } else if now < self.kept_until {
            return;
        }
        self.reason = Some(reason);
    }

    pub(crate) fn reason(&self) -> Option<&str> {
        self.reason.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_hides_only_an_old_answer() {
        let mut hindrance = Hindrance::default();
        for (second, source, reason, shown) in [
            (0, Source::Failure, "unknown name", "unknown name"),
            (1, Source::Answer, "another cluster", "another cluster"),
            (10, Source::Failure, "nobody answers", "another cluster"),
            (11, Source::Failure, "nobody answers", "nobody answers"),
        ] {
            hindrance.note(source, reason.to_owned(), Duration::from_secs(second));
            assert_eq!(hindrance.reason(), Some(shown));
        }
    }
}
