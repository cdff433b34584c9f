//! Serves an offset commit of a named subscription, and forwards the parts for shards that other brokers lead.

use std::collections::BTreeMap;

use felix_core::NameRefusal;
use felix_wire::{Commit, Frame, ShardId};
use futures::future::join_all;
use tokio::time::Instant;

use crate::{
    auth::{policy::Action, session::Session},
    base::request_error::RequestError,
    clients::{
        context::ClientContext,
        door::{find_stream, settle_doubt},
        forward::Relays,
    },
    cluster::shard_leader::{ELECTION_TIMEOUT, ShardLeader},
    shards::lookup::{confirmed, find_place, find_shard},
    subscriptions::name_recovery::forgotten_below,
};

/// Moves the positions of a name, and passes on those of other brokers. This never waits for a disk, since other requests of the
/// connection stand behind it.
pub(crate) async fn commit(
    broker: &ClientContext,
    who: &Session,
    relays: Option<&Relays>,
    commit: &Commit,
) -> Result<(), RequestError> {
    settle_doubt(broker, who, (&commit.stream, Action::Subscribe), |stream| {
        stream.incarnation() == commit.incarnation
    })
    .await?;
    let stream = find_stream(broker, who, &commit.stream, Action::Subscribe)?;
    if stream.incarnation() != commit.incarnation {
        return Err(NameRefusal::Unknown.into());
    }
    if let Some(first) = find_place(&stream, ShardId(0))?.shard {
        first.check_log()?;
        if commit.generation.0
            >= forgotten_below(
                &broker.subscription_context,
                &stream,
                (ShardId(0), &first),
                commit,
            )
            .0
        {
            confirmed(&first, first.held_by(&commit.name, commit.generation)).await?;
        }
    }
    let mut elsewhere = BTreeMap::<_, Vec<_>>::new();
    let deadline = Instant::now() + ELECTION_TIMEOUT;
    for &(shard, offset) in &commit.positions {
        if let Some(relays) = relays {
            let owner = ShardLeader::find(broker.cluster.as_deref(), &stream, shard, deadline).await?;
            if owner.broker != relays.cluster.node_id {
                elsewhere
                    .entry((owner.broker, owner.is_elected()))
                    .or_default()
                    .push((shard, offset));
                continue;
            }
        }
        let (number, shard) = (shard, find_shard(&stream, shard)?);
        shard.check_log()?;
        // A position in a lost log changes nothing: the name goes on with a gap.
        if offset >= forgotten_below(&broker.subscription_context, &stream, (number, &shard), commit) {
            confirmed(&shard, shard.commit(&commit.name, commit.generation, offset)).await?;
        }
    }
    let Some(relays) = relays else { return Ok(()) };
    let parts = elsewhere.into_iter().map(|(owner, positions)| async move {
        let what = format!("shard {} of stream {}", positions[0].0, commit.stream);
        relays
            .ask(
                owner,
                &what,
                &Frame::Commit(Commit {
                    positions,
                    ..commit.clone()
                }),
            )
            .await
    });
    join_all(parts).await.into_iter().collect()
}
