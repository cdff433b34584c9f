//! Consumer groups across the shards that this broker leads: lists, resets and deletes them for the admin API and the metrics.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use felix_admin::{
    Group, GroupKind, GroupShard, GroupUsers, JobRun, MAX_RUNS_PER_PAGE, ScheduledJobs, StopReason, StuckKey,
    UnfinishedJobs,
};
use felix_core::{GroupRefusal, GroupReport, GroupView, ShardCondition};
use felix_log::MIN_OFFSET_JUMP;
use felix_wire::{Generation, Offset, ShardId, Start, Subscribe, SubscriptionName};

use super::{committed_offsets::check_logs_are_open, cursor::Cursor, groups::storage};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::{group_response::listed_users, requests::ResetTo},
    shards::{
        jumps::Jumps,
        lookup::find_shard,
        shard::{ControlStateError, Ended, GroupError, ShardHandle},
        streams::Stream,
    },
};

/// The groups that share consumers have used, if this broker leads shard 0 of the stream. It takes far less time than [`list`].
pub fn list_share_groups(stream: &Stream) -> Vec<SubscriptionName> {
    find_shard(stream, ShardId(0))
        .map(|shard| shard.read_core(|core| Vec::from_iter(core.groups().share_groups().cloned())))
        .unwrap_or_default()
}

/// The groups that this broker's shards of a stream know, sorted by name.
pub fn list(stream: &Stream) -> Vec<Group> {
    let mut parts = Vec::new();
    for (number, shard) in stream.shards() {
        // A shard whose term is over has no groups.
        for (report, stopped) in assess(&shard, None).unwrap_or_default() {
            parts.push(describe(number, &report, stopped));
        }
    }
    merge(parts)
}

/// Like [`list`], but fails while the list would be incomplete because a log is not open.
pub(crate) fn list_when_open(stream: &Stream) -> Result<Vec<Group>, RequestError> {
    check_logs_are_open(stream)?;
    Ok(list(stream))
}

/// The reports of a shard's groups, or of `only` one, each with the reason if it has stopped.
pub(crate) fn assess(
    shard: &ShardHandle,
    only: Option<&SubscriptionName>,
) -> Result<Vec<(GroupReport, Option<StopReason>)>, Ended> {
    if shard.try_read_core(|core| core.groups().is_empty())? {
        return Ok(Vec::new());
    }
    let (jumps, widened) = (shard.jumps(), shard.jumps_for_lags());
    let has_log_failed = matches!(shard.check_log(), Err(ControlStateError::Failed));
    shard.try_read_core(|core| {
        let (stable, tail) = (core.stable_offset(), core.tail());
        let views = GroupView::all(core.groups()).filter(|view| only.is_none_or(|name| name == view.name()));
        let assessed = views.map(|view| {
            let mut report = without_dispatched_jumps(view.report(tail), &jumps);
            let uncounted = view.counted_to().min(tail)..tail;
            // The two may count the same offsets.
            let empty = widened
                .skipped_in(uncounted.clone())
                .max(core.share_group_offsets(uncounted));
            report.lag = report.lag.saturating_sub(empty);
            let reason = view.stop_reason(ShardCondition {
                lag: report.lag,
                stable,
                tail,
                has_log_failed,
            });
            (report, reason.map(listed_reason))
        });
        assessed.collect()
    })
}

const fn listed_reason(reason: felix_core::StopReason) -> StopReason {
    match reason {
        felix_core::StopReason::LogFailed => StopReason::LogFailed,
        felix_core::StopReason::FormerMembers => StopReason::FormerMembers,
        felix_core::StopReason::NoMembers => StopReason::NoMembers,
        felix_core::StopReason::ParentShard => StopReason::ParentShard,
        felix_core::StopReason::FailedJobs => StopReason::FailedJobs,
        felix_core::StopReason::StuckKey => StopReason::StuckKey,
        felix_core::StopReason::OpenTransaction => StopReason::OpenTransaction,
        felix_core::StopReason::FirstJob => StopReason::FirstJob,
        felix_core::StopReason::Memory => StopReason::Memory,
        felix_core::StopReason::DelayedJobs => StopReason::DelayedJobs,
        felix_core::StopReason::UnacknowledgedJobs => StopReason::UnacknowledgedJobs,
        felix_core::StopReason::Retries => StopReason::Retries,
        felix_core::StopReason::BusyMembers => StopReason::BusyMembers,
    }
}

/// A group counts offsets, but those that a jump has skipped are no records.
fn without_dispatched_jumps(mut report: GroupReport, jumps: &Jumps) -> GroupReport {
    // The gap of a jump is unacknowledged until it has been sent to a member.
    if report.unacknowledged >= MIN_OFFSET_JUMP {
        let dispatched = jumps.skipped_in(report.position..report.next);
        let in_gaps = dispatched.min(report.unacknowledged);
        report.unacknowledged -= in_gaps;
        report.lag = report.lag.saturating_sub(in_gaps);
    }
    report
}

