//! The search for a group's jobs in one shard. It reads only where the group has unfinished offsets, and compares keys without the lock.

use base64::prelude::{BASE64_STANDARD, Engine};
use felix_admin::{Job, JobFilter, JobHolder, JobQuery, JobState};
use felix_core::{Delivery, GroupRefusal, JobOrder, JobSelection, JobStatus};
use felix_wire::{ErrorCode, Nanos, Offset, PlainBatch, deliver_at};

use super::order::FirstJobs;
use crate::{
    base::request_error::RequestError, shards::shard::GroupError, subscriptions::groups::peek::Peek,
};

/// Bytes of the first read, and of each that does not continue the last one. Most lists need no more of a shard.
const SEEK_BYTES: u64 = 16 << 10;
/// Bytes of the other reads.
const READ_BYTES: u64 = 256 << 10;
/// A listed key is cut to this many bytes.
const MAX_KEY_BYTES: usize = 256;

pub(super) struct Search<'a> {
    peek: Peek<'a>,
    query: &'a JobQuery,
    /// The offsets below this one are searched.
    next: Offset,
    /// The append time of the last batch so far, in milliseconds since 1970. `None` before the first.
    reached_ms: Option<u64>,
    found: usize,
    first_jobs: FirstJobs,
    /// The first job of a shard that is worked in order, if its key does not match. It is listed with the first job behind it.
    blocker: Option<Job>,
}

impl<'a> Search<'a> {
    /// `position` is the group's.
    pub(super) fn new(peek: Peek<'a>, query: &'a JobQuery, position: Offset) -> Self {
        let next = Offset(query.from.unwrap_or(0));
        Self {
            peek,
            query,
            next,
            reached_ms: None,
            found: 0,
            first_jobs: if next > position {
                FirstJobs::after(position.0)
            } else {
                FirstJobs::default()
            },
            blocker: None,
        }
    }

    pub(super) const fn shard(&self) -> u32 {
        self.peek.number.0
    }

    pub(super) const fn next(&self) -> Offset {
        self.next
    }

    /// No job that it has yet to find ranks before this.
    pub(super) fn rank(&self) -> (u64, u32, u64) {
        (self.reached_ms.unwrap_or(0), self.shard(), self.next.0)
    }

    /// Makes one read, and returns the jobs in it that match. `None` at the end, or once it has found more than `limit`. It loses
    /// nothing if it is cancelled, because it advances only at its end.
    pub(super) async fn step(&mut self, limit: usize) -> Result<Option<Vec<Job>>, RequestError> {
        let Peek {
            context,
            shard,
            group,
            ..
        } = self.peek;
        let from = shard.try_read_core(|core| {
            let next = core.groups().view(group)?.next_job(self.next, self.selection());
            next.filter(|next| *next < core.stable_offset())
        })?;
        let Some(from) = from.filter(|_| self.found <= limit) else {
            return Ok(None);
        };
        let continues = from == self.next && self.reached_ms.is_some();
        let deliveries = self
            .peek
            .read(from, if continues { READ_BYTES } else { SEEK_BYTES })
            .await?;
        let mut searched_to = from;
        let mut plain_bytes = 0;
        let mut jobs = Vec::new();
        for delivery in &deliveries {
            let start = searched_to;
            searched_to = delivery.end().unwrap_or(start).max(start);
            if let Delivery::Batch { batch, .. } = delivery
                && !batch.is_control()
            {
                let plain = context.unpacker.unpack(batch).await?;
                let published_ms = millis(batch.append_time());
                self.reached_ms = Some(published_ms);
                self.search_batch(&plain, start..searched_to, limit, &mut jobs)?;
                plain_bytes += batch.plain_len() as u64;
            }
            // A small read may unpack to many times its size.
            if self.found > limit || plain_bytes > READ_BYTES {
                break;
            }
        }
        if searched_to == from {
            let message = "the shard's log waits for its repair; try again";
            return Err(RequestError::new(ErrorCode::Overloaded, message));
        }
        self.next = searched_to;
        Ok(Some(jobs))
    }

    fn search_batch(
        &mut self,
        batch: &PlainBatch,
        offsets: std::ops::Range<Offset>,
        limit: usize,
        jobs: &mut Vec<Job>,
    ) -> Result<(), RequestError> {
        let base = batch.base_offset();
        for record in batch.records().map_while(Result::ok) {
            let offset = record.offset(base);
            let matches = has_key(self.query, record.key);
            if !offsets.contains(&offset) || (!matches && self.first_jobs.has_first_of_shard()) {
                continue;
            }
            let Some((status, order)) = self.status(offset, deliver_at(record.headers))? else {
                continue;
            };
            let mut job = Job {
                key_base64: record
                    .key
                    .map(|key| BASE64_STANDARD.encode(&key[..key.len().min(MAX_KEY_BYTES)])),
                shard: self.shard(),
                offset: offset.0,
                published_ms: millis(batch.append_time()),
                ..describe(status)
            };
            self.first_jobs.place(&mut job, record.key, order);
            if !matches {
                self.blocker = (order == JobOrder::ByShard).then_some(job);
            } else if self.query.only != Some(JobFilter::Running) || job.state == JobState::Running {
                jobs.extend(self.blocker.take().into_iter().chain([job]));
                self.found += 1;
                if self.found > limit {
                    break;
                }
            }
        }
        Ok(())
    }

    fn status(
        &self,
        offset: Offset,
        time: Option<Nanos>,
    ) -> Result<Option<(JobStatus, JobOrder)>, GroupError> {
        self.peek.shard.try_read_core(|core| {
            let view = core.groups().view(self.peek.group).ok_or(GroupRefusal::Unknown)?;
            let status = view.job(offset, time, self.selection());
            Ok(status.map(|status| (status, view.job_order())))
        })?
    }

    const fn selection(&self) -> JobSelection {
        match self.query.only {
            None => JobSelection::All,
            Some(JobFilter::Failed) => JobSelection::Failed,
            Some(JobFilter::Running) => JobSelection::Held,
        }
    }
}

fn has_key(query: &JobQuery, key: Option<&[u8]>) -> bool {
    let (Some(wanted), key) = (&query.key, key.unwrap_or_default()) else {
        return true;
    };
    if query.exact {
        key == wanted.as_bytes()
    } else {
        memchr::memmem::find(key, wanted.as_bytes()).is_some()
    }
}

/// The part of a job that its group knows.
fn describe(status: JobStatus) -> Job {
    let (state, next_attempt) = match status.state {
        felix_core::JobState::Waiting => (JobState::Waiting, None),
        felix_core::JobState::Held => (JobState::Running, None),
        felix_core::JobState::Retrying(time) => (JobState::Retrying, Some(time)),
        felix_core::JobState::Delayed(time) => (JobState::Delayed, Some(time)),
    };
    Job {
        state,
        attempts: status
            .failures
            .saturating_add(u32::from(state == JobState::Running)),
        holder: status.holder.map(|member| JobHolder {
            member: format!("{:032x}", member.0),
            ..JobHolder::default()
        }),
        last_error: status.last_error,
        next_attempt_ms: next_attempt.map(millis),
        ..Job::default()
    }
}

const fn millis(time: Nanos) -> u64 {
    time.0 / 1_000_000
}
