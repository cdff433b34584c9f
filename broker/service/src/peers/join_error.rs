//! Chooses the error that a broker reports while it cannot reach or join its peers. Pure.

use std::time::Duration;

/// How long a peer's response hides the failures of other addresses. A peer that rejects this broker is dialled again within this time.
const RESPONSE_LIFETIME: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// A peer has responded, and its response names the remedy.
    Response,
    /// A name or an address leads to no peer.
    Failure,
}

/// The error to report now. Times count from the broker's start.
#[derive(Default)]
pub(crate) struct JoinError {
    reason: Option<String>,
    kept_until: Duration,
}

impl JoinError {
    pub(crate) fn record(&mut self, source: Source, reason: String, now: Duration) {
        if source == Source::Response {
            self.kept_until = now + RESPONSE_LIFETIME;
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
    fn a_failure_hides_only_an_old_response() {
        let mut join_error = JoinError::default();
        for (second, source, reason, shown) in [
            (0, Source::Failure, "unknown name", "unknown name"),
            (1, Source::Response, "another cluster", "another cluster"),
            (10, Source::Failure, "nobody answers", "another cluster"),
            (11, Source::Failure, "nobody answers", "nobody answers"),
        ] {
            join_error.record(source, reason.to_owned(), Duration::from_secs(second));
            assert_eq!(join_error.reason(), Some(shown));
        }
    }
}
