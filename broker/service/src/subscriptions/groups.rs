//! Consumer groups apart from their members' connections: a member's join, reads of the log for a group, and the groups' timers.
//!
//! Shard 0 decides that a group exists, and what its settings are. A shard that does not know a member's generation asks it.

pub(crate) mod ancestors;
pub(crate) mod backlog;
pub(crate) mod declared;
pub(crate) mod hosted;
pub(crate) mod lookup;
pub(crate) mod peek;
pub(crate) mod placement;
pub(crate) mod storage;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use felix_catalogue::{SlowSubscriberSpec, StreamSpec};
use felix_core::{Delivery, GroupConfig, GroupRefusal, SnapshotCursor, StallLimit, Users, split_into_runs};
use felix_wire::{
    Batch, ErrorCode, Generation, GroupKind, Incarnation, JoinGroup, MemberId, Nanos, Offset,
    RESPONDERS_GROUP, ShardId, ShardSet, SlowPolicy, Start, StreamClass, Subscribe, SubscriptionName,
};

use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    shards::{
        disk_reads::ReadState,
        lookup::confirmed,
        shard::{Ended, GroupError, MemberView, Membership, ShardHandle},
        streams::Stream,
    },
    subscriptions::{
        cursor::{Cursor, ReadCredit, policy_and_window},
        disasters::{is_loss_recent, latest_after_restore},
        log_cursor::LogCursor,
        name_recovery::lost_below,
    },
};

/// Maximum bytes of one read for a group.
const READ_BYTES: u64 = 1 << 20;
/// The same for a read that does not continue the last one. Postponed records come due in any order, and each may need a read.
const SEEK_BYTES: u64 = 64 << 10;
/// The longest session timeout. A new leader may wait this long for a dead member, and delivers nothing meanwhile.
const MAX_SESSION_TIMEOUT_MS: u32 = 30 * 60 * 1000;
/// A shard that is joined later than this after a group's creation may have got records since, so the group begins there at the time of its
/// creation. Before that, the group begins at the shard's next record, which depends on no clock.
const LATE_JOIN: Duration = Duration::from_secs(1);
/// Maximum number of shards that shard 0 asks about a group which it may have lost: one for each other broker of the largest cluster.
const MAX_SHARDS_ASKED: usize = 8;

/// Adds a member to its group in one shard, and creates the group there if necessary. Returns once that is stored.
pub(crate) async fn join<'a>(
    context: &'a BrokerContext,
    stream: &Stream,
    shard: &'a Arc<ShardHandle>,
    request: &JoinGroup,
) -> Result<Membership<'a>, RequestError> {
    check(stream, request)?;
    let clock = &context.session_clock;
    let known = shard.lookup_group(&request.group, clock.now())?.group;
    // A member that this shard knows can go on while shard 0 is unavailable.
    if known.is_none_or(|group| group.generation != request.generation) {
        create(context, stream, shard, request, Users::Felix).await?;
    }
    storage::prepare(context, shard)?;
    let membership = confirmed(shard, shard.join_group(request, stream.shard_count(), clock)).await?;
    shard.store_groups(context.clock.now()).await?;
    Ok(membership)
}

/// Gives an added shard a group that shard 0 has, as the join of a member would.
pub(crate) async fn extend_to(
    context: &BrokerContext,
    stream: &Stream,
    number: ShardId,
    shard: &Arc<ShardHandle>,
    name: &SubscriptionName,
) -> Result<(), RequestError> {
    if shard
        .lookup_group(name, context.session_clock.now())?
        .group
        .is_some()
    {
        return Ok(());
    }
    let first = lookup::in_shard(context, stream, ShardId(0), name).await?;
    let Some(config) = first.lookup.group else {
        return Ok(());
    };
    let request = JoinGroup {
        group: name.clone(),
        kind: config.kind,
        generation: config.generation,
        member: MemberId(0),
        session_timeout_ms: 0,
        resumes: false,
        assigned: ShardSet::default(),
        subscribe: Subscribe::new(stream.name().clone(), number, Start::Offset(Offset::ZERO)),
    };
    create(context, stream, shard, &request, first.users).await?;
    Ok(shard.store_groups(context.clock.now()).await?)
}

/// Refuses requests and responders on a stream that has a log.
pub(crate) fn check_requests_allowed(stream: &Stream) -> Result<(), RequestError> {
    if stream.class() == StreamClass::Memory {
        return Ok(());
    }
    let message = format!(
        "stream {} keeps its records on disk, but a request is worthless once its requester has stopped waiting; use a stream of class memory",
        stream.name()
    );
    Err(RequestError::new(ErrorCode::RequestsNotAllowed, message))
}

