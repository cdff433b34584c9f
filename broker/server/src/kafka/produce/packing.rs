//! What becomes of a batch that needs a packed header while the upgrade to 0.5.0 is not finalized.

use std::time::Duration;

use felix_kafka::{ErrorCode, Refusal};

/// For how long producers retry while an outage prevents the finalization. Java's producer gives up after twice this time.
const OUTAGE_PATIENCE: Duration = Duration::from_secs(60);

pub(super) enum Packing {
    Allowed,
    /// Null values of headers become empty, as in release 0.4.0. A batch that needs more than that gets this refusal.
    Unavailable(Refusal),
}

impl Packing {
    /// A broker is older, or holds its formats.
    pub(super) fn during_upgrade(reason: &str) -> Self {
        let message = format!(
            "{reason}; until then a record has at most 64 headers with names of 1 to 255 bytes, a key below 64 KiB, and a key or a value"
        );
        Self::Unavailable(Refusal::new(ErrorCode::InvalidRecord, message))
    }

    /// A broker or the catalogue is not reached. A short outage must not change a record, so the producer retries. A long one must
    /// not stop a producer that release 0.4.0 has served.
    pub(super) fn during_outage(reason: &str, lasted: Duration) -> Result<Self, Refusal> {
        let refusal = Refusal::new(ErrorCode::RequestTimedOut, reason.to_owned());
        if lasted < OUTAGE_PATIENCE {
            return Err(refusal);
        }
        Ok(Self::Unavailable(refusal))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_outage_empties_null_values() {
        let short = Packing::during_outage("", Duration::from_secs(59));
        assert!(short.is_err_and(|refusal| refusal.code == ErrorCode::RequestTimedOut));
        let long = Packing::during_outage("", OUTAGE_PATIENCE);
        assert!(matches!(long, Ok(Packing::Unavailable(_))));
    }
}
