//! Makes dead letters of the jobs that members reject, whichever protocol they speak.
//!
//! A rejected job waits in its group, as after a nack with a long delay. It is acknowledged only once its letter is stored. If that
//! fails, or its shard gets another leader, the job comes again.
//!
//! One task finds the shard of each letter. Each such shard has a [writer] of its own, so a slow one holds up no other.

mod outcome;
pub(crate) mod publishing;
mod records;
mod writer;

use std::{collections::HashMap, sync::Arc};

use felix_core::Repair;
use felix_wire::{Incarnation, Offset, Partitioner, Reject, ShardId, SubscriptionName, record_fits};
use tokio::{
    sync::{Semaphore, mpsc, oneshot},
    task::JoinSet,
};

use crate::{
    auth::session::Session,
    base::request_error::RequestError,
    context::BrokerContext,
    service::{group_settings::check_dead_letter_stream, member_settings::held_for_member},
    shards::{
        dead_letter_queue::{Letter, ShardJob},
        shard::ShardHandle,
        streams::Stream,
    },
};
use outcome::Failure;
use records::JobReader;
use writer::{Addressed, MAX_BYTES_IN_FLIGHT, MAX_BYTES_OF_STREAM, Writer};

/// Completes when a dead letter is stored and its job is acknowledged, or with the reason why it is not.
pub type PendingLetter = oneshot::Receiver<Result<(), String>>;

/// What becomes of a job that a member has rejected.
pub enum Discarded {
    /// It needs a dead letter. If that cannot be written, the job comes again.
    Letter(PendingLetter),
    /// The group has no dead-letter stream, so the job is acknowledged without a copy. The caller has to log that.
    GivenUp,
    /// Nothing new: the rejection has come too late, or a letter is on its way already.
    Unchanged,
}

/// Decides on a job that a share consumer has rejected. Without a dead-letter stream it is given up, as Kafka's protocol says.
pub(super) fn discard(
    context: &BrokerContext,
    session: &Session,
    job: ShardJob,
    reject: Reject,
) -> Result<Discarded, RequestError> {
    if let Some(target) = held_for_member(context, session, job.stream.name(), &job.group).dead_letters {
        let pending = order(context, job, target, reject, true);
        return Ok(pending.map_or(Discarded::Unchanged, Discarded::Letter));
    }
    let stream = job.stream.name().as_str();
    let named = context
        .catalogue
        .current()
        .group_settings(stream, job.group.as_str());
    if let Some(topic) = named.dead_letters {
        let (letter, pending) = letter_for(context, job, topic, reject, true);
        let reason = format!(
            "{} is unsuitable, or the consumer may not publish there; correct errors.deadletterqueue.topic.name",
            letter.target
        );
        outcome::fail(context, letter, &Failure::Other(reason));
        return Ok(Discarded::Letter(pending));
    }
    if !repair(context, &job, Repair::Finish)? {
        return Ok(Discarded::Unchanged);
    }
    context
        .discarded_jobs
        .count(stream, job.group.as_str(), |counts| counts.given_up += 1);
    Ok(Discarded::GivenUp)
}

/// Why a job has last failed in its program, if the shard knows.
pub(super) fn last_error(shard: &ShardHandle, group: &SubscriptionName, offset: Offset) -> Option<String> {
    shard.read_core(|core| {
        let error = core.groups().view(group)?.last_error(offset)?;
        Some(error.split(outcome::NOT_STORED).next()?.to_owned())
    })
}

/// Has a dead letter written. `None` if the job has one on its way.
pub(super) fn order(
    context: &BrokerContext,
    job: ShardJob,
    target: String,
    reject: Reject,
    is_rejected: bool,
) -> Option<PendingLetter> {
    let (letter, pending) = letter_for(context, job, target, reject, is_rejected);
    context.dead_letters.push(letter).then_some(pending)
}

