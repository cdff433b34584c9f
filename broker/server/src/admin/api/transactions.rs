//! The routes that list the unfinished transactions with the readers that wait for them, and abort one.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use axum::{Json, extract::State};
use felix_admin::{
    AbortTransaction, Group, GroupKind, Subscription, Transaction, TransactionList, TransactionShard,
    TransactionState,
};
use tokio::time::{Instant, timeout_at};

use super::{Api, body::JsonBody, error::ApiError};

/// The list is needed most while a broker is down, so it leaves out the readers that are not found in this time.
const READERS_TIMEOUT: Duration = Duration::from_secs(5);
/// Readers are listed for this many shards of the oldest transactions, which bounds the response.
const MAX_SHARDS_WITH_READERS: usize = 1024;
/// Each of these shards lists this many named subscriptions, and as many groups.
const MAX_READERS: usize = 32;

pub(super) async fn list(State(api): State<Api>) -> Result<Json<TransactionList>, ApiError> {
    let mut transactions = api.coordinator.list_transactions().await?;
    let mut by_stream = BTreeMap::<_, Vec<_>>::new();
    let shards = transactions
        .iter_mut()
        .flat_map(|transaction| &mut transaction.shards);
    for shard in shards.take(MAX_SHARDS_WITH_READERS) {
        by_stream.entry(shard.stream.clone()).or_default().push(shard);
    }
    let deadline = Instant::now() + READERS_TIMEOUT;
    for (stream, shards) in by_stream {
        let mut readers = Readers::default();
        timeout_at(deadline, readers.collect(&api, &stream)).await.ok();
        for shard in shards {
            readers.add_to(shard);
        }
    }
    Ok(Json(TransactionList { transactions }))
}

pub(super) async fn abort(
    State(api): State<Api>,
    JsonBody(request): JsonBody<AbortTransaction>,
) -> Result<Json<Transaction>, ApiError> {
    let mut transaction = choose(api.coordinator.list_transactions().await?, &request)?;
    if transaction.state == TransactionState::Open && !api.coordinator.abort_listed(&transaction).await? {
        return Err(ApiError::no_such_transaction());
    }
    transaction.state = TransactionState::Aborting;
    Ok(Json(transaction))
}

/// The one transaction that the request means, unless it is committed.
fn choose(mut listed: Vec<Transaction>, request: &AbortTransaction) -> Result<Transaction, ApiError> {
    listed.retain(|found| {
        found.id == request.id
            && request
                .client
                .as_ref()
                .is_none_or(|client| *client == found.client)
            && request.number.is_none_or(|number| number == found.number)
    });
    if listed.len() > 1 {
        let message = format!(
            "is needed, because {} clients have a transaction with this id; take it from the list of transactions",
            listed.len()
        );
        return Err(ApiError::invalid("client", message));
    }
    let chosen = listed.pop().ok_or_else(ApiError::no_such_transaction)?;
    if chosen.state == TransactionState::Committing {
        let message = "the transaction is committed, and ends once all its shards are served; check that all brokers run";
        return Err(ApiError::conflict("AlreadyCommitted", message.to_owned()));
    }
    Ok(chosen)
}

/// The readers of one stream that have a name. Each leader of its shards reports its own part of them.
#[derive(Default)]
struct Readers {
    subscriptions: Vec<Subscription>,
    groups: Vec<Group>,
}

impl Readers {
    /// Leaves out the brokers that fail.
    async fn collect(&mut self, api: &Api, name: &str) {
        let Ok(stream) = api.live_stream(name) else {
            return;
        };
        self.groups = api.coordinator.groups(&stream).await.unwrap_or_default();
        let (subscriptions, groups) = api.node.stream_admin(&stream).reported_readers().await;
        self.subscriptions.extend(subscriptions);
        self.groups.extend(groups);
    }

    /// A reader without lag has nothing to wait for, or reads uncommitted records.
    fn add_to(&self, shard: &mut TransactionShard) {
        let mut subscriptions = BTreeSet::new();
        for named in &self.subscriptions {
            if named
                .shards
                .iter()
                .any(|part| part.shard == shard.shard && part.lag > 0)
            {
                subscriptions.insert(&named.name);
            }
        }
        let mut groups = BTreeSet::new();
        for group in &self.groups {
            let is_waiting = match group.shards.iter().find(|part| part.shard == shard.shard) {
                Some(part) => part.lag > 0,
                // Kafka's consumers commit nothing before their first record.
                None => group.kind == GroupKind::Kafka && !group.members.is_empty(),
            };
            if is_waiting {
                groups.insert(&group.name);
            }
        }
        shard.waiting_subscriptions = subscriptions.into_iter().take(MAX_READERS).cloned().collect();
        shard.waiting_groups = groups.into_iter().take(MAX_READERS).cloned().collect();
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;

    use super::*;

    #[test]
    fn an_abort_never_guesses_and_spares_what_is_committed() {
        let listed = [
            ("ann", TransactionState::Open),
            ("bob", TransactionState::Committing),
        ]
        .map(|(client, state)| Transaction {
            id: "transfers".into(),
            client: client.into(),
            number: 7,
            state,
            ..Transaction::default()
        });
        for (client, number, expected) in [
            (Some("ann"), None, Ok(listed[0].clone())),
            (Some("ann"), Some(6), Err(404)),
            (Some("bob"), None, Err(409)),
            (None, None, Err(422)),
        ] {
            let request = AbortTransaction {
                id: "transfers".into(),
                client: client.map(str::to_owned),
                number,
            };
            let chosen = choose(listed.to_vec(), &request);
            assert_eq!(
                chosen.map_err(|error| error.into_response().status().as_u16()),
                expected
            );
        }
    }
}
