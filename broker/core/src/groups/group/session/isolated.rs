//! A member's `fetch isolated`: it gets a few of the records that may have killed other members.

use alloc::vec::Vec;

use felix_wire::{FetchIsolated, Offset};

use super::Session;
use crate::cursor::Delivery;
use crate::groups::{
    GroupRefusal,
    context::Context,
    ledger::Run,
    members::{Member, Outbox},
    output::Dispatched,
};

/// The most records in the response to a `fetch isolated`. If one of them kills the member, the others go out one at a time.
const MAX_FETCHED: u64 = 16;

/// The outcome of a `fetch isolated`.
pub(super) enum Fetch {
    /// The records, if there are any.
    Done(Vec<Dispatched>),
    /// Only the log has the record at this offset.
    Read(Offset),
}

impl Session<'_> {
    /// The member asks for isolated records. Its next poll responds.
    pub(crate) fn request_isolated(&mut self, fetch: FetchIsolated) -> Result<(), GroupRefusal> {
        self.connection()?.request_isolated(fetch);
        Ok(())
    }

    /// See [`GroupAccess::has_isolated`](crate::GroupAccess::has_isolated).
    pub(crate) fn has_isolated(&self) -> bool {
        self.kind.fetchable(self.queue).is_some()
    }

    /// Gives the member the first isolated record, and up to `more` others with it.
    pub(super) fn fetch_isolated(&mut self, more: u16, context: &mut Context<'_>) -> Fetch {
        let Self {
            queue,
            kind,
            consumer,
        } = self;
        let id = consumer.member;
        if queue.members.get(id).is_none_or(Member::is_leaving) || !kind.may_fetch(queue, id) {
            return Fetch::Done(Vec::new());
        }
        let most = MAX_FETCHED.min(1 + u64::from(more));
        let mut frame = Outbox::default();
        let mut records = 0;
        while let Some((range, run)) = kind.fetchable(queue) {
            if kind.skip(queue, range.clone(), context) {
                continue;
            }
            let left = if run.goes_alone() { 1 } else { most }.saturating_sub(records);
            if left == 0 {
                break;
            }
            match queue.fetch(range.start, context) {
                None if records == 0 => return Fetch::Read(range.start),
                Some(Delivery::Batch { to, batch, .. }) if frame.reserve(batch.plain_len()) => {
                    let range = range.start..range.end.min(to).min(range.start.plus(left));
                    records += range.start.distance_to(range.end);
                    kind.hold_fetched(queue, id, range.clone(), run);
                    frame.push(Dispatched {
                        attempt: run.attempt(),
                        was_lost: true,
                        expires_at: kind.expiry_of(range.start),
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
                    queue.ledger.hold(range.start..end, Run { losses: 0, ..run });
                }
            }
        }
        if let (1, Some(only)) = (records, frame.jobs().first()) {
            queue
                .ledger
                .change_holds(only.range.clone(), |run, _| run.held_by(id, true).state);
        }
        queue.count_redeliveries(records);
        Fetch::Done(frame.into_jobs())
    }
}
