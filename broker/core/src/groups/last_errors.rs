//! Why a group's jobs have last failed. Only the leader's memory has that, so a new leader learns it at the next failure.

use alloc::{boxed::Box, collections::BTreeMap};
use core::ops::Range;

use felix_wire::Offset;

use super::ledger::Run;

/// A group keeps the errors of this many jobs in a shard: the oldest ones, because others wait behind those.
const MAX_ERRORS: usize = 1000;
/// The same while the broker is short of memory.
const THROTTLED_ERRORS: usize = 8;
/// Longer errors are cut to this many bytes.
const MAX_ERROR_BYTES: usize = 256;
/// Bytes of memory for an error without its text: its entry in a tree whose nodes may be half empty.
const ENTRY_BYTES: u64 = 96;
/// The error of a job whose latest attempt has ended without an answer.
const HOLDER_LOST: &str = "its worker was lost, or did not answer in time";

#[derive(Clone, Debug)]
struct LastError {
    text: Box<str>,
    /// The job's [losses](Run::losses) at that time. Any further loss is later than the error.
    losses: u8,
}

impl LastError {
    fn bytes(&self) -> u64 {
        ENTRY_BYTES + self.text.len() as u64
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct LastErrors {
    errors: BTreeMap<Offset, LastError>,
    bytes: u64,
}

impl LastErrors {
    /// Bytes of memory.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Replaces the error of an unfinished job. At the limit, the job with the highest offset loses its error.
    pub(crate) fn note(&mut self, offset: Offset, losses: u8, text: &str, is_throttled: bool) {
        self.forget(offset..offset.plus(1));
        if text.is_empty() {
            return;
        }
        let text = text[..text.floor_char_boundary(MAX_ERROR_BYTES)].into();
        let error = LastError { text, losses };
        self.bytes += error.bytes();
        self.errors.insert(offset, error);
        let limit = if is_throttled {
            THROTTLED_ERRORS
        } else {
            MAX_ERRORS
        };
        while self.errors.len() > limit
            && let Some((_, dropped)) = self.errors.pop_last()
        {
            self.bytes -= dropped.bytes();
        }
    }

    pub(crate) fn forget(&mut self, offsets: Range<Offset>) {
        if self.errors.is_empty() || offsets.is_empty() {
            return;
        }
        for (_, error) in self.errors.extract_if(offsets, |_, _| true) {
            self.bytes -= error.bytes();
        }
    }

    /// The last error of the job at `offset`, which is part of `run`.
    pub(crate) fn of(&self, offset: Offset, run: Run) -> Option<&str> {
        match self.errors.get(&offset) {
            Some(error) if run.losses == 0 || run.losses == error.losses => Some(&error.text),
            Some(_) | None => (run.losses > 0).then_some(HOLDER_LOST),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_jobs_keep_their_errors() {
        let mut errors = LastErrors::default();
        for offset in (0..2 * MAX_ERRORS as u64).rev() {
            errors.note(Offset(offset), 0, &"€".repeat(1000), false);
        }
        let has_error = |errors: &LastErrors, offset| errors.of(Offset(offset), Run::NEW).is_some();
        assert_eq!(
            [0, 999, 1000].map(|at| has_error(&errors, at)),
            [true, true, false]
        );
        assert_eq!(errors.bytes(), 1000 * (ENTRY_BYTES + 255));
        errors.note(Offset(0), 0, "again", true);
        assert_eq!([7, 8].map(|at| has_error(&errors, at)), [true, false]);
        errors.forget(Offset(0)..Offset(8));
        assert_eq!(errors.bytes(), 0);
    }

    #[test]
    fn the_later_one_of_an_error_and_a_loss_is_shown() {
        let after_losses = |losses| Run { losses, ..Run::NEW };
        let mut errors = LastErrors::default();
        errors.note(Offset(1), 0, "declined", false);
        assert_eq!(errors.of(Offset(1), after_losses(0)), Some("declined"));
        assert_eq!(errors.of(Offset(1), after_losses(1)), Some(HOLDER_LOST));
        errors.note(Offset(1), 1, "not stored", false);
        assert_eq!(errors.of(Offset(1), after_losses(1)), Some("not stored"));
    }
}
