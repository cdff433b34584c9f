//! *Hosted* members: those that the broker runs for a client of another protocol, such as a share consumer of Kafka.
//!
//! Such a member lives in the leader's process and never resumes. So it needs no heartbeat, the log does not have it, and no later
//! leader waits for it. It has credit only while its client waits for records.

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};

use felix_wire::{Batch, Gap, JoinGroup, MemberCredit, MemberId, Offset};

use crate::groups::{
    GroupRefusal,
    group::session::losses::Fetch,
    group::{Context, Group},
    ledger::runs::ALL_OFFSETS,
    members::member::{Consumer, ConsumerId},
    output::{Dispatched, MemberOutput, MemberProgress},
    users::Users,
};
use crate::{cursor::Delivery, shard::ShardConfig};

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
    /// See [`MemberOutput::read_from`].
    pub read_from: Option<Offset>,
    /// See [`MemberOutput::poll_at`].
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

impl Group {
    /// See [`GroupAccess::host`](crate::GroupAccess::host).
    pub(crate) fn host(
        &mut self,
        id: ConsumerId,
        join: &JoinGroup,
        shard: &ShardConfig,
        shards: u32,
        context: &mut Context<'_>,
    ) -> Consumer {
        if self.members.contains_key(&join.member) {
            self.close_connection(join.member, context);
            self.lose(join.member, ALL_OFFSETS);
        }
        // Unlike other joins, this one changes nothing that the log has.
        let was_due = self.storage.is_due;
        let consumer = self.join(id, join, shard, shards, context);
        self.storage.is_due = was_due;
        self.add_users(Users::ShareConsumers);
        if let Some(member) = self.members.get_mut(&join.member) {
            member.is_hosted = true;
            member.is_awaited = false;
            if let Some(connection) = &mut member.connection {
                connection.claims = None;
            }
        }
        consumer
    }

    /// See [`GroupAccess::take`](crate::GroupAccess::take).
    pub(crate) fn take(
        &mut self,
        consumer: &Consumer,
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
        self.replace_credit(consumer, credit)?;
        self.begin_poll(consumer, progress)?;
        let mut output = MemberOutput::default();
        if demand.choice == Choice::Isolated {
            let more = u16::try_from(demand.records.saturating_sub(1)).unwrap_or(u16::MAX);
            match self.fetch_isolated(consumer.member, more, context) {
                Fetch::Done(jobs) => taken.jobs.extend(jobs.into_iter().map(TakenJobs::from)),
                Fetch::Read(from) => taken.read_from = Some(from),
            }
        }
        self.dispatch(context);
        self.take_outbox(consumer, &mut output)?;
        taken.jobs.extend(output.jobs.into_iter().map(TakenJobs::from));
        taken.gaps.extend(output.gaps.into_iter().flatten());
        self.settle_gaps(consumer)?;
        taken.poll_at = self.timer;

        let has_nothing = taken.jobs.is_empty() && taken.gaps.is_empty();
        let connection = self.connection(consumer)?;
        // This keeps the batch of an isolated record in memory once it is read.
        connection.fetches = u64::from(taken.read_from.is_some());
        if has_nothing {
            connection.polls_at = taken.poll_at;
        } else {
            connection.credit = MemberCredit::default();
        }
        if has_nothing && credit.records > 0 {
            taken.read_from = self.records.begin_read(consumer.id);
        }
        Ok(taken)
    }

    /// See [`GroupAccess::has_isolated`](crate::GroupAccess::has_isolated).
    pub(crate) fn has_isolated(&self) -> bool {
        self.fetchable().is_some()
    }

    /// See [`GroupAccess::withdraw`](crate::GroupAccess::withdraw).
    pub(crate) fn withdraw(&mut self, consumer: &Consumer) -> Result<(), GroupRefusal> {
        self.replace_credit(consumer, MemberCredit::default())?;
        self.records.end_read(consumer.id);
        let connection = self.connection(consumer)?;
        connection.fetches = 0;
        // Nobody waits for a wake-up until the next take.
        connection.polls_at = Duration::ZERO;
        Ok(())
    }

    /// The credit counts from what was dispatched and is not taken yet. That goes back to the group if it is too much now.
    fn replace_credit(&mut self, consumer: &Consumer, credit: MemberCredit) -> Result<(), GroupRefusal> {
        let connection = self.connection(consumer)?;
        let untaken: u64 = connection.outbox.jobs.iter().map(Dispatched::records).sum();
        let is_too_much = credit.records == 0 || untaken > credit.records;
        connection.credit = credit;
        connection.used.records = if is_too_much { 0 } else { untaken };
        if is_too_much {
            self.recall_unsent(consumer.member);
        }
        Ok(())
    }

    /// No network lies between the group and a hosted member, so the gaps that were taken have arrived.
    fn settle_gaps(&mut self, consumer: &Consumer) -> Result<(), GroupRefusal> {
        let connection = self.connection(consumer)?;
        let count = connection.gaps_sent;
        if let Some(gap) = connection.gap_in_write.take() {
            self.acknowledge(gap);
        }
        self.confirm_gaps(consumer, count)
    }

    /// See [`GroupAccess::lose`](crate::GroupAccess::lose).
    pub(crate) fn lose_records(
        &mut self,
        consumer: &Consumer,
        offsets: Range<Offset>,
    ) -> Result<(), GroupRefusal> {
        self.connection(consumer)?;
        self.lose(consumer.member, offsets);
        Ok(())
    }

    /// Treats the records that a member holds at these offsets as if it had been lost with them.
    pub(crate) fn lose(&mut self, id: MemberId, offsets: Range<Offset>) {
        let now = self.now();
        let held = self.runs.held_records();
        self.runs.update_held(offsets, |run, hold| {
            if hold.member == id {
                run.after_loss(hold, now)
            } else {
                run
            }
        });
        if self.runs.held_records() < held {
            // A record that has failed by this loss has a new delay.
            self.timer = Duration::ZERO;
            self.store_failures();
        }
    }

    /// See [`GroupAccess::kept_batch`](crate::GroupAccess::kept_batch).
    pub(crate) fn kept_batch(&self, offset: Offset) -> Option<Batch> {
        match self.records.find(offset)? {
            Delivery::Batch { batch, .. } => Some(batch.clone()),
            Delivery::Gap(_) => None,
        }
    }
}
