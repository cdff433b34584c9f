//! *Hosted* members: those that the broker runs for a client of another protocol, such as a share consumer of Kafka.
//!
//! Such a member lives in the leader's process and never resumes. So it needs no heartbeat, the log does not have it, and no later
//! leader waits for it. It has credit only while its client waits for records.

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};

use felix_wire::{Batch, Gap, MemberCredit, Offset};

use super::{Session, dispatch, isolated::Fetch};
use crate::groups::{
    GroupRefusal,
    context::Context,
    output::{Dispatched, Frames, MemberProgress},
};

/// What a hosted member asks for.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// The most records. It is not 0.
    pub records: u64,
    /// The most plain bytes. The first record may exceed them.
    pub bytes: u64,
    /// Which records.
    pub choice: Choice,
}

/// Whether a hosted member takes isolated records, which may have killed other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// It takes only the others.
    Ordinary,
    /// It takes the others, but none while isolated records wait.
    OrdinaryUnlessIsolated,
    /// It takes only isolated records.
    Isolated,
}

/// What a hosted member gets at once.
#[derive(Clone, Debug, Default)]
pub struct Taken {
    /// The records, which it holds now.
    pub jobs: Vec<TakenJobs>,
    /// The gaps, which count as acknowledged and confirmed. The caller has to report them.
    pub gaps: Vec<Gap>,
    /// Whether isolated records were waiting.
    pub has_isolated: bool,
    /// See [`MemberOutput::read_from`](crate::MemberOutput::read_from).
    pub read_from: Option<Offset>,
    /// See [`MemberOutput::poll_at`](crate::MemberOutput::poll_at).
    pub poll_at: Duration,
}

/// Consecutive records of one batch.
#[derive(Clone, Debug)]
pub struct TakenJobs {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// 1 plus the number of their failures.
    pub attempt: u32,
    /// Whether a member was lost with them since their last nack.
    pub was_lost: bool,
    /// The whole batch, as it is stored.
    pub batch: Batch,
}

impl From<Dispatched> for TakenJobs {
    fn from(jobs: Dispatched) -> Self {
        Self {
            offsets: jobs.range,
            attempt: jobs.attempt,
            was_lost: jobs.was_lost,
            batch: jobs.batch,
        }
    }
}

impl Session<'_> {
    /// See [`GroupAccess::take`](crate::GroupAccess::take).
    pub(crate) fn take(
        &mut self,
        demand: Demand,
        progress: MemberProgress,
        context: &mut Context<'_>,
    ) -> Result<Taken, GroupRefusal> {
        let mut taken = Taken {
            has_isolated: self.has_isolated(),
            ..Taken::default()
        };
        let credit = match demand.choice {
            Choice::OrdinaryUnlessIsolated if taken.has_isolated => MemberCredit::default(),
            Choice::Isolated => MemberCredit::default(),
            Choice::Ordinary | Choice::OrdinaryUnlessIsolated => MemberCredit {
                records: demand.records,
                bytes: demand.bytes,
            },
        };
        self.replace_credit(credit)?;
        self.begin_poll(progress)?;
        if demand.choice == Choice::Isolated {
            let more = u16::try_from(demand.records.saturating_sub(1)).unwrap_or(u16::MAX);
            match self.fetch_isolated(more, context) {
                Fetch::Done(jobs) => taken.jobs.extend(jobs.into_iter().map(TakenJobs::from)),
                Fetch::Read(from) => taken.read_from = Some(from),
            }
        }
        dispatch(self.queue, self.kind, context);
        let mut frames = Frames::default();
        self.take_outbox(&mut frames);
        taken.jobs.extend(frames.jobs.into_iter().map(TakenJobs::from));
        taken
            .gaps
            .extend(frames.opening_gap.into_iter().chain(frames.gap));
        self.settle_gaps()?;
        taken.poll_at = self.queue.timer.ends_at();

        let has_nothing = taken.jobs.is_empty() && taken.gaps.is_empty();
        let connection = self.connection()?;
        connection.set_fetching(taken.read_from.is_some());
        if has_nothing {
            connection.set_poll_time(taken.poll_at);
        } else {
            connection.set_credit(MemberCredit::default());
        }
        if has_nothing && credit.records > 0 {
            taken.read_from = self.queue.records.begin_read(self.consumer.id);
        }
        Ok(taken)
    }

    /// See [`GroupAccess::withdraw`](crate::GroupAccess::withdraw).
    pub(crate) fn withdraw(&mut self) -> Result<(), GroupRefusal> {
        self.replace_credit(MemberCredit::default())?;
        self.queue.records.end_read(self.consumer.id);
        let connection = self.connection()?;
        connection.set_fetching(false);
        // Nobody waits for a wake-up until the next take.
        connection.set_poll_time(Duration::ZERO);
        Ok(())
    }

    /// The credit counts from what was dispatched and is not taken yet. That goes back to the group if it is too much now.
    fn replace_credit(&mut self, credit: MemberCredit) -> Result<(), GroupRefusal> {
        let fits = self.connection()?.replace_credit(credit);
        if !fits {
            self.kind.recall_unsent(self.queue, self.consumer.member);
        }
        Ok(())
    }

    /// No network lies between the group and a hosted member, so the gaps that were taken have arrived.
    fn settle_gaps(&mut self) -> Result<(), GroupRefusal> {
        let gaps = self.connection()?.gaps_mut();
        let count = gaps.count();
        if let Some(gap) = gaps.take_in_write() {
            self.kind.acknowledge(self.queue, gap);
        }
        let storage = self.queue.ledger.storage_mut();
        self.queue.members.confirm_gaps(self.consumer, count, storage);
        Ok(())
    }

    /// See [`GroupAccess::lose`](crate::GroupAccess::lose).
    pub(crate) fn lose(&mut self, offsets: Range<Offset>) -> Result<(), GroupRefusal> {
        self.connection()?;
        self.queue.lose(self.consumer.member, offsets);
        Ok(())
    }
}
