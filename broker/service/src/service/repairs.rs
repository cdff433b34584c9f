//! Retries, discards or skips one job for an operator, in a shard that this broker leads.

use std::time::Duration;

use felix_admin::RepairAction;
use felix_core::Repair;
use felix_wire::{ErrorCode, Offset, Reject, ShardId, SubscriptionName};
use tokio::time::timeout;

use super::{
    dead_letters::{last_error, order, repair},
    peers::{Serve, find},
};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    peers::requests::RepairInShard,
    shards::{
        dead_letter_queue::ShardJob,
        lookup::{confirmed, find_shard},
    },
    subscriptions::groups::storage,
};

/// How long the response waits for a dead letter. It is less than the timeout of a request between brokers.
const LETTER_TIMEOUT: Duration = Duration::from_secs(2);
const DEFAULT_REASON: &str = "an operator has made it a dead letter";

/// The inner error says why the job was not repaired.
type Repaired = Result<Result<(), String>, RequestError>;

impl Serve<BrokerContext> for RepairInShard {
    async fn serve(&self, context: &BrokerContext) -> Repaired {
        let stream = find(context, &self.stream)?;
        let shard = find_shard(&stream, ShardId(self.shard))?;
        let group = SubscriptionName::new(&self.name);
        let group = group.map_err(|error| RequestError::new(ErrorCode::UnknownGroup, error.to_string()))?;
        storage::prepare(context, &shard)?;
        let offset = Offset(self.request.offset);
        let found = shard.with_groups(context.session_clock.now(), |groups| {
            groups.find_job(&group, offset)
        });
        let Some(found) = confirmed(&shard, found).await? else {
            return Ok(Err(format!(
                "the group has no delivered and unfinished job at offset {offset} of shard {}: it is done, or no member has got it yet; `felix groups show` lists the jobs",
                self.shard
            )));
        };
        let job = ShardJob {
            stream,
            shard_id: ShardId(self.shard),
            shard,
            group,
            found,
        };
        let reason = self.request.reason.as_deref();
        let repaired = match self.request.action {
            RepairAction::Retry => {
                let is_held = "a member is working on the job, or keeps it until its turn; wait for that attempt, or make the job a dead letter or skip it";
                change(context, &job, Repair::RetryNow, is_held).await?
            }
            RepairAction::Skip => {
                change(context, &job, Repair::Finish, "the job was finished meanwhile").await?
            }
            RepairAction::DeadLetter => make_dead_letter(context, &job, reason).await?,
        };
        if repaired.is_ok() {
            tracing::warn!(
                stream = self.stream,
                group = %job.group,
                shard = self.shard,
                %offset,
                action = ?self.request.action,
                reason = reason.map(|reason| felix_access::printable(&felix_dead_letter::shortened(reason))),
                "an operator has repaired a job"
            );
        }
        Ok(repaired)
    }
}

/// Returns once the change is stored.
async fn change(context: &BrokerContext, job: &ShardJob, change: Repair, if_missed: &str) -> Repaired {
    if !repair(context, job, change)? {
        return Ok(Err(if_missed.to_owned()));
    }
    job.shard.store_groups(context.clock.now()).await?;
    Ok(Ok(()))
}

async fn make_dead_letter(context: &BrokerContext, job: &ShardJob, reason: Option<&str>) -> Repaired {
    let catalogue = context.catalogue.current();
    let Some(target) = catalogue.confirmed_dead_letters(job.stream.name().as_str(), job.group.as_str())
    else {
        let message = "the group has no dead-letter stream of its own; give it one with `felix groups update --dead-letters STREAM`, or skip the job";
        return Ok(Err(message.to_owned()));
    };
    let default_reason = || match last_error(&job.shard, &job.group, job.found.offset) {
        Some(error) => format!("{DEFAULT_REASON}, after: {error}"),
        None => DEFAULT_REASON.to_owned(),
    };
    let reject = Reject {
        offset: job.found.offset,
        attempts: job.found.failures,
        reason: reason.map_or_else(default_reason, str::to_owned),
    };
    let is_slow = || {
        let message = "the job's dead letter is still being written; `felix groups show` lists the job until that is done";
        RequestError::new(ErrorCode::Overloaded, message)
    };
    let pending = order(context, job.clone(), target, reject, false).ok_or_else(is_slow)?;
    let written = timeout(LETTER_TIMEOUT, pending).await.map_err(|_| is_slow())?;
    written.map_err(|_| RequestError::stopping())
}
