//! Wakes a producer of librdkafka that hangs between AddOffsetsToTxn and TxnOffsetCommit.
//!
//! librdkafka keeps the coordinator of a group in its cache after that broker has left Metadata. It then waits for the broker until one of
//! its connections changes state (<https://github.com/confluentinc/librdkafka/issues/5511>). So the coordinator closes one. Keeping stopped
//! brokers in Metadata would stall the tools that ask every broker.
//!
//! That is the connection of the AddOffsetsToTxn. If its broker has crashed, it is the producer's new connection to the next coordinator.
//! The producer needs its other connections for the lookup.

use std::{future::pending, sync::Mutex, time::Duration};

use felix_broker_service::fatal;
use felix_kafka_protocol::{ApiKey, transactions::TransactionalId};
use tokio::time::sleep;

use crate::{client::Client, coordinator::Coordinator};

/// librdkafka looks for the coordinator only if it has waited for more than a second.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The id of a connection's AddOffsetsToTxn, until a TxnOffsetCommit or EndTxn follows there.
#[derive(Default)]
pub(crate) struct AwaitedOffsets(Mutex<Option<TransactionalId>>);

impl AwaitedOffsets {
    pub(super) fn set(&self, id: Option<TransactionalId>) {
        *self.0.lock().unwrap_or_else(fatal::poisoned) = id;
    }

    fn get(&self) -> Option<TransactionalId> {
        self.0.lock().unwrap_or_else(fatal::poisoned).clone()
    }
}

/// Completes if the client has announced offsets, and they do not come on any connection.
pub(crate) async fn are_overdue(client: Option<&Client>) {
    if let Some(client) = client
        && let Some(id) = client.awaited_offsets.get()
    {
        sleep(TIMEOUT).await;
        if client.context.coordinator.awaits_offsets(&id) != Ok(false) {
            return;
        }
    }
    pending().await
}

/// Whether a producer that hangs may send this request on its connection to a new coordinator.
pub(crate) const fn is_sent_while_hanging(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate | ApiKey::AddPartitionsToTxn
    )
}

/// Completes if offsets that a former coordinator has awaited do not come. A new connection does not say whose it is, so this ends
/// each one that has had only the requests of [`is_sent_while_hanging`].
pub(crate) async fn are_overdue_after_failover(coordinator: &Coordinator) {
    // Boxed, so that the task of each connection stays small.
    Box::pin(sleep(TIMEOUT)).await;
    if coordinator.awaits_inherited_offsets() != Ok(true) {
        pending::<()>().await;
    }
}
