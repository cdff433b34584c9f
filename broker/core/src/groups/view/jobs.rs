//! Which offsets of a group are unfinished jobs, and in what state. The caller reads the records, because the group has no keys.

use alloc::string::String;
use core::time::Duration;

use felix_wire::{MemberId, Nanos, Offset, ShardId};

use super::GroupView;
use crate::groups::{
    clocks::{since_1970, to_nanos},
    ledger::{ALL_OFFSETS, Run, Scheduled, State},
};

/// The jobs that a listing needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobSelection {
    /// All unfinished ones.
    All,
    /// Those that have failed, or have lost their holder.
    Failed,
    /// Those that a member holds.
    Held,
}

/// What a job waits for, apart from the jobs before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobState {
    /// It is due, and no member has it.
    Waiting,
    /// A member has it. The shard does not learn when the member begins it.
    Held,
    /// It has failed, and its backoff ends at this wall time.
    Retrying(Nanos),
    /// It was scheduled or postponed for this wall time.
    Delayed(Nanos),
}

/// What a shard knows about an unfinished job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobStatus {
    /// What it waits for.
    pub state: JobState,
    /// How often it has failed.
    pub failures: u32,
    /// The member that has it. With key order, that member also keeps the jobs that wait.
    pub holder: Option<MemberId>,
    /// See [`GroupView::last_error`].
    pub last_error: Option<String>,
}

/// Which earlier jobs a job has to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobOrder {
    /// None.
    Any,
    /// Those of its key.
    ByKey,
    /// All of its shard.
    ByShard,
    /// Those that this ancestor of the shard had before a growth.
    AfterShard(ShardId),
}

impl JobSelection {
    const fn takes(self, run: Run) -> bool {
        match self {
            Self::All => true,
            Self::Failed => run.failures > 0 || run.losses > 0,
            Self::Held => run.is_held(),
        }
    }
}

impl GroupView<'_> {
    /// Which earlier jobs a job has to wait for. An ordered group counts as ordered by shard until a member with key order has joined.
    pub fn job_order(self) -> JobOrder {
        let Some(order) = self.group.order() else {
            return JobOrder::Any;
        };
        match order.awaited_ancestor() {
            Some(ancestor) => JobOrder::AfterShard(ancestor),
            None if order.has_key_order(self.group.queue()) => JobOrder::ByKey,
            None => JobOrder::ByShard,
        }
    }

    /// The first offset from `from` on that may have a selected job. It may lie at the shard's tail, or beyond it.
    pub fn next_job(self, from: Offset, selection: JobSelection) -> Option<Offset> {
        let ledger = &self.group.queue().ledger;
        let later = from..ALL_OFFSETS.end;
        let mut runs = ledger.runs().within(later.clone());
        let in_run = runs.find_map(|(offsets, run)| selection.takes(run).then_some(offsets.start));
        if selection != JobSelection::All {
            return in_run;
        }
        let scheduled = ledger.schedule().within(later).next();
        let others = scheduled.map_or_else(|| ledger.next(), |range| range.offsets.start);
        Some(in_run.unwrap_or(others).min(others).max(from))
    }

    /// The status of the record at `offset`, whose header has this time. `None` if it is finished, or not selected.
    pub fn job(
        self,
        offset: Offset,
        deliver_at: Option<Nanos>,
        selection: JobSelection,
    ) -> Option<JobStatus> {
        let ledger = &self.group.queue().ledger;
        let is_scheduled = |time: Nanos| {
            let time = time.0 / 1_000_000;
            ledger.schedule().has(Scheduled { time, offset })
        };
        let run = ledger.runs().at(offset).or_else(|| {
            (offset >= ledger.next() || deliver_at.is_some_and(is_scheduled)).then_some(Run::NEW)
        });
        let run = run.filter(|run| selection.takes(*run))?;
        Some(JobStatus {
            state: self.state_of(run, deliver_at),
            failures: run.failures,
            holder: match run.state {
                State::Held(hold) => Some(hold.member),
                State::Ready | State::Delayed(_) | State::Postponed(_) | State::Due => None,
            },
            last_error: self.last_error(offset).map(String::from),
        })
    }

    fn state_of(self, run: Run, deliver_at: Option<Nanos>) -> JobState {
        let timer = &self.group.queue().timer;
        // The delays of a recovered group end at wall times, and both of its clocks are at 0.
        let retrying = |until: Duration| JobState::Retrying(to_nanos(timer.wall() + (until - timer.now())));
        let early = deliver_at.filter(|time| run.failures == 0 && since_1970(*time) > timer.wall());
        match (run.state, early) {
            (State::Postponed(until), _) => JobState::Delayed(to_nanos(until)),
            (State::Delayed(until), _) if until > timer.now() => retrying(until),
            (State::Held(hold), _) if hold.retries_at() > timer.now() => retrying(hold.retries_at()),
            (_, Some(time)) => JobState::Delayed(time),
            (State::Held(_), None) => JobState::Held,
            (State::Ready | State::Due | State::Delayed(_), None) => JobState::Waiting,
        }
    }
}
