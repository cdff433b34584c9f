//! The summary of `publish`: which lines were acknowledged, not stored, or have an unknown outcome.
//! Arguments count as lines, and the first is line 1.

use std::fmt;

use felix_client::{ErrorKind, IdReceipt, PublishError, Reached};
use serde::Serialize;

use super::line_set::LineSet;
use crate::exit::{Exit, Failure};

/// Sending stops at the first failure, so the sets have at most one range for each record that was in flight.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary {
    acknowledged: u64,
    /// The acknowledged records whose id was stored already.
    #[serde(skip_serializing_if = "Option::is_none")]
    duplicates: Option<u64>,
    not_stored: u64,
    unknown: u64,
    /// The line of the first record that was sent and failed. Later ones may have been acknowledged.
    first_failed: Option<u64>,
    last: Option<LastAck>,
    /// The lines that failed for certain or were never sent.
    lines_not_stored: LineSet,
    lines_unknown: LineSet,
    /// The version after the records of `--if-unchanged`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<String>,
    /// The worst failure of a record that was sent.
    #[serde(skip)]
    failure: Option<Failure>,
}

#[derive(Serialize)]
struct LastAck {
    shard: u32,
    offset: u64,
    synced: bool,
    #[serde(skip)]
    is_replicated: bool,
}

impl Summary {
    /// Counts the outcome of a record. Call it in the order of the lines.
    pub(super) fn count(&mut self, line: u64, outcome: &Result<IdReceipt, PublishError>) {
        match outcome {
            Ok(receipt) => {
                self.acknowledged += 1;
                if receipt.duplicate {
                    *self.duplicates.get_or_insert(0) += 1;
                }
                self.last = Some(LastAck {
                    shard: receipt.shard,
                    offset: receipt.offset,
                    synced: receipt.reached >= Reached::Synced,
                    is_replicated: receipt.reached >= Reached::Quorum,
                });
            }
            Err(error) => self.count_failure(line, error),
        }
    }

    /// Records, after the last ack, that nothing was sent from this line on. With `--lines`, only the `chosen` ones count.
    pub(super) fn unsent_from(&mut self, line: u64, chosen: Option<&LineSet>) {
        self.lines_not_stored.push_rest(line, chosen);
    }

    /// How to send the unacknowledged lines again if their ids are numbered. `None` if that concerns no line, or all.
    pub(super) fn advice_for_ids(&self) -> Option<String> {
        let lines = self.lines_not_stored.union(&self.lines_unknown);
        (!lines.is_empty() && !lines.is_all()).then(|| {
            format!(
                "to send only those lines, give the whole input again and add --lines {lines}. Do not cut the input: the ids are made from the positions in it"
            )
        })
    }

    /// The lines that were not acknowledged, for standard error.
    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        [
            ("not stored", &self.lines_not_stored),
            ("perhaps stored", &self.lines_unknown),
        ]
        .into_iter()
        .filter(|(_, lines)| !lines.is_empty())
        .map(|(outcome, lines)| {
            if lines.is_all() {
                return "nothing was stored".to_owned();
            }
            format!("{outcome}: {} (--lines {lines})", lines.in_words())
        })
    }

    /// The failure of the command: the worse of the records' failure and the one that stopped the sending.
    pub(super) fn take_outcome(&mut self, sending: Result<(), Failure>) -> Result<(), Failure> {
        let failures = self.failure.take().into_iter().chain(sending.err());
        failures.reduce(worse).map_or(Ok(()), Err)
    }

    /// Adds the stream's name to the failure of the records, if there is one.
    pub(super) fn name_stream(&mut self, name: &str) {
        self.failure = self.failure.take().map(|failure| failure.in_stream(name));
    }

    fn count_failure(&mut self, line: u64, error: &PublishError) {
        self.first_failed.get_or_insert(line);
        let mut failure = Failure::from(error.clone());
        if error.kind() == ErrorKind::Unknown {
            self.unknown += 1;
            self.lines_unknown.push(line);
            failure.exit = Exit::Unknown;
        } else {
            self.not_stored += 1;
            self.lines_not_stored.push(line);
        }
        self.failure = self.failure.take().into_iter().chain([failure]).reduce(worse);
    }
}

