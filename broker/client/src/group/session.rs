//! [`Session`]: the task of a member for one shard. It joins the group there, moves frames between the QUIC stream and the member's
//! state, and joins again when the stream ends or the shard has a better route.

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use felix_quic::SendStream;
use felix_wire::{
    ConfigureGroup, ErrorCode, ErrorKind, Frame, GROUP_IS_NEW_FOR, Generation, GroupJoined, GroupKind,
    Incarnation, JoinGroup, MAX_FRAME_BYTES, MemberId, Offset, Owner, ShardId, SlowPolicy, Start, StreamName,
    Subscribe, SubscriptionName,
};
use tokio::{
    sync::{Semaphore, oneshot, watch},
    time::timeout,
};

use super::{
    arrival::decode,
    configure::{configure_once, is_about_leader},
    shared::Shared,
    state::{Postponing, Settings},
    writer::FrameWriter,
};
use crate::{
    backoff::Backoff,
    error::{SubscribeError, is_missing},
    frames::{FrameReader, ReadEnd},
    layout::Layout,
    link::{Link, Links},
    record::Gap,
    reopen::{OpenFailure, ReopenBackoff, present_layout},
    route::{OpenRoute, Route},
    state::{Reopening, TrackedShard},
};

/// What a member says when it joins. It is the same for every shard and every reconnect.
pub(super) struct JoinParams {
    pub(super) links: Arc<Links>,
    pub(super) stream: StreamName,
    /// It changes when the stream grows.
    pub(super) layout: watch::Sender<Arc<Layout>>,
    /// The number of shards at the opening. `start` applies only to those.
    pub(super) first_shards: u32,
    pub(super) group: SubscriptionName,
    pub(super) kind: GroupKind,
    pub(super) member: MemberId,
    pub(super) start: Start,
    pub(super) policy: Option<SlowPolicy>,
    pub(super) window: u64,
    pub(super) settings: Settings,
    /// What the program has asked of the group.
    pub(super) wanted: ConfigureGroup,
    /// How long the first join may take, and how long the stream or the right to it may be missing later.
    pub(super) delivery_timeout: Duration,
}

/// A member's task for one shard.
pub(super) struct Session {
    params: Arc<JoinParams>,
    shared: Arc<Shared>,
    shard: ShardId,
    route: Route,
    /// The group's generation, as shard 0 has last named it.
    generation: watch::Sender<Generation>,
    /// The shard's incarnation, once the member has joined it.
    incarnation: Option<Incarnation>,
}

/// A QUIC stream on which the member has joined.
struct Joined {
    send: SendStream,
    begun_replies: Arc<Semaphore>,
    reader: FrameReader,
    /// The broker has finished the stream without an error. After `leave group`, that means that the leave is stored.
    is_finished: bool,
}

type Opened = (Joined, OpenRoute);

/// The time at which the shard last refused a settlement. A new leader may not know the record of a late ack. It then
/// refuses once, and accepts that ack when the member joins again with its claims. A second refusal soon after the
/// first has another cause, and is final.
#[derive(Default)]
struct LateAcks(Option<Instant>);

impl LateAcks {
    const REPEATED_WITHIN: Duration = Duration::from_secs(5);

    fn may_explain_refusal(&mut self, now: Instant) -> bool {
        let former = self.0.replace(now);
        former.is_none_or(|former| now.saturating_duration_since(former) >= Self::REPEATED_WITHIN)
    }
}

impl Session {
    pub(super) fn new(
        params: Arc<JoinParams>,
        shared: Arc<Shared>,
        shard: ShardId,
        route: Route,
        generation: watch::Sender<Generation>,
    ) -> Self {
        Self {
            route,
            params,
            shared,
            shard,
            generation,
            incarnation: None,
        }
    }

    fn index(&self) -> usize {
        self.shard.0 as usize
    }

