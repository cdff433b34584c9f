//! Reads the records of jobs, and makes dead letters of them.

use std::sync::Arc;

use felix_core::Delivery;
use felix_dead_letter::Origin;
use felix_wire::{
    Batch, BatchBuilder, Cutter, DEAD_LETTER_HEADER, Header, PlainBatch, PushError, Record, Start,
};
use jiff::Timestamp;

use super::outcome::Failure;
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    service::{
        local_shard::LocalShard,
        reader::{ShardReader, awaits_repair},
    },
    shards::{
        dead_letter_queue::{Letter, ShardJob},
        shard::ShardHandle,
    },
    subscriptions::cursor::ReadCredit,
};

/// A record that its group has not kept is read with no more than its batch.
const ONE_BATCH: ReadCredit = ReadCredit { ring: 1, log: 1 };

/// Keeps the last batch, because jobs often fail together with their neighbours.
#[derive(Default)]
pub(super) struct JobReader {
    last: Option<(Arc<ShardHandle>, Cutter)>,
}

impl JobReader {
    /// A batch with only the job's record.
    pub(super) async fn read(
        &mut self,
        context: &BrokerContext,
        job: &ShardJob,
    ) -> Result<PlainBatch, Failure> {
        if let Some(single) = self.cut(job) {
            return Ok(single);
        }
        let batch = find(context, job).await?;
        let plain = context.unpacker.unpack(&batch).await?;
        self.last = Some((Arc::clone(&job.shard), Cutter::new(plain)));
        self.cut(job).ok_or(Failure::RecordGone)
    }

    fn cut(&mut self, job: &ShardJob) -> Option<PlainBatch> {
        let (_, cutter) = self
            .last
            .as_mut()
            .filter(|(shard, _)| Arc::ptr_eq(shard, &job.shard))?;
        let offset = job.found.offset;
        if !(cutter.batch().base_offset()..cutter.batch().next_offset()).contains(&offset) {
            return None;
        }
        cutter
            .range(offset..offset.plus(1), usize::MAX)?
            .batch
            .into_plain()
            .ok()
    }
}

/// The first batch at or after the job's offset.
async fn find(context: &BrokerContext, job: &ShardJob) -> Result<Batch, Failure> {
    let offset = job.found.offset;
    let now = context.session_clock.now();
    let kept = job
        .shard
        .with_groups(now, |groups| groups.kept_batch(&job.group, offset));
    if let Some(batch) = kept.map_err(RequestError::from)? {
        return Ok(batch);
    }
    let shard = LocalShard(Arc::clone(&job.shard));
    let reader = ShardReader::new(Arc::clone(&job.stream), job.shard_id, shard);
    let (mut cursor, _) = reader.cursor(context, Start::Offset(offset), None).await?;
    let mut deliveries = Vec::new();
    let _source = cursor.poll(ONE_BATCH, &mut deliveries).await?;
    match deliveries.into_iter().next() {
        Some(Delivery::Batch { batch, .. }) if !batch.is_control() => Ok(batch),
        Some(Delivery::Batch { .. } | Delivery::Gap(_)) => Err(Failure::RecordGone),
        None => Err(awaits_repair().into()),
    }
}

pub(super) fn only_record(single: &PlainBatch) -> Result<Record<'_>, Failure> {
    let record = single.records().next().ok_or(Failure::RecordGone)?;
    record.map_err(|error| Failure::Other(error.to_string()))
}

/// Adds the dead letter for a job with this record.
pub(super) fn push_letter(
    builder: &mut BatchBuilder,
    letter: &Letter,
    record: &Record<'_>,
) -> Result<u32, PushError> {
    let job = &letter.job;
    let origin = Origin {
        stream: job.stream.name().as_str(),
        shard: job.shard_id.0,
        offset: job.found.offset.0,
        incarnation: job.shard.incarnation,
        group: job.group.as_str(),
        attempts: letter.attempts,
        reason: &letter.reason,
        failed_at: Timestamp::from_nanosecond(letter.failed_at.0.into()).unwrap_or_default(),
    };
    let (kept, origin) = origin.headers(record.headers);
    let mut headers: Vec<Header<'_>> = kept;
    headers.push(Header {
        name: DEAD_LETTER_HEADER,
        value: &origin,
    });
    push_record(builder, record, headers.iter().copied())
}

/// Adds a copy of a record with these headers.
pub(super) fn push_record<'a>(
    builder: &mut BatchBuilder,
    record: &Record<'_>,
    headers: impl ExactSizeIterator<Item = Header<'a>> + Clone,
) -> Result<u32, PushError> {
    match record.key {
        Some(key) if record.deletes => builder.push_deletion(record.timestamp, key, headers),
        key => builder.push(record.timestamp, key, headers, record.value),
    }
}
