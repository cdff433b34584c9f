//! The state of a member's QUIC stream: its credit, its outbox, and what it has asked for.

use core::{mem, ops::Range, time::Duration};

use felix_wire::{
    BeginJob, FetchIsolated, Frame, Gap, GroupStatus, JobChanged, JobTerms, MemberCredit, MemberOptions,
    Offset, StuckKey,
};

use super::{outbox::Outbox, status::Status, unconfirmed_gap::SentGaps};
use crate::effect::Effect;
use crate::groups::{
    consumer::ConsumerId,
    context::Context,
    output::{Dispatched, Frames},
};

/// What the settlements at the beginning of a QUIC stream refer to. The first credit ends this phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claims {
    /// The member does not resume.
    None,
    /// To records that this shard has dispatched, possibly under a former leader.
    Valid,
    /// To another incarnation of the shard. They are ignored.
    Stale,
}

/// What a member of an ordered group has said about key order.
#[derive(Clone, Debug, Default)]
struct Keys {
    options: MemberOptions,
    /// The shard has agreed to key order.
    is_granted: bool,
    stuck: StuckKey,
}

#[derive(Clone, Debug)]
pub(crate) struct Connection {
    id: ConsumerId,
    claims: Option<Claims>,
    keys: Keys,
    credit: MemberCredit,
    /// What was dispatched against the credit. Its bytes are estimates until the caller has reported what it sent.
    used: MemberCredit,
    outbox: Outbox,
    gaps: SentGaps,
    /// `fetch isolated` frames without a response.
    fetches: u64,
    last_fetch: FetchIsolated,
    status: Status,
    /// Its task polls by this time without being woken.
    polls_at: Duration,
}

impl Connection {
    pub(super) fn new(id: ConsumerId, claims: Option<Claims>) -> Self {
        Self {
            id,
            claims,
            keys: Keys::default(),
            credit: MemberCredit::default(),
            used: MemberCredit::default(),
            outbox: Outbox::default(),
            gaps: SentGaps::default(),
            fetches: 0,
            last_fetch: FetchIsolated::default(),
            status: Status::default(),
            polls_at: Duration::ZERO,
        }
    }

    pub(super) const fn id(&self) -> ConsumerId {
        self.id
    }

    /// `None` after the first credit.
    pub(crate) const fn claims(&self) -> Option<Claims> {
        self.claims
    }

    /// Returns false if they have ended before.
    pub(super) const fn end_claims(&mut self) -> bool {
        self.claims.take().is_some()
    }

    pub(crate) const fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    pub(crate) const fn gaps(&self) -> &SentGaps {
        &self.gaps
    }

    pub(crate) const fn gaps_mut(&mut self) -> &mut SentGaps {
        &mut self.gaps
    }

    pub(crate) const fn status(&self) -> &Status {
        &self.status
    }

    pub(crate) const fn status_mut(&mut self) -> &mut Status {
        &mut self.status
    }

    pub(crate) const fn set_credit(&mut self, credit: MemberCredit) {
        self.credit = credit;
    }

    /// Sets a credit that counts from what is in the outbox. Returns false if that is too much now, and has to be recalled.
    pub(crate) fn replace_credit(&mut self, credit: MemberCredit) -> bool {
        let untaken: u64 = self.outbox.jobs().iter().map(Dispatched::records).sum();
        let fits = credit.records > 0 && untaken <= credit.records;
        self.credit = credit;
        self.used.records = if fits { untaken } else { 0 };
        fits
    }

    const fn credit_left(&self) -> MemberCredit {
        MemberCredit {
            records: self.credit.records.saturating_sub(self.used.records),
            bytes: self.credit.bytes.saturating_sub(self.used.bytes),
        }
    }

    pub(super) const fn has_capacity(&self) -> bool {
        let left = self.credit_left();
        left.records > 0 && left.bytes > 0 && !self.outbox.is_full()
    }

    /// Puts as many of the records into the outbox as the credit allows, and returns their offsets. `None` if the outbox is full.
    pub(super) fn give_records(&mut self, mut jobs: Dispatched) -> Option<Range<Offset>> {
        if !self.outbox.reserve(jobs.batch.plain_len()) {
            return None;
        }
        let left = self.credit_left();
        let record_bytes = Dispatched::record_bytes(&jobs.batch);
        let allowed = left.records.min(left.bytes.div_ceil(record_bytes));
        let records = jobs.records().min(allowed);
        jobs.range.end = jobs.range.start.plus(records);
        self.used.records += records;
        self.used.bytes += records * record_bytes;
        let given = jobs.range.clone();
        self.outbox.push(jobs);
        Some(given)
    }

    /// Like [`Self::give_records`], for the part of a gap that lies in `range`.
    pub(super) fn give_gap(&mut self, range: Range<Offset>, gap: Gap) -> Option<Range<Offset>> {
        self.outbox.push_gap(range, gap)
    }

    /// Empties the outbox, and returns the offsets that were dispatched to the member but not yet written to it.
    pub(crate) fn recall_unsent(&mut self) -> impl Iterator<Item = Range<Offset>> + use<> {
        let unsent = mem::take(&mut self.outbox).into_unsent();
        unsent.chain(self.gaps.take_in_write())
    }