    /// Runs until the member has left the shard, or an error is final. Nobody waits for the answer of a shard that a growth has added.
    pub(super) async fn run(mut self, answered: Option<oneshot::Sender<()>>) -> Result<(), SubscribeError> {
        let shards = self.params.links.shards();
        let tracked = shards.track(&self.params.stream, self.shard, Reopening::InBackground);
        if self.shard != ShardId(0) {
            let mut generation = self.generation.subscribe();
            generation.wait_for(|known| *known != Generation::NEW).await.ok();
        }
        let mut first = None;
        if let Some(answered) = answered {
            first = self.join_first().await?;
            answered.send(()).ok();
        }
        let mut backoff = ReopenBackoff::new(Instant::now());
        let mut pause = Duration::ZERO;
        let mut late_acks = LateAcks::default();
        loop {
            let (mut joined, open_route) = match first.take() {
                Some(opened) => opened,
                None => self.join_again(pause).await?,
            };
            backoff.begin(Instant::now());
            tracked.set_open(joined.send.downgrade());
            let served = self.serve(&mut joined, open_route, &tracked).await;
            tracked.set_lost();
            tracked.set_awaited_parent(None);
            // A leave that meets a change of the leader is repeated, or the next leader would wait for this member.
            if self.shared.update(|state| state.disconnected(self.index())) && joined.is_finished {
                return Ok(());
            }
            pause = match served {
                Ok(()) => Duration::ZERO,
                Err(failure) => {
                    self.check_end(failure, &mut late_acks)?;
                    backoff.end(Instant::now())
                }
            };
        }
    }

    /// Returns the error if the reason for which the QUIC stream has ended is final.
    fn check_end(&self, failure: OpenFailure, late_acks: &mut LateAcks) -> Result<(), SubscribeError> {
        let (code, message) = match failure {
            OpenFailure::Transient => return Ok(()),
            OpenFailure::Final(error) => return Err(error),
            OpenFailure::Broker { code, message } => (code, message),
        };
        let is_late_ack = code == ErrorCode::NotDelivered && late_acks.may_explain_refusal(Instant::now());
        // An abandoned attempt to join may have replaced this QUIC stream. A missing right or stream may come back.
        let may_pass = is_late_ack || is_missing(code) || code == ErrorCode::Superseded;
        if code.kind() == ErrorKind::DoNotRetry && !may_pass {
            return Err(SubscribeError::Refused { code, message });
        }
        if matches!(
            code,
            ErrorCode::SessionExpired | ErrorCode::Forbidden | ErrorCode::TooSlow
        ) {
            tracing::warn!(%code, reason = message, shard = self.shard.0, "the broker has removed the member; joining again");
        }
        Ok(())
    }

    /// Joins for the first time. Returns `None` if the shard's leader is unavailable and the member can begin without it.
    async fn join_first(&mut self) -> Result<Option<Opened>, SubscribeError> {
        let is_first_shard = self.shard == ShardId(0);
        // A new group that starts at the latest record fixes its start in a shard only when a member joins that shard.
        // So `open` must wait for every shard, or the group could skip records that are published after it has
        // returned. Once the group is no longer new, a shard finds the start by the time of its records.
        let may_skip = self.params.start == Start::Latest && self.params.kind != GroupKind::Responders;
        let optional_from = Instant::now()
            + if may_skip {
                GROUP_IS_NEW_FOR
            } else {
                Duration::ZERO
            };
        let waited = self.params.delivery_timeout;
        let mut refused = None;
        let attempts = async {
            let mut failures = Backoff::default();
            loop {
                match self.join().await {
                    Ok(opened) => return Ok(Some(opened)),
                    Err(OpenFailure::Transient) => {}
                    Err(OpenFailure::Final(error)) => return Err(error),
                    Err(OpenFailure::Broker { code, message }) => {
                        let error = SubscribeError::Refused { code, message };
                        if !is_about_leader(code) {
                            return Err(error);
                        } else if !is_first_shard && Instant::now() >= optional_from {
                            return Ok(None);
                        }
                        refused = Some(error);
                    }
                }
                self.route.pause(failures.next_pause()).await;
            }
        };
        let joined = timeout(waited, attempts).await;
        joined.unwrap_or_else(|_| Err(refused.unwrap_or_else(|| self.params.links.not_opened(waited).into())))
    }

    /// Joins after a pause, and retries until that succeeds or an error is final.
    async fn join_again(&mut self, mut pause: Duration) -> Result<Opened, SubscribeError> {
        let mut failures = Backoff::default();
        let mut missing_since = None;
        let mut reported = None;
        loop {
            // A new leader waits for the member's claims only for one session timeout.
            let longest = self.params.settings.heartbeat_interval();
            self.route.pause(pause.min(longest)).await;
            match self.join().await {
                Ok(opened) => return Ok(opened),
                Err(OpenFailure::Transient) => {}
                Err(OpenFailure::Final(error)) => return Err(error),
                Err(OpenFailure::Broker { code, message }) => {
                    let may_pass = if is_missing(code) {
                        missing_since.get_or_insert_with(Instant::now).elapsed()
                            < self.params.delivery_timeout
                    } else {
                        code.kind() != ErrorKind::DoNotRetry || code == ErrorCode::UpgradeInProgress
                    };
                    if !may_pass {
                        return Err(SubscribeError::Refused { code, message });
                    }
                    if reported.replace(code) != Some(code) {
                        tracing::warn!(%code, reason = message, shard = self.shard.0, "the member waits to join a shard");
                    }
                }
            }
            pause = failures.next_pause();
        }
    }

