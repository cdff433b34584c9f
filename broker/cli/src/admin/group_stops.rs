//! The sentences that say why a group has stopped, and what to do.

use std::collections::BTreeMap;

use felix_admin::{StopReason, StoppedShard};

/// More shards than this are only counted.
const MAX_NAMED_SHARDS: usize = 5;

/// One sentence for each reason.
pub(super) fn notes(stream: &str, group: &str, stopped: impl Iterator<Item = StoppedShard>) -> Vec<String> {
    let mut by_reason = BTreeMap::<_, Vec<_>>::new();
    for StoppedShard { shard, reason } in stopped {
        by_reason.entry(reason).or_default().push(shard);
    }
    let note = |(reason, numbers): (_, Vec<_>)| {
        let (shards, cause) = (
            shards(&numbers),
            cause(reason, &format!("groups show {stream} {group}")),
        );
        format!("group {group} of {stream} has stopped in {shards}: {cause}")
    };
    by_reason.into_iter().map(note).collect()
}

/// Names a few shards, and counts many.
pub(super) fn shards(numbers: &[u32]) -> String {
    let named = Vec::from_iter(numbers.iter().take(MAX_NAMED_SHARDS).map(u32::to_string)).join(", ");
    match numbers.len() {
        1 => format!("shard {named}"),
        ..=MAX_NAMED_SHARDS => format!("shards {named}"),
        count => format!("shards {named} and {} more", count - MAX_NAMED_SHARDS),
    }
}

/// `show` is the command that lists the group's jobs.
fn cause(reason: StopReason, show: &str) -> String {
    match reason {
        StopReason::LogFailed => "the log has failed; the broker's log says why".to_owned(),
        StopReason::FormerMembers => {
            "the new leader waits until the former workers are back, or their sessions have expired"
                .to_owned()
        }
        StopReason::NoMembers => "it has no members; start its workers".to_owned(),
        StopReason::ParentShard => {
            "it first has to finish the jobs from before the stream's growth".to_owned()
        }
        StopReason::FailedJobs => format!(
            "its failed jobs have reached their limit; see `{show} --failed`, and fix the cause or limit the attempts"
        ),
        StopReason::StuckKey => format!("the jobs behind stuck keys have reached their limit; see `{show}`"),
        StopReason::OpenTransaction => "it waits for an open transaction; see `transactions`".to_owned(),
        StopReason::FirstJob => {
            format!("the first job fails, is slow or is not due, and the others wait for it; see `{show}`")
        }
        StopReason::Memory => {
            "the broker is short of memory, so the workers get no more jobs until they finish some".to_owned()
        }
        StopReason::DelayedJobs => {
            "its delayed jobs have reached their limit, so new jobs wait until some are due".to_owned()
        }
        StopReason::UnacknowledgedJobs => {
            format!("its unacknowledged jobs have reached their limit; see `{show} --running`")
        }
        StopReason::Retries => format!("its jobs fail, and none succeeds; see `{show} --failed`"),
        StopReason::BusyMembers => {
            format!("its workers finish no job and ask for none; see `{show} --running`")
        }
        StopReason::Unknown => "this felix does not know the reason; --json shows it".to_owned(),
    }
}