fn check(stream: &Stream, request: &JoinGroup) -> Result<(), RequestError> {
    let is_responder = request.kind == GroupKind::Responders;
    if is_responder {
        check_requests_allowed(stream)?;
    }
    let violation = if request.session_timeout_ms == 0 {
        "the session timeout is 0; set it to a few seconds"
    } else if request.session_timeout_ms > MAX_SESSION_TIMEOUT_MS {
        "the session timeout is above 30 minutes; set it to a few seconds, because heartbeats go on during long jobs"
    } else if request.generation == Generation::NEW && request.subscribe.shard != ShardId(0) {
        "generation 0 is only for shard 0; join that first, and send the generation that it gives"
    } else if is_responder && request.group.as_str() != RESPONDERS_GROUP {
        "a stream has one group of responders; join it under the name `responders`"
    } else {
        return Ok(());
    };
    Err(RequestError::new(ErrorCode::ProtocolViolation, violation))
}

/// Creates the group as shard 0 has decided it, unless the shard has it. `joiner` is the kind of client that asks for it.
async fn create(
    context: &BrokerContext,
    stream: &Stream,
    shard: &Arc<ShardHandle>,
    request: &JoinGroup,
    joiner: Users,
) -> Result<(), RequestError> {
    let Decided {
        mut config,
        begins_at,
        users,
        age,
    } = decide(context, stream, shard, request, joiner).await?;
    if config.kind != request.kind {
        return confirmed(
            shard,
            Err(GroupError::from(GroupRefusal::KindMismatch(config.kind))),
        )
        .await;
    }
    let known = shard
        .lookup_group(&request.group, context.session_clock.now())?
        .group;
    if known.is_some_and(|group| group.generation >= config.generation) {
        return Ok(());
    }
    // A shard with losses may have had the group, and owes it a gap.
    let may_have_had_it = has_losses(context, stream, request.subscribe.shard, shard)?;
    let begins_at = begins_at.filter(|_| !may_have_had_it);
    // A share consumer cannot say that it resumes, so the group's age has to tell whether it was here before this term.
    let term_age = Duration::from_nanos(context.clock.now().0.saturating_sub(shard.opened_at.0));
    if may_have_had_it && joiner == Users::ShareConsumers && age.is_some_and(|age| age > term_age) {
        config.start = None;
    }
    let mut after_restore = None;
    if config.start == Some(Start::Latest) && !request.resumes {
        after_restore = latest_after_restore(context, &request.subscribe);
    }
    if config.start == Some(Start::Latest)
        && let Some(time) = begins_at
        && may_precede_shard(context, &request.subscribe, time)
    {
        config.start = Some(Start::Time(time));
    }
    config.start = start_in_shard(config.start, begins_at, request, context.clock.now());
    let subscribe = Subscribe {
        start: match config.kind {
            // Older requests have no requester any more.
            GroupKind::Responders => Start::Latest,
            // If the shard has lost the group, the members get what is left and a gap for the rest.
            GroupKind::Shared | GroupKind::Ordered => after_restore
                .or(config.start)
                .unwrap_or(Start::Offset(Offset::ZERO)),
        },
        incarnation: Incarnation(0),
        // The group finds its cutoff itself.
        cutoff: Offset::ZERO,
        policy: config
            .window
            .map_or(request.subscribe.policy, |(policy, _)| Some(policy)),
        window: config.window.map_or(0, |(_, bytes)| bytes),
        ..request.subscribe.clone()
    };
    // A group begins where a subscription would, and is refused for the same reasons.
    let (_, started) = Cursor::open(context, stream, shard, &subscribe, None).await?;
    storage::prepare(context, shard)?;
    let now = context.session_clock.now();
    let created = shard.create_group(users, &request.group, config, started.from, now);
    confirmed(shard, created).await
}

/// Whether a group that began at this time may not have known the shard, because a growth has added that. Its members then join the
/// shard late, however new the group is.
fn may_precede_shard(context: &BrokerContext, request: &Subscribe, begins_at: Nanos) -> bool {
    let catalogue = context.catalogue.current();
    let entry = catalogue.streams().get(request.stream.as_str());
    let growth = entry.and_then(|entry| entry.growth_of(request.shard.0));
    growth.is_some_and(|growth| {
        Duration::from_nanos(begins_at.0) < Duration::from_millis(growth.at_ms) + LATE_JOIN
    })
}

