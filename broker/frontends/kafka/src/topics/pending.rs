//! Tells a topic that is not there yet from one that does not exist. Some clients end when they hear of the latter.

use std::{collections::BTreeSet, time::Duration};

use felix_kafka_protocol::ErrorCode;
use tokio::time;

use crate::client::Client;

/// The other topics of a request wait this long at most while the catalogue has no leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// What one request knows about the topics that this broker does not have.
#[derive(Clone)]
pub(crate) struct PendingTopics {
    /// The broker's catalogue may lack a topic that exists.
    may_lag: bool,
    /// The topics that a later request creates automatically.
    pub(crate) postponed: BTreeSet<String>,
}

impl PendingTopics {
    /// Asks for the newest catalogue if one of these topics is missing.
    pub(crate) async fn catch_up(client: &Client, topics: &[String]) -> Self {
        let catalogue = client.broker.catalogue();
        let is_missing = topics
            .iter()
            .any(|topic| catalogue.streams().get(topic).is_none());
        Self {
            may_lag: is_missing && !try_catch_up(client).await,
            postponed: BTreeSet::new(),
        }
    }

    /// The error for a topic whose lookup has failed with `code`. All clients ask again after `LeaderNotAvailable`.
    pub(crate) fn explain(&self, client: &Client, topic: &str, code: ErrorCode) -> ErrorCode {
        let catalogue = client.broker.catalogue().current();
        let may_come = self.may_lag
            || self.postponed.contains(topic)
            || catalogue.streams().contains_key(topic)
            || catalogue.restores().contains_key(topic);
        let is_replaced = code == ErrorCode::NotLeaderOrFollower;
        if is_replaced || (code == ErrorCode::UnknownTopicOrPartition && may_come) {
            return ErrorCode::LeaderNotAvailable;
        }
        code
    }
}

/// Waits briefly for the newest catalogue, and returns whether this broker has it.
pub(crate) async fn try_catch_up(client: &Client) -> bool {
    let caught_up = time::timeout(CATCH_UP_TIMEOUT, client.broker.catalogue().catch_up()).await;
    matches!(caught_up, Ok(Ok(())))
}
