//! Sends a client to a shard's leader if there is no room to forward it.
//!
//! The client gets `routes` and then `NotLeader`. It answers those two by connecting to the leader and trying again.
//! One that does not reach the leader keeps trying here, and so gets in when there is room.

use std::time::Duration;

use felix_broker_service::{RequestError, routing::ShardLeader};
use felix_wire::{ErrorCode, StreamName};
use tokio::time;

use super::Relays;

/// How long the error is held back, because `routes` travels on another QUIC stream. If that is late, it costs one more attempt.
const ROUTES_HEAD_START: Duration = Duration::from_millis(10);

/// Announces the leaders of the stream, and returns the error for the client. `what` names the shard, and `shortage` says what is
/// missing to forward it.
pub(super) async fn redirect(
    relays: &Relays,
    leader: &ShardLeader,
    stream: &StreamName,
    what: &str,
    shortage: &str,
) -> RequestError {
    let Some(redirects) = &relays.redirects else {
        return RequestError::new(ErrorCode::Overloaded, shortage);
    };
    // The leaders of quorum shards are announced in any case.
    if !leader.is_elected() {
        redirects.add(stream);
    }
    time::sleep(ROUTES_HEAD_START).await;
    let catalogue = relays.cluster.catalogue();
    let member = catalogue.members().get(&leader.broker);
    let address = member.map_or("its address", |member| &member.contact.address);
    let message = format!("{shortage}, or let the client reach the leader of {what} at {address}");
    RequestError::new(ErrorCode::NotLeader, message)
}