/// Where a shard begins a group that it does not have, from what shard 0 knows. `None` stands for offset 0.
fn start_in_shard(
    start: Option<Start>,
    begins_at: Option<Nanos>,
    request: &JoinGroup,
    now: Nanos,
) -> Option<Start> {
    let is_late = |time: Nanos| Duration::from_nanos(now.0.saturating_sub(time.0)) > LATE_JOIN;
    match (start, request.subscribe.start) {
        _ if request.resumes => None,
        // An offset belongs to one shard.
        (Some(Start::Offset(_)), own @ Start::Offset(_)) => Some(own),
        (Some(Start::Latest), _) if begins_at.is_some_and(is_late) => begins_at.map(Start::Time),
        (None, _) => begins_at.map(Start::Time),
        (start, _) => start,
    }
}

/// Jobs are slower than subscribers, so a burst soon exceeds the default window. Unless somebody has chosen a window or another policy,
/// a group therefore drops no job that still fits into the ring.
fn policy_and_window_of_group(
    request: &JoinGroup,
    spec: &StreamSpec,
) -> Result<(SlowPolicy, u64), RequestError> {
    let (policy, window) = policy_and_window(&request.subscribe, spec)?;
    let has_defaults = policy == SlowPolicy::DropNew
        && request.subscribe.window == 0
        && spec.slow_subscriber.window_bytes == SlowSubscriberSpec::default().window_bytes;
    if has_defaults && request.kind != GroupKind::Responders {
        Ok((policy, spec.ring_bytes))
    } else {
        Ok((policy, window))
    }
}

/// The group that a member joins, according to shard 0.
struct Decided {
    config: GroupConfig,
    /// The time of its first records, if that is known.
    begins_at: Option<Nanos>,
    users: Users,
    /// For how long another shard has had it.
    age: Option<Duration>,
}

async fn decide(
    context: &BrokerContext,
    stream: &Stream,
    shard: &ShardHandle,
    request: &JoinGroup,
    joiner: Users,
) -> Result<Decided, RequestError> {
    let has_log = shard.disk_log().is_some();
    let window = (!has_log).then(|| policy_and_window_of_group(request, &stream.spec()));
    let mut wanted = GroupConfig {
        generation: request.generation,
        kind: request.kind,
        window: window.transpose()?,
        start: Some(request.subscribe.start),
    };
    // Whoever comes first creates a declared group as it is declared.
    if let Some((kind, start)) = declared::kind_and_start(context, stream, &request.group) {
        wanted.kind = kind;
        wanted.start = Some(start);
    }
    let first = lookup::in_shard(context, stream, ShardId(0), &request.group).await?;
    if first.lookup.group.is_some() || request.generation != Generation::NEW || !first.has_losses {
        let mut config = first.lookup.resolve(wanted).map_err(GroupError::from)?;
        // An offset is not meant for a shard that was added after it was chosen. Without a start, the group gets all records there.
        let original_shards = stream.growths().all().0.first().map(|growth| growth.from);
        let shards = first.first_shards.or(original_shards);
        if shards.is_some_and(|shards| request.subscribe.shard.0 >= shards) {
            config.start.take_if(|start| matches!(start, Start::Offset(_)));
        }
        let is_new = first.lookup.group.is_none() && request.generation == Generation::NEW;
        return Ok(Decided {
            config,
            begins_at: first.lookup.begins_at,
            users: if is_new { joiner } else { first.users },
            age: first.age,
        });
    }
    // Shard 0 has lost data, so the group may only look new. Other shards are asked until one knows it or has lost nothing.
    let mut other = None;
    let mut unanswered = None;
    for number in (1..stream.shard_count()).take(MAX_SHARDS_ASKED) {
        match lookup::in_shard(context, stream, ShardId(number), &request.group).await {
            Ok(found) => other = Some(found),
            Err(refused) => unanswered = Some(refused),
        }
        if other.is_some_and(|other| other.lookup.group.is_some() || !other.has_losses) {
            unanswered = None;
            break;
        }
    }
    // The shard that did not answer may be the only one that knows the group, so the member has to try again.
    if let Some(refused) = unanswered {
        return Err(refused);
    }
    let is_untraced = has_log && other.is_none_or(|other| other.has_losses);
    let may_be_lost = is_untraced && is_loss_recent(context, shard).await;
    let users = match other.and_then(|other| Some((other.lookup.group?, other.users))) {
        Some((known, users)) if known.generation > first.lookup.deleted => {
            wanted = known;
            users
        }
        _ if may_be_lost => {
            wanted.start = None;
            joiner
        }
        Some(_) | None => joiner,
    };
    Ok(Decided {
        config: first.lookup.resolve(wanted).map_err(GroupError::from)?,
        begins_at: None,
        users,
        age: other.and_then(|other| other.age),
    })
}

