//! Decides when a reader is told that it waits for a transaction.

use core::time::Duration;

use felix_wire::{Nanos, Offset, Waiting};

/// Most transactions end before this age, and so cost no frame.
const FIRST_NOTICE: Duration = Duration::from_millis(500);

/// The transaction at the stable offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AwaitedTransaction {
    /// The offset of its first marker.
    pub begin: Offset,
    /// When that was appended.
    pub since: Nanos,
}

impl AwaitedTransaction {
    const fn age(self, now: Nanos) -> Duration {
        Duration::from_nanos(now.0.saturating_sub(self.since.0))
    }
}

/// What one reader has been told. A notice is repeated whenever the transaction's age has doubled. So a client needs no timer, and
/// only a few notices pile up if it does not read.
#[derive(Clone, Copy, Debug, Default)]
pub struct WaitNotices {
    /// With its age at that time.
    told: Option<(AwaitedTransaction, Duration)>,
}

impl WaitNotices {
    /// The frame that is due for a reader which now waits for this transaction, or for none.
    pub fn take_due(&mut self, awaited: Option<AwaitedTransaction>, now: Nanos) -> Option<Waiting> {
        if let Some(awaited) = awaited
            && self.due_in(awaited, now).is_zero()
        {
            let age = awaited.age(now);
            self.told = Some((awaited, age));
            return Some(Waiting {
                open_ms: age.as_millis() as u64,
            });
        }
        self.told
            .take_if(|(told, _)| Some(*told) != awaited)
            .map(|_| Waiting::OVER)
    }

    /// The time until the next notice of this transaction.
    pub fn due_in(&self, awaited: AwaitedTransaction, now: Nanos) -> Duration {
        let due = match self.told {
            Some((told, age)) if told == awaited => 2 * age,
            Some(_) | None => FIRST_NOTICE,
        };
        due.saturating_sub(awaited.age(now))
    }
}