fn letter_for(
    context: &BrokerContext,
    job: ShardJob,
    target: String,
    reject: Reject,
    is_rejected: bool,
) -> (Letter, PendingLetter) {
    let (done, pending) = oneshot::channel();
    let letter = Letter {
        job,
        target,
        attempts: reject.attempts,
        reason: felix_dead_letter::shortened(&reject.reason),
        failed_at: context.clock.now(),
        is_rejected,
        done,
    };
    (letter, pending)
}

/// See [`felix_core::GroupAccess::repair`].
pub(super) fn repair(context: &BrokerContext, job: &ShardJob, repair: Repair) -> Result<bool, RequestError> {
    let now = context.session_clock.now();
    Ok(job
        .shard
        .with_groups(now, |groups| groups.repair(&job.group, job.found, repair))?)
}

/// Passes each letter to the writer of its shard.
pub(crate) async fn run(context: &Arc<BrokerContext>) {
    let in_flight = Arc::new(Semaphore::new(MAX_BYTES_IN_FLIGHT));
    let mut writers: HashMap<(Incarnation, ShardId), (String, mpsc::UnboundedSender<Addressed>)> =
        HashMap::new();
    let mut of_streams: HashMap<Incarnation, Arc<Semaphore>> = HashMap::new();
    let mut tasks = JoinSet::new();
    let mut reader = JobReader::default();
    loop {
        if context.dead_letters.is_empty() {
            // The reader keeps a batch in memory.
            reader = JobReader::default();
        }
        let letter = context.dead_letters.pop().await;
        tokio::task::consume_budget().await;
        let (target, shard, bytes) = match address(context, &mut reader, &letter).await {
            Ok(address) => address,
            Err(failure) => {
                outcome::fail(context, letter, &failure);
                continue;
            }
        };
        let key = (target.incarnation(), shard);
        if !writers.contains_key(&key) {
            // The writers of deleted streams end with their channels.
            let streams = context.catalogue.streams();
            writers.retain(|(incarnation, _), (name, _)| {
                streams
                    .get(name)
                    .is_some_and(|stream| stream.incarnation() == *incarnation)
            });
            of_streams.retain(|_, budget| Arc::strong_count(budget) > 1);
            while tasks.try_join_next().is_some() {}
        }
        let (_, sender) = writers.entry(key).or_insert_with(|| {
            let (sender, letters) = mpsc::unbounded_channel();
            let budget = || Arc::new(Semaphore::new(MAX_BYTES_OF_STREAM));
            let of_stream = of_streams.entry(target.incarnation()).or_insert_with(budget);
            tasks.spawn(Writer::new(context, [of_stream, &in_flight], &target, shard).run(letters));
            (target.name().to_string(), sender)
        });
        sender
            .send(Addressed { letter, bytes })
            .expect("a writer runs until its channel is closed");
    }
}

/// The stream and the shard for a job's letter, and the bytes of its record.
async fn address(
    context: &BrokerContext,
    reader: &mut JobReader,
    Letter { job, target, .. }: &Letter,
) -> Result<(Arc<Stream>, ShardId, usize), Failure> {
    let target = check_dead_letter_stream(context, &job.stream, target)?;
    let single = reader.read(context, job).await?;
    let record = records::only_record(&single)?;
    let limit = context.max_record_bytes;
    // A producer of Kafka can store such a record in a compressed batch.
    if !record_fits(record.size(), record.headers, limit) {
        return Err(Failure::Other(format!(
            "the record has more than {limit} bytes; raise max_record_bytes, or skip the job"
        )));
    }
    let partitioner = match target.spec().partitioner {
        felix_catalogue::Partitioner::Felix => Partitioner::Felix,
        felix_catalogue::Partitioner::Kafka => Partitioner::Kafka,
    };
    let shard = match record.key {
        Some(key) => partitioner.shard_of_key(key, target.shard_count()),
        None => ShardId(job.shard_id.0 % target.shard_count()),
    };
    Ok((target, shard, record.size()))
}