    /// The task is awake, and has written `sent_bytes` of records so far.
    pub(crate) fn begin_poll(&mut self, sent_bytes: u64, now: Duration) {
        self.status.forget_ended_postponements(now);
        self.polls_at = Duration::ZERO;
        let unsent = self.outbox.jobs().iter();
        let unsent = unsent.map(|jobs| jobs.records() * Dispatched::record_bytes(&jobs.batch));
        self.used.bytes = sent_bytes + unsent.sum::<u64>();
    }

    /// Moves the outbox into `frames`, without the jobs that are abandoned. Returns whether those have freed credit.
    pub(super) fn take_outbox(
        &mut self,
        frames: &mut Frames,
        is_abandoned: impl Fn(&Dispatched) -> bool,
    ) -> bool {
        mem::take(&mut self.outbox).move_into(frames);
        let abandoned = frames.jobs.extract_if(.., |jobs| is_abandoned(jobs));
        let refund: u64 = abandoned.map(|jobs| jobs.records()).sum();
        self.used.records -= refund;
        self.fetches -= u64::from(frames.fetched.is_some());
        refund > 0
    }

    /// The task will poll by `deadline`, or when the next status is due. Returns that time.
    pub(crate) fn plan_poll(&mut self, deadline: Duration, of_group: GroupStatus) -> Duration {
        self.polls_at = deadline.min(self.status.due_at(of_group));
        self.polls_at
    }

    /// For a hosted member, which gets no statuses.
    pub(crate) const fn set_poll_time(&mut self, time: Duration) {
        self.polls_at = time;
    }

    /// Wakes the task, unless that polls by `deadline` anyway.
    pub(super) fn wake_by(&mut self, deadline: Duration, context: &mut Context<'_>) {
        if deadline < self.polls_at {
            self.polls_at = Duration::ZERO;
            context.effects.push(Effect::WakeMember(self.id));
        }
    }

    /// Wakes the task after a frame of the member, if it has to poll earlier than it planned.
    pub(crate) fn wake_after_frame(
        &mut self,
        of_group: GroupStatus,
        is_all_stored: bool,
        timer: Duration,
        context: &mut Context<'_>,
    ) {
        if is_all_stored {
            self.status.confirm_settle_frames();
        }
        let deadline = if self.fetches > 0 || self.outbox.has_notices() {
            Duration::ZERO
        } else {
            self.status.due_at(of_group).min(timer)
        };
        self.wake_by(deadline, context);
    }

    pub(crate) const fn request_isolated(&mut self, fetch: FetchIsolated) {
        self.fetches += 1;
        self.last_fetch = fetch;
    }

    /// The `fetch isolated` that needs a response, if there is one.
    pub(crate) fn open_fetch(&self) -> Option<FetchIsolated> {
        (self.fetches > 0).then_some(self.last_fetch)
    }

    /// Whether a hosted member waits for an isolated record. That keeps its batch in memory once it is read.
    pub(crate) fn set_fetching(&mut self, is_fetching: bool) {
        self.fetches = u64::from(is_fetching);
    }

    pub(crate) const fn set_options(&mut self, options: MemberOptions) {
        self.keys.options = options;
    }

    pub(super) const fn has_key_order(&self) -> bool {
        self.keys.is_granted
    }

    /// Agrees to key order if the member has asked for it, and no round of its is under way. Returns whether it did.
    pub(super) fn grant_key_order(&mut self, are_records_held: bool, session_timeout: Duration) -> bool {
        let is_granted = self.keys.options.key_order
            && !self.keys.is_granted
            && self.outbox.jobs().is_empty()
            && (self.claims.is_some() || !are_records_held);
        if is_granted {
            self.keys.is_granted = true;
            self.status.send_heartbeats(session_timeout);
            self.outbox.notify(Frame::KeyOrder);
        }
        is_granted
    }

    pub(crate) const fn stuck_key(&self) -> &StuckKey {
        &self.keys.stuck
    }

    pub(crate) fn set_stuck_key(&mut self, stuck: StuckKey) {
        self.keys.stuck = stuck;
    }

    /// Says that the shard's records go to this member. Returns false if it does not want to know, or is about to.
    pub(crate) fn tell_new_holder(&mut self) -> bool {
        let is_new = self.keys.options.new_holder && !self.outbox.notices().contains(&Frame::NewHolder);
        if is_new {
            self.outbox.notify(Frame::NewHolder);
        }
        is_new
    }

    /// Gives the terms for the records that were just dispatched. A gap has none.
    pub(crate) fn tell_terms(&mut self, offsets: Range<Offset>, terms: JobTerms) {
        if terms != JobTerms::default() && !self.outbox.has_gap() {
            self.outbox.notify(Frame::JobTerms(JobTerms { offsets, ..terms }));
        }
    }

    pub(crate) fn tell_change(&mut self, change: JobChanged) {
        self.outbox.tell_change(change);
    }

    pub(crate) fn answer_begin_job(&mut self, job: BeginJob) {
        let notices = self.outbox.notices().iter();
        let unanswered = notices.filter(|frame| matches!(frame, Frame::BeginJob(_)));
        if unanswered.count() < BeginJob::MAX_UNANSWERED {
            self.outbox.notify(Frame::BeginJob(job));
        }
    }
}
