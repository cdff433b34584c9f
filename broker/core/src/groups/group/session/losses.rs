//! What the loss of a member means for the records that it held. Most losses have nothing to do with them, but any of those records
//! may have killed the member. So each further loss narrows the search:
//!
//! | losses | the records go out |
//! |---|---|
//! | 1 | like all others |
//! | 2 | isolated: a few at a time, to a member that holds nothing else |
//! | more | isolated, and one at a time |
//!
//! Only the loss of a member that has fetched a single record counts as a failure of that record. A member with key order
//! gets isolated records with all others, and announces each before it begins.

use alloc::vec::Vec;
use core::time::Duration;

use felix_wire::{MemberId, Offset};

use crate::cursor::Delivery;
use crate::groups::{
    group::session::settle::fail,
    group::{Context, Group},
    ledger::runs::{Hold, Run, State},
    members::member::Outbox,
    output::Dispatched,
};

/// From this number of losses on, records are isolated.
pub(crate) const ISOLATED_AT: u8 = 2;
/// The most records in the response to a `fetch isolated`. If one of them kills the member, the others go out one at a time.
const MAX_FETCHED: u64 = 16;

/// The outcome of a `fetch isolated`.
pub(crate) enum Fetch {
    /// The records, if there are any.
    Done(Vec<Dispatched>),
    /// Only the log has the record at this offset.
    Read(Offset),
}

impl Run {
    /// Whether the records go out only in response to `fetch isolated`.
    pub(crate) const fn is_isolated(self) -> bool {
        self.losses >= ISOLATED_AT
    }

    pub(crate) const fn goes_alone(self) -> bool {
        self.losses > ISOLATED_AT
    }

    /// The run after the loss of the member that had this hold on it.
    pub(crate) fn after_loss(self, hold: Hold, now: Duration) -> Self {
        if hold.is_unannounced {
            return self.with(State::Ready);
        }
        let run = Self {
            losses: self.losses.saturating_add(1),
            ..self
        };
        if hold.is_alone {
            fail(run, None, now)
        } else {
            run.with(State::Ready)
        }
    }
}

impl Group {
    /// Gives a member the first isolated record, and up to `more` others with it.
    pub(crate) fn fetch_isolated(&mut self, id: MemberId, more: u16, context: &mut Context<'_>) -> Fetch {
        if self
            .members
            .get(&id)
            .is_none_or(|member| member.is_leaving || member.has_key_order())
            || self.awaits_acks_of_others(id)
        {
            return Fetch::Done(Vec::new());
        }
        let most = MAX_FETCHED.min(1 + u64::from(more));
        let mut frame = Outbox::default();
        let mut records = 0;
        while let Some((range, run)) = self.fetchable() {
            if self.skip(range.clone(), context) {
                continue;
            }
            let left = if run.goes_alone() { 1 } else { most }.saturating_sub(records);
            if left == 0 {
                break;
            }
            match self.fetch(range.start, context) {
                None if records == 0 => return Fetch::Read(range.start),
                Some(Delivery::Batch { to, batch, .. }) if frame.reserve(batch.plain_len()) => {
                    let range = range.start..range.end.min(to).min(range.start.plus(left));
                    records += range.start.distance_to(range.end);
                    self.hold(range.clone(), run.held_by(id, false));
                    frame.jobs.push(Dispatched {
                        attempt: run.attempt(),
                        was_lost: true,
                        expires_at: self.requests.expiry_of(range.start),
                        range,
                        batch,
                    });
                    if run.goes_alone() {
                        break;
                    }
                }
                None | Some(Delivery::Batch { .. }) => break,
                // A gap can harm no member, so it is dispatched as usual.
                Some(Delivery::Gap(gap)) => {
                    let end = gap.to.map_or(range.end, |to| to.min(range.end));
                    self.hold(range.start..end, Run { losses: 0, ..run });
                }
            }
        }
        if let (1, Some(only)) = (records, frame.jobs.first()) {
            self.runs
                .update(only.range.clone(), |run| Some(run.held_by(id, true)));
        }
        self.redeliveries += records;
        Fetch::Done(frame.jobs)
    }
}