/// Whether a shard may have lost groups: by damage, with a volume, or with an incarnation.
fn has_losses(
    context: &BrokerContext,
    stream: &Stream,
    number: ShardId,
    shard: &ShardHandle,
) -> Result<bool, Ended> {
    Ok(shard.incarnation != stream.incarnation()
        || lost_below(context, stream, number, shard)? > Offset::ZERO)
}

/// Reads the log from `from` on for a member's group. Returns false if nothing can be read yet.
pub(crate) async fn read_log(
    context: &BrokerContext,
    membership: MemberView<'_>,
    request: &Subscribe,
    from: Offset,
) -> Result<bool, RequestError> {
    let Some(log) = membership.shard.disk_log() else {
        return Ok(false);
    };
    let (shard, name) = (membership.shard, &membership.consumer.group);
    let mut state = membership
        .last_reader()
        .unwrap_or_else(|| ReadState::new(log, SnapshotCursor::default()));
    let first_horizon = shard.read_core(|core| core.groups().first_horizon(name));
    state.snapshots = state.snapshots.begun_at(first_horizon);
    let credit = ReadCredit {
        ring: READ_BYTES,
        log: if state.reader.is_at(from) {
            READ_BYTES
        } else {
            SEEK_BYTES
        },
    };
    let mut cursor = LogCursor::at(context, shard, state, from);
    let mut deliveries = Vec::new();
    cursor.look_up_restore(request);
    cursor.set_cutoff(shard.read_core(|core| core.groups().below_cutoff(name)));
    let now = membership.clock.now();
    cursor.set_older_than_restore(|| shard.read_core(|core| core.groups().lookup(name, now).is_restored()));
    let _source = cursor.poll(credit, &mut deliveries).await?;
    membership.keep_reader(cursor.into_state());
    let mut deliveries = split_into_runs(deliveries);
    // The batches of a read share one buffer. The group may keep a single one for long, and counts only its length.
    for delivery in &mut deliveries {
        if let Delivery::Batch { batch, .. } = delivery
            && let Ok(copy) = Batch::check(Bytes::copy_from_slice(batch.bytes()))
        {
            *batch = copy;
        }
    }
    let has_read = !deliveries.is_empty();
    membership.apply(|groups, consumer| groups.supply(consumer, deliveries))?;
    Ok(has_read)
}

/// Runs the timers of the groups in all shards of this broker.
pub(crate) fn tick(context: &BrokerContext, limit: StallLimit) {
    let mut deferring = 0;
    for stream in context.catalogue.streams().all() {
        for (number, shard) in stream.shards() {
            if !shard.has_groups() || storage::prepare(context, &shard).is_err() {
                continue;
            }
            deferring += i64::from(shard.read_core(|core| core.groups().defers_failures()));
            for group in shard.tick_groups(context.session_clock.now(), limit) {
                tracing::warn!(
                    stream = %stream.name(),
                    shard = %number,
                    %group,
                    "a group has lost its waiting records, because it acknowledged too slowly while memory was used up"
                );
            }
        }
    }
    context.metrics.log.deferring_shards.set(deferring);
}

/// Copies failed records out of their compressed batches, in all shards of this broker. [`tick`] does that for plain batches.
pub(crate) async fn cut_failed_records(context: &BrokerContext) {
    let clock = &context.session_clock;
    for stream in context.catalogue.streams().all() {
        for (_, shard) in stream.shards() {
            if !shard.has_groups() {
                continue;
            }
            let taken = shard.with_groups(clock.now(), |groups| Ok(groups.take_partly_failed()));
            for (group, whole) in taken.unwrap_or_default() {
                // The unpacker logs a failure, and the member that gets the record reports it.
                let plain = context.unpacker.unpack(whole.batch()).await.ok();
                if let Some(failed) = plain.and_then(|plain| whole.cut(plain)) {
                    // After the end of the term there is no group to keep them.
                    shard
                        .update_core(|core| core.groups(clock.now()).keep_failed_records(&group, failed))
                        .ok();
                }
                tokio::task::yield_now().await;
            }
        }
    }
}
