//! Applies the offset commit of a named subscription to the shards that this broker leads.

use std::time::Duration;

use felix_core::NameRefusal;
use felix_wire::{Commit, ErrorCode, Offset, ShardId};
use tokio::time;

use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    shards::{
        lookup::{confirmed, find_location, find_shard},
        streams::Stream,
    },
    subscriptions::name_recovery::forgotten_below,
};

/// How long the commit of a cut waits for its sync. The client's other requests wait behind it.
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

/// Refuses a commit for another incarnation of the stream. If this broker leads shard 0, which decides who holds a name, it also
/// refuses the commit of a subscriber that no longer holds it.
pub(crate) async fn check_holder(
    context: &BrokerContext,
    stream: &Stream,
    commit: &Commit,
) -> Result<(), RequestError> {
    if stream.incarnation() != commit.incarnation {
        return Err(NameRefusal::Unknown.into());
    }
    let Some(first) = find_location(stream, ShardId(0))?.shard else {
        return Ok(());
    };
    first.check_log()?;
    // Generations are offsets of shard 0. It cannot judge one from a part of its log that it has lost.
    if commit.generation.0 >= forgotten_below(context, stream, ShardId(0), &first, commit)?.0 {
        confirmed(&first, first.held_by(&commit.name, commit.generation)).await?;
    }
    Ok(())
}

/// Moves the committed offset in one shard of this broker. Only the commit of a cut waits for its sync, because the commits in
/// added shards rely on it.
pub async fn commit_offset(
    context: &BrokerContext,
    stream: &Stream,
    commit: &Commit,
    number: ShardId,
    offset: Offset,
) -> Result<(), RequestError> {
    let shard = find_shard(stream, number)?;
    shard.check_log()?;
    // An offset in a lost part of the log changes nothing: the subscription continues with a gap.
    if offset >= forgotten_below(context, stream, number, &shard, commit)? {
        confirmed(&shard, shard.commit(&commit.name, commit.generation, offset)).await?;
        // A subscriber commits in an added shard only after it has committed the cuts.
        if stream.growths().has_parent(number) {
            shard.update_core(|core| core.pass_cuts(&commit.name))?;
        }
    }
    if stream.growths().is_cut(number, offset) {
        let stored = time::timeout(SYNC_TIMEOUT, shard.store_control_state(context.clock.now()));
        let Ok(stored) = stored.await else {
            let message = format!("shard {number} has not synced the committed offset yet; try again");
            return Err(RequestError::new(ErrorCode::Overloaded, message));
        };
        confirmed(&shard, stored).await?;
    }
    Ok(())
}