fn describe(shard: usize, report: &GroupReport, stopped: Option<StopReason>) -> Group {
    Group {
        name: report.name.to_string(),
        kind: match report.kind {
            felix_wire::GroupKind::Shared => GroupKind::Shared,
            felix_wire::GroupKind::Ordered => GroupKind::Ordered,
            felix_wire::GroupKind::Responders => GroupKind::Responders,
        },
        members: report
            .members
            .iter()
            .map(|member| format!("{:032x}", member.0))
            .collect(),
        namespace: None,
        lag: report.lag,
        unacknowledged: report.unacknowledged,
        highest_attempt: report.retries.highest_attempt,
        postponed: report.postponed,
        stuck_keys: Vec::from_iter(report.order.stuck_key.iter().map(|stuck| StuckKey {
            shard,
            key_base64: BASE64_STANDARD.encode(&stuck.key),
            offset: stuck.offset.0,
            records: stuck.records,
            holds_up_shard: stuck.holds_up_shard,
        })),
        users: listed_users(report.users),
        share_settings: BTreeMap::new(),
        settings: None,
        shards: vec![GroupShard {
            shard,
            position: report.position.0,
            lag: report.lag,
            unacknowledged: report.unacknowledged,
            postponed: report.postponed,
            redeliveries: report.retries.redeliveries,
            waits_for_shard: report.order.awaited_ancestor.map(|shard| shard.0),
            stopped,
        }],
    }
}

/// One page of a group's unfinished jobs in a shard that this broker leads.
pub(crate) fn unfinished_jobs(
    stream: &Stream,
    name: &SubscriptionName,
    shard: ShardId,
    from: u64,
) -> Result<UnfinishedJobs, RequestError> {
    check_logs_are_open(stream)?;
    let shard = find_shard(stream, shard)?;
    let page = shard.try_read_core(|core| {
        core.groups()
            .unfinished_jobs(name, Offset(from)..core.tail(), MAX_RUNS_PER_PAGE)
    });
    let (jobs, is_partial) = page
        .map_err(GroupError::from)?
        .ok_or(GroupError::Refused(GroupRefusal::Unknown))?;
    let runs = jobs.runs.iter().map(|run| JobRun {
        from: run.offsets.start.0,
        to: run.offsets.end.0,
        failures: run.failures,
        due_ms: run.due_ms,
        is_postponed: run.is_postponed,
    });
    let scheduled = jobs.scheduled.iter().map(|range| ScheduledJobs {
        from: range.offsets.start.0,
        to: range.offsets.end.0,
        first_offset: range.first_offset.0,
        first_due_ms: range.first_due_ms,
        last_due_ms: range.last_due_ms,
        records: range.records,
    });
    Ok(UnfinishedJobs {
        end: jobs.end.0,
        is_partial,
        runs: runs.collect(),
        scheduled: scheduled.collect(),
    })
}

/// Merges the lists of several shards or brokers.
pub(crate) fn merge(mut parts: Vec<Group>) -> Vec<Group> {
    parts.sort_by(|one, other| one.name.cmp(&other.name));
    parts.dedup_by(|part, whole| {
        let is_same = part.name == whole.name;
        if is_same {
            whole.members.append(&mut part.members);
            if whole.users != part.users {
                whole.users = GroupUsers::Both;
            }
            whole.lag += part.lag;
            whole.unacknowledged += part.unacknowledged;
            whole.postponed += part.postponed;
            whole.highest_attempt = whole.highest_attempt.max(part.highest_attempt);
            whole.shards.append(&mut part.shards);
            whole.shards.sort_by_key(|part| part.shard);
            whole.stuck_keys.append(&mut part.stuck_keys);
            whole.stuck_keys.sort_by_key(|stuck| stuck.shard);
        }
        is_same
    });
    parts.iter_mut().for_each(excuse_busy_members);
    parts
}

/// A few workers with long jobs leave most shards waiting. That is no stop, as long as they get on in another shard with lag.
fn excuse_busy_members(group: &mut Group) {
    if group
        .shards
        .iter()
        .any(|part| part.lag > 0 && part.stopped.is_none())
    {
        for part in &mut group.shards {
            part.stopped.take_if(|reason| *reason == StopReason::BusyMembers);
        }
    }
}

/// Moves a group without members to where a new subscription would begin. Returns the number of shards that this broker leads.
pub(crate) async fn reset(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
    to: ResetTo,
) -> Result<usize, RequestError> {
    let shards = stream.shards();
    let start = Start::from(to);
    for (number, shard) in &shards {
        let request = Subscribe::new(stream.name().clone(), ShardId(*number as u32), start);
        let (_, started) = Cursor::open(context, stream, shard, &request, None).await?;
        storage::prepare(context, shard)?;
        let wall = context.clock.now();
        let now = context.session_clock.now();
        match shard
            .reset_group(name, request.start, started.from, wall, now)
            .await
        {
            // A shard that does not have the group asks shard 0 when the next member joins.
            Ok(()) | Err(GroupError::Refused(GroupRefusal::Unknown)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(shards.len())
}

/// Deletes a group whose generation is at most `up_to`. Returns whether any shard had it, the bound for the other brokers, which is the
/// generation that shard 0 had, and the number of shards that this broker leads.
pub(crate) async fn delete(
    context: &BrokerContext,
    stream: &Stream,
    name: &SubscriptionName,
    mut up_to: u64,
) -> Result<(bool, u64, usize), RequestError> {
    let shards = stream.shards();
    let mut was_known = false;
    let count = shards.len();
    for (number, shard) in shards {
        if let Some(deleted) = shard
            .delete_group(name, Generation(up_to), context.clock.now())
            .await?
        {
            was_known = true;
            if number == 0 {
                up_to = deleted.0;
            }
        }
    }
    Ok((was_known, up_to, count))
}
