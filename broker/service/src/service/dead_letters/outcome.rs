//! What follows for a job from the outcome of its dead letter: in its group, in the log and in the metrics.

use std::{fmt, sync::Arc};

use felix_core::Repair;

use super::repair;
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    shards::dead_letter_queue::{Letter, ShardJob},
};

/// In a job's last error, this stands between its own reason and why its letter has failed.
pub(super) const NOT_STORED: &str = "; its dead letter was not stored: ";
/// The bytes of that reason. The last error is cut, and has to keep the remedy.
const KEPT_REASON_BYTES: usize = 100;

/// Why a dead letter was not stored.
pub(super) enum Failure {
    RecordGone,
    /// With the reason and the remedy.
    Other(String),
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        Self::Other(error.message)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RecordGone => f.write_str("the shard no longer has the record"),
            Self::Other(reason) => f.write_str(reason),
        }
    }
}

/// Whether the job still needs its letter. A member may have finished it meanwhile, or the shard may have another leader.
pub(super) fn is_needed(context: &BrokerContext, job: &ShardJob) -> bool {
    let now = context.session_clock.now();
    let has_job = job
        .shard
        .with_groups(now, |groups| Ok(groups.has_job(&job.group, job.found)));
    has_job.unwrap_or(false)
}

/// Leaves the job in its group.
pub(super) fn fail(context: &BrokerContext, letter: Letter, failure: &Failure) {
    let job = &letter.job;
    context.dead_letters.close(job);
    if !is_needed(context, job) {
        let reason = "the job was finished meanwhile, or its shard has got another leader";
        letter.done.send(Err(reason.to_owned())).ok();
        return;
    }
    let (stream, group, offset) = (job.stream.name(), &job.group, job.found.offset);
    context
        .discarded_jobs
        .count(stream.as_str(), group.as_str(), |counts| counts.failures += 1);
    let shard = job.shard_id;
    context.warn(
        "dead letters",
        format_args!("the job at offset {offset} in shard {shard} of the stream {stream} stays in the group {group}, because its dead letter was not stored: {failure}"),
    );
    let reason = &letter.reason[..letter.reason.floor_char_boundary(KEPT_REASON_BYTES)];
    let error = format!("{reason}{NOT_STORED}{failure}");
    let noted = job.shard.with_groups(context.session_clock.now(), |groups| {
        groups.note_error(group, offset, &error);
        Ok(())
    });
    // These fail only if the term is over. The job then comes again at the next leader.
    noted.ok();
    if letter.is_rejected {
        let next = match failure {
            Failure::RecordGone => Repair::ReportLoss,
            Failure::Other(_) => Repair::RetryAfterBackoff,
        };
        repair(context, job, next).ok();
    }
    letter.done.send(Err(failure.to_string())).ok();
}

/// Acknowledges the jobs of stored letters. The returned future tells those who wait, once no crash can bring the jobs back.
pub(super) fn finish(context: &Arc<BrokerContext>, letters: Vec<Letter>) -> impl Future<Output = ()> + use<> {
    for Letter { job, .. } in &letters {
        // If the term is over, the job comes again and gets a second letter.
        repair(context, job, Repair::Finish).ok();
        context.dead_letters.close(job);
    }
    for same in letters.chunk_by(|one, next| is_of_same_group(&one.job, &next.job)) {
        report(context, same);
    }
    let context = Arc::clone(context);
    async move {
        for letter in letters {
            let stored = letter.job.shard.store_groups_together(context.clock).await;
            let outcome = stored
                .map_err(|error| format!("its dead letter is stored, but the job may come again: {error}"));
            letter.done.send(outcome).ok();
        }
    }
}

fn is_of_same_group(one: &ShardJob, other: &ShardJob) -> bool {
    Arc::ptr_eq(&one.shard, &other.shard) && one.group == other.group
}

/// The letters are those of one group in one shard.
fn report(context: &BrokerContext, letters: &[Letter]) {
    let job = &letters[0].job;
    let stream = job.stream.name();
    let jobs = letters.len() as u64;
    context
        .discarded_jobs
        .count(stream.as_str(), job.group.as_str(), |counts| {
            counts.dead_letters += jobs
        });
    tracing::warn!(%stream, group = %job.group, shard = %job.shard_id, first_offset = %job.found.offset, jobs, "jobs became dead letters");
}
