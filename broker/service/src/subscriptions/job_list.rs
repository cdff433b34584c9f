//! Lists the unfinished jobs of a group in the shards that this broker leads, and merges the lists of several brokers.
//!
//! The shards take turns, one read each. So a search that runs out of time has seen the oldest jobs of all, and those are the stuck ones.

mod order;
mod search;

use std::{collections::VecDeque, time::Duration};

use felix_admin::{CutShort, DEFAULT_LISTED_JOBS, Job, JobList, JobQuery, StoppedShard, UnavailableShard};
use felix_wire::{ShardId, SubscriptionName};
use tokio::{task, time};

use super::{
    group_admin,
    groups::{peek::Peek, storage},
};
use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    shards::{lookup::find_shard, streams::Stream},
};
use search::Search;

/// A search ends after this time, well before a peer would stop waiting for it.
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// This broker's part of a list. `None` if all of these shards can tell that they lack the group.
pub(crate) async fn list(
    context: &BrokerContext,
    stream: &Stream,
    group: &SubscriptionName,
    numbers: &[u32],
    query: &JobQuery,
) -> Option<JobList> {
    let deadline = time::Instant::now() + SEARCH_TIME;
    let mut list = JobList::default();
    let mut shards = Vec::new();
    for &number in numbers {
        let prepared = find_shard(stream, ShardId(number)).and_then(|shard| {
            storage::prepare(context, &shard)?;
            Ok(shard)
        });
        match prepared {
            Ok(shard) => shards.push((number, shard)),
            Err(error) => list.unavailable.push(unavailable(number, &error)),
        }
    }
    let mut searches = VecDeque::new();
    for (number, shard) in &shards {
        let (report, reason) = match group_admin::assess(shard, Some(group)).map(|mut found| found.pop()) {
            Ok(Some(assessed)) => assessed,
            Ok(None) => continue,
            Err(ended) => {
                list.unavailable.push(unavailable(*number, &ended.into()));
                continue;
            }
        };
        list.unfinished += report.lag + report.postponed;
        list.stopped.extend(reason.map(|reason| StoppedShard {
            shard: *number,
            reason,
        }));
        let peek = Peek {
            context,
            stream,
            number: ShardId(*number),
            shard,
            group,
        };
        searches.push_back(Search::new(peek, query, report.position));
    }
    if searches.is_empty() && list.unavailable.is_empty() {
        return None;
    }
    take_turns(searches, limit_of(query), deadline, &mut list).await;
    context
        .sessions
        .name_holders(stream.name(), group, &mut list.jobs)
        .await;
    Some(list)
}

async fn take_turns(
    mut searches: VecDeque<Search<'_>>,
    limit: usize,
    deadline: time::Instant,
    list: &mut JobList,
) {
    while let Some(mut search) = searches.pop_front() {
        let shard = search.shard();
        let step = if time::Instant::now() < deadline {
            time::timeout_at(deadline, search.step(limit)).await.ok()
        } else {
            None
        };
        match step {
            None => list.cut_short.push(CutShort {
                shard,
                from: search.next().0,
            }),
            Some(Err(error)) => list.unavailable.push(unavailable(shard, &error)),
            Some(Ok(None)) => {}
            Some(Ok(Some(jobs))) => {
                list.jobs.extend(jobs);
                keep_oldest(list, limit);
                // Within a shard, later jobs are younger.
                let is_outranked =
                    list.has_more && list.jobs.last().is_some_and(|last| rank(last) < search.rank());
                if !is_outranked {
                    searches.push_back(search);
                }
            }
        }
        task::yield_now().await;
    }
}

/// Joins the parts of several brokers.
pub(crate) fn merge(parts: Vec<JobList>, query: &JobQuery) -> JobList {
    let mut all = JobList::default();
    for part in parts {
        all.jobs.extend(part.jobs);
        all.has_more |= part.has_more;
        all.unfinished += part.unfinished;
        all.stopped.extend(part.stopped);
        all.cut_short.extend(part.cut_short);
        all.unavailable.extend(part.unavailable);
    }
    keep_oldest(&mut all, limit_of(query));
    all.stopped.sort_by_key(|part| part.shard);
    all.cut_short.sort_by_key(|part| part.shard);
    all.unavailable.sort_by_key(|part| part.shard);
    all
}

pub(crate) fn unavailable(shard: u32, error: &RequestError) -> UnavailableShard {
    UnavailableShard {
        shard,
        message: error.message.clone(),
    }
}

fn limit_of(query: &JobQuery) -> usize {
    query.limit.unwrap_or(DEFAULT_LISTED_JOBS)
}

const fn rank(job: &Job) -> (u64, u32, u64) {
    (job.published_ms, job.shard, job.offset)
}

fn keep_oldest(list: &mut JobList, limit: usize) {
    list.jobs.sort_by_key(rank);
    list.has_more |= list.jobs.len() > limit;
    list.jobs.truncate(limit);
}