/// An unknown outcome outranks all other failures, because a script that tries again may then store records twice.
fn worse(first: Failure, second: Failure) -> Failure {
    let rank = |failure: &Failure| match failure.exit {
        Exit::Unknown => 3,
        Exit::Final | Exit::Usage | Exit::NoBackup | Exit::Conflict | Exit::VersionExpired => 2,
        Exit::Retry => 1,
        Exit::Done | Exit::Interrupted => 0,
    };
    if rank(&second) > rank(&first) {
        second
    } else {
        first
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (records, which) = if self.acknowledged == 1 {
            ("record", "")
        } else {
            ("records", ", the last")
        };
        write!(f, "{} {records} acknowledged", self.acknowledged)?;
        if let Some(LastAck {
            shard,
            offset,
            synced,
            is_replicated,
        }) = self.last
        {
            let safety = match (is_replicated, synced) {
                (true, _) => "on the disks of a quorum",
                (false, true) => "on disk",
                (false, false) => "in memory",
            };
            write!(f, " ({safety}){which} at offset {offset} of shard {shard}")?;
        }
        match self.duplicates {
            Some(1) => write!(f, "; 1 was a duplicate")?,
            Some(duplicates) => write!(f, "; {duplicates} were duplicates")?,
            None => {}
        }
        if let Some(first) = self.first_failed {
            write!(
                f,
                "; {} not stored and {} unknown, beginning with record {first}",
                self.not_stored, self.unknown
            )?;
        }
        if let Some(version) = &self.version {
            write!(f, "\nversion {version}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use felix_client::Receipt;

    use super::*;

    const NOT_SENT: Result<IdReceipt, PublishError> = Err(PublishError::NotSent {
        reason: String::new(),
    });

    fn stored(reached: Reached) -> Result<IdReceipt, PublishError> {
        Ok(Receipt::of_any_stream(1, 7, reached).into())
    }

    #[test]
    fn the_worst_outcome_decides() {
        let mut summary = Summary::default();
        let outcomes = [
            (stored(Reached::Synced), None),
            (NOT_SENT, Some(Exit::Retry)),
            (Err(PublishError::Closed), Some(Exit::Final)),
            (NOT_SENT, Some(Exit::Final)),
            (Err(PublishError::NewIncarnation), Some(Exit::Unknown)),
            (Err(PublishError::Closed), Some(Exit::Unknown)),
            (stored(Reached::Synced), Some(Exit::Unknown)),
        ];
        for (line, (outcome, exit)) in (1..).zip(outcomes) {
            summary.count(line, &outcome);
            assert_eq!(summary.failure.as_ref().map(|failure| failure.exit), exit);
        }
        assert_eq!(
            summary.to_string(),
            "2 records acknowledged (on disk), the last at offset 7 of shard 1; 4 not stored and 1 unknown, beginning with record 2"
        );
        summary.unsent_from(8, None);
        assert!(summary.advice_for_ids().unwrap().contains("--lines 2-6,8-. "));
        assert_eq!(
            Vec::from_iter(summary.notes()),
            [
                "not stored: lines 2 to 4, 6, 8 to the end (--lines 2-4,6,8-)",
                "perhaps stored: line 5 (--lines 5)"
            ]
        );
        let json = serde_json::to_string(&summary).unwrap();
        let lines = r#""linesNotStored":[{"from":2,"to":4},{"from":6,"to":6},{"from":8,"to":null}],"linesUnknown":[{"from":5,"to":5}]"#;
        assert!(json.contains(lines), "{json}");
    }

    #[test]
    fn a_line_that_can_never_be_sent_outranks_a_retry_and_a_retry_outranks_ctrl_c() {
        for (sending, exit) in [
            (Failure::permanent(""), Exit::Final),
            (Failure::interrupted(), Exit::Retry),
        ] {
            let mut summary = Summary::default();
            summary.count(1, &NOT_SENT);
            assert_eq!(summary.take_outcome(Err(sending)).unwrap_err().exit, exit);
        }
    }

    #[test]
    fn an_ack_of_a_quorum_differs_from_that_of_one_disk() {
        let mut summary = Summary::default();
        summary.count(1, &stored(Reached::Quorum));
        assert!(summary.to_string().contains("(on the disks of a quorum)"));
    }
}