    /// Makes one attempt to join, at the shard's leader if possible.
    async fn join(&mut self) -> Result<Opened, OpenFailure> {
        let ((joined, answer), open_route) = self.route.open(|link| self.join_at(link)).await?;
        if self.incarnation.is_some_and(|known| known != answer.incarnation) {
            self.update_layout().await?;
            if self.shard == ShardId(0) {
                self.configure_again().await?;
            }
        }
        self.incarnation = Some(answer.incarnation);
        if self.shard == ShardId(0) {
            self.generation.send_replace(answer.generation);
        }
        let now = Instant::now();
        self.shared
            .update(|state| state.joined(self.index(), &answer, now));
        Ok((joined, open_route))
    }

    /// A stream that was created again has lost the settings of its groups. If it refuses them, the member goes on, and loses no job.
    async fn configure_again(&self) -> Result<(), OpenFailure> {
        let request = ConfigureGroup {
            resumes: true,
            ..self.params.wanted.clone()
        };
        let warn = |reason: &str| {
            tracing::warn!(
                reason,
                "the new stream refuses the member's settings; it goes on with those of the group"
            );
        };
        match configure_once(&self.route, &request).await {
            Ok(settings) => self.shared.update(|state| state.replace_settings(settings)),
            Err(OpenFailure::Broker { code, message }) if code.kind() == ErrorKind::DoNotRetry => {
                warn(&message)
            }
            Err(OpenFailure::Final(error)) => warn(&error.to_string()),
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    /// Adopts the stream's layout if it has grown. The member then starts sessions for the added shards.
    async fn update_layout(&self) -> Result<(), OpenFailure> {
        let known = self.params.layout.borrow().clone();
        let present = present_layout(&self.params.links, &known, false).await?;
        self.params.layout.send_if_modified(|layout| {
            let has_grown = present.shards() > layout.shards();
            if has_grown {
                // The state comes first, because a shard that is joined with the new count may assign the added ones.
                self.shared.grow(present.shards());
                *layout = Arc::new(present);
            }
            has_grown
        });
        Ok(())
    }

    async fn join_at(&self, link: Arc<Link>) -> Result<((Joined, GroupJoined), Option<Owner>), OpenFailure> {
        let (send, recv) = link.open(&self.first_frame()).await?;
        let mut reader = FrameReader::new(recv, MAX_FRAME_BYTES);
        let unanswered = |end| OpenFailure::unanswered(end, &self.params.stream, self.shard);
        let frame = reader.next().await.map_err(unanswered)?;
        let Frame::GroupJoined(mut answer) = frame else {
            if matches!(&frame, Frame::Error(error) if is_about_count(error.code)) {
                self.update_layout().await?;
                return Err(OpenFailure::Transient);
            }
            return Err(failure_of(frame));
        };
        let joined = Joined {
            send,
            begun_replies: link.begun_replies.clone(),
            reader,
            is_finished: false,
        };
        let leader = answer.owner.take();
        Ok(((joined, answer), leader))
    }

    fn first_frame(&self) -> Frame {
        let params = &*self.params;
        let generation = *self.generation.borrow();
        let session_timeout_ms = params.settings.session_timeout.as_millis().max(1);
        let shards = params.layout.borrow().shards();
        let start = if self.shard.0 < params.first_shards {
            params.start
        } else {
            Start::Offset(Offset::ZERO)
        };
        Frame::JoinGroup(JoinGroup {
            group: params.group.clone(),
            kind: params.kind,
            generation,
            member: params.member,
            session_timeout_ms: u32::try_from(session_timeout_ms).unwrap_or(u32::MAX),
            resumes: self.incarnation.is_some(),
            assigned: self.shared.update(|state| state.assignment()),
            subscribe: Subscribe {
                incarnation: self.incarnation.unwrap_or_default(),
                policy: params.policy,
                window: params.window,
                shards,
                ..Subscribe::new(params.stream.clone(), self.shard, start)
            },
        })
    }

    /// Reads and writes frames until the QUIC stream ends. `Ok` means that the shard has a better route, or that the
    /// member gives its records back.
    async fn serve(
        &self,
        joined: &mut Joined,
        open_route: OpenRoute,
        tracked: &TrackedShard,
    ) -> Result<(), OpenFailure> {
        let mut change = self.route.change(open_route);
        let heartbeat_interval = self.params.settings.heartbeat_interval();
        let writer = FrameWriter::new(&mut joined.send, &joined.begun_replies, heartbeat_interval);
        let mut writing = pin!(self.write_due_frames(writer));
        let mut is_writable = true;
        loop {
            tokio::select! {
                biased;
                // The reason for a failed write is on the receive side.
                () = &mut writing, if is_writable => {
                    if self.has_to_rejoin() {
                        return Ok(());
                    }
                    is_writable = false;
                }
                _ = &mut change => return Ok(()),
                frame = joined.reader.next() => {
                    joined.is_finished = matches!(frame, Err(ReadEnd::Finished));
                    self.handle(frame?, tracked)?;
                }
            }
        }
    }

    fn has_to_rejoin(&self) -> bool {
        self.params.settings.keys_at_once > 1 && self.shared.update(|state| state.has_to_rejoin(self.index()))
    }

    /// Returns when a write has failed, or the member has to join again.
    async fn write_due_frames(&self, mut writer: FrameWriter<'_>) {
        let mut frames = Vec::new();
        let due = self.shared.due(self.index());
        while writer.write(&mut frames).await.is_ok() && !self.has_to_rejoin() {
            if self.shared.kind == GroupKind::Responders {
                self.shared.update(|state| state.frames_written(self.index()));
            }
            due.notified().await;
            let now = Instant::now();
            self.shared
                .update(|state| state.take_frames(self.index(), &mut frames, now));
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other frame ends the QUIC stream"
    )]
    fn handle(&self, frame: Frame, tracked: &TrackedShard) -> Result<(), OpenFailure> {
        let shared = &self.shared;
        let shard = self.index();
        match frame {
            Frame::Jobs(jobs) => {
                let arrival = decode(self.shard, jobs, self.params.kind, &self.params.settings)
                    .map_err(OpenFailure::Final)?;
                let now = Instant::now();
                shared.update(|state| state.receive(shard, arrival, now));
            }
            Frame::GroupStatus(status) => shared.update(|state| state.status(shard, status)),
            Frame::Waiting(waiting) => self.params.links.shards().set_waiting(tracked, waiting),
            Frame::AwaitedParent(awaited) => tracked.set_awaited_parent(awaited.shard),
            Frame::KeyOrder => shared.update(|state| state.begin_key_order(shard)),
            Frame::JobTerms(terms) => shared.update(|state| state.add_terms(shard, terms)),
            Frame::BeginJob(job) => shared.update(|state| state.confirm_job(shard, job)),
            Frame::GroupSettings(settings) => shared.update(|state| state.follow_settings(settings)),
            Frame::JobChanged(change) => shared.update(|state| state.change_job(shard, change)),
            Frame::NewHolder => shared.update(|state| state.become_holder(shard)),
            Frame::MayPostpone => shared.update(|state| state.set_postponing(shard, Postponing::Allowed)),
            Frame::PostponedLimit => shared.update(|state| state.set_postponing(shard, Postponing::AtLimit)),
            Frame::Assignment(assignment) => shared.update(|state| state.assign(&assignment.shards)),
            Frame::Retention(retention) => shared.update(|state| state.set_retention(shard, retention)),
            Frame::Gap(gap) => shared.update(|state| state.gap(Gap::new(self.shard, &gap))),
            other => return Err(failure_of(other)),
        }
        Ok(())
    }
}

/// Whether the broker knows another number of shards than the member.
fn is_about_count(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UnknownShard | ErrorCode::ShardsGrown)
}

/// The failure for an `error` frame, or for a frame that has no place here.
pub(super) fn failure_of(frame: Frame) -> OpenFailure {
    let Frame::Error(error) = frame else {
        let reason = format!("{:?} in answer to a member", frame.kind());
        return OpenFailure::Final(SubscribeError::Damaged { reason });
    };
    OpenFailure::Broker {
        code: error.code,
        message: error.message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_soon_after_another_is_final() {
        let start = Instant::now();
        let mut late_acks = LateAcks::default();
        let explained =
            [0, 3600, 3601].map(|at| late_acks.may_explain_refusal(start + Duration::from_secs(at)));
        assert_eq!(explained, [true, true, false]);
    }
}
