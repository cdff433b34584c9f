//! What became of the records that `publish` has sent.

use std::fmt;

use felix_client::{ErrorKind, PublishError, Reached, Receipt};
use serde::Serialize;

use crate::exit::{Exit, Failure};

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Tally {
    acknowledged: u64,
    not_stored: u64,
    unknown: u64,
    /// Number of the first record that failed, from 1. Later ones may have been acknowledged.
    first_failed: Option<u64>,
    last: Option<Place>,
    /// The failure that decides the exit code.
    #[serde(skip)]
    pub(super) failure: Option<Failure>,
}

#[derive(Serialize)]
struct Place {
    shard: u32,
    offset: u64,
    synced: bool,
}

impl Tally {
    /// Takes the answers in the order of the records.
    pub(super) fn count(&mut self, answer: &Result<Receipt, PublishError>) {
        match answer {
            Ok(receipt) => {
                self.acknowledged += 1;
                self.last = Some(Place {
                    shard: receipt.shard,
                    offset: receipt.offset,
                    synced: receipt.reached >= Reached::Synced,
                });
            }
            Err(error) => self.count_failure(error),
        }
    }

    /// An unknown outcome goes before all others, because a script that tries again may then store records twice.
    fn count_failure(&mut self, error: &PublishError) {
        self.first_failed.get_or_insert(self.acknowledged + 1);
        let so_far = self.failure.as_ref().map(|failure| failure.exit);
        let (count, is_worse) = match error.kind() {
            ErrorKind::Unknown => (&mut self.unknown, so_far != Some(Exit::Unknown)),
            ErrorKind::DoNotRetry => (&mut self.not_stored, matches!(so_far, None | Some(Exit::Retry))),
            ErrorKind::Retry => (&mut self.not_stored, so_far.is_none()),
        };
        *count += 1;
        if is_worse {
            self.failure = Some(error.clone().into());
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (records, which) = if self.acknowledged == 1 {
            ("record", "")
        } else {
            ("records", ", the last")
        };
        write!(f, "{} {records} acknowledged", self.acknowledged)?;
        if let Some(Place {
            shard,
            offset,
            synced,
        }) = self.last
        {
            let safety = if synced { "on disk" } else { "in memory" };
            write!(f, " ({safety}){which} at offset {offset} of shard {shard}")?;
        }
        if let Some(first) = self.first_failed {
            write!(
                f,
                "; {} not stored and {} unknown, beginning with record {first}",
                self.not_stored, self.unknown
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_answer_decides() {
        let stored = Ok(Receipt {
            shard: 1,
            offset: 7,
            reached: Reached::Synced,
        });
        let not_sent = Err(PublishError::NotSent {
            reason: String::new(),
        });
        let mut tally = Tally::default();
        for (answer, exit) in [
            (&stored, None),
            (&not_sent, Some(Exit::Retry)),
            (&Err(PublishError::Closed), Some(Exit::Final)),
            (&not_sent, Some(Exit::Final)),
            (&Err(PublishError::NewIncarnation), Some(Exit::Unknown)),
            (&Err(PublishError::Closed), Some(Exit::Unknown)),
            (&stored, Some(Exit::Unknown)),
        ] {
            tally.count(answer);
            assert_eq!(tally.failure.as_ref().map(|failure| failure.exit), exit);
        }
        assert_eq!(
            tally.to_string(),
            "2 records acknowledged (on disk), the last at offset 7 of shard 1; 4 not stored and 1 unknown, beginning with record 2"
        );
    }
}
