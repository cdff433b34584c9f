//! Asks the leaders of a stream's shards for the unfinished jobs of a group. A shard that is away hides no other.

use felix_admin::{JobList, JobQuery};
use felix_wire::{ErrorCode, Partitioner, SubscriptionName};
use futures::future::join_all;

use super::peers::{Serve, find, parse, request_leader};
use crate::{
    base::request_error::RequestError, context::BrokerContext, peers::requests::SearchJobs,
    shards::streams::Stream, subscriptions::job_list,
};

/// `None` if no shard has the group.
pub(crate) async fn search(
    context: &BrokerContext,
    stream: &Stream,
    group: &SubscriptionName,
    query: &JobQuery,
) -> Option<JobList> {
    let mut unasked = shards_to_search(stream, query);
    let mut requests = Vec::new();
    for (leader, led) in stream.shards_by_leader() {
        let is_led = |shard: &mut u32| led.iter().any(|led| led.0 == *shard);
        let request = SearchJobs {
            stream: stream.name().to_string(),
            name: group.to_string(),
            shards: unasked.extract_if(.., is_led).collect(),
            query: query.clone(),
        };
        if !request.shards.is_empty() {
            requests.push(async move {
                let part = request_leader(context, leader, &request).await;
                part.unwrap_or_else(|error| Some(without(&request.shards, &error)))
            });
        }
    }
    let mut parts = Vec::from_iter(join_all(requests).await.into_iter().flatten());
    if !unasked.is_empty() {
        let error = RequestError::new(ErrorCode::NotLeader, "it has no leader; try again");
        parts.push(without(&unasked, &error));
    }
    (!parts.is_empty()).then(|| job_list::merge(parts, query))
}

/// A whole key is only in its present shard, and in those that it had before a growth.
fn shards_to_search(stream: &Stream, query: &JobQuery) -> Vec<u32> {
    if let Some(shard) = query.shard {
        return vec![shard];
    }
    // With Kafka's partitioner a key may be in any shard, because Kafka's clients use different hashes.
    let Some(key) = query
        .key
        .as_ref()
        .filter(|_| query.exact && !stream.has_kafka_partitioner())
    else {
        return (0..stream.shard_count()).collect();
    };
    let mut path = stream.all_growths().path_of(key.as_bytes(), Partitioner::Felix);
    if path.is_empty() {
        path.push(Partitioner::Felix.shard_of_key(key.as_bytes(), stream.shard_count()));
    }
    path.into_iter().map(|shard| shard.0).collect()
}

fn without(shards: &[u32], error: &RequestError) -> JobList {
    let unavailable = shards.iter().map(|shard| job_list::unavailable(*shard, error));
    JobList {
        unavailable: unavailable.collect(),
        ..JobList::default()
    }
}

impl Serve<BrokerContext> for SearchJobs {
    async fn serve(&self, context: &BrokerContext) -> Result<Self::Response, RequestError> {
        let stream = find(context, &self.stream)?;
        Ok(job_list::list(context, &stream, &parse(&self.name)?, &self.shards, &self.query).await)
    }
}
