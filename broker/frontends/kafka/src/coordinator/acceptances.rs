//! When each share consumer has last accepted a record at this broker. That outlasts its session, which may close before the others.
//!
//! A consumer fetches from all leaders at once, and hands one response to its program. So an isolated record with which it closes may
//! only have been prefetched. A program that has accepted another record since has not failed at this one.

use std::{collections::HashMap, hash::BuildHasher, time::Duration};

use felix_broker_service::{
    RequestError,
    routing::{SHORT_TIMEOUT, Serve},
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::{Coordinator, requests::LastAcceptance};

/// At this number of consumers, the half that has been idle for longest is forgotten.
const MAX_CONSUMERS: usize = 4096;
/// A consumer closes all its sessions at once, so its last acceptances may still be on their way to the other brokers.
const CLOSING_TIME: Duration = Duration::from_millis(100);

/// By the hash of the ids of group and member.
#[derive(Default)]
pub(super) struct Acceptances(Mutex<HashMap<u64, Instant>>);

impl Coordinator {
    /// A share consumer has accepted a record at this broker.
    pub(crate) fn note_acceptance(&self, group: &str, member: &str) {
        let mut times = self.acceptances.0.lock();
        if times.len() >= MAX_CONSUMERS {
            let mut all = Vec::from_iter(times.values().copied());
            let median = *all.select_nth_unstable(MAX_CONSUMERS / 2).1;
            times.retain(|_, time| *time > median);
        }
        let consumer = times.hasher().hash_one((group, member));
        times.insert(consumer, Instant::now());
    }

    /// Whether a consumer that closes has accepted a record at another broker after this time.
    pub(crate) async fn has_accepted_elsewhere(&self, group: &str, member: &str, since: Instant) -> bool {
        let is_finalized = self.context.catalogue().current().is_finalized();
        let Some(cluster) = self.context.cluster().filter(|_| is_finalized) else {
            return false;
        };
        sleep(CLOSING_TIME).await;
        let request = LastAcceptance {
            group: group.to_owned(),
            member: member.to_owned(),
        };
        let ages = cluster.request_all(&request, SHORT_TIMEOUT).await;
        // It is taken last. A slow broker may then make an earlier acceptance look later, which costs a delivery and no job.
        let held = since.elapsed();
        ages.into_iter().flatten().any(|age| age < held)
    }
}

impl Serve<Coordinator> for LastAcceptance {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let times = coordinator.acceptances.0.lock();
        let consumer = times
            .hasher()
            .hash_one((self.group.as_str(), self.member.as_str()));
        Ok(times.get(&consumer).map(Instant::elapsed))
    }
}
