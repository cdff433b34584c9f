//! Keeps a backup from expiring while it has dead letters that the default age would keep. Only its records tell that.

use std::pin::pin;

use felix_admin::StreamSpec;
use felix_dead_letter::has_waiting_letter;
use felix_kafka_protocol::unpack_any;
use felix_wire::{Offset, SubscriptionName};
use futures::TryStreamExt as _;
use jiff::Timestamp;

use super::{expiry::Expired, source::ShardSource};
use crate::{Error, Store, plan::point::Point, read::Content};

/// [`Expired::check`], unless the stream would keep dead letters of the backup.
pub(super) async fn expired(
    store: &Store,
    point: &Point,
    spec: &StreamSpec,
    now: Timestamp,
) -> Result<Option<Expired>, Error> {
    let expired = Expired::check(point, spec, now);
    if expired.is_some() && spec.keeps_unfinished() {
        for number in 0..point.sections.len() {
            if has_waiting_letters(store, point, number).await? {
                return Ok(None);
            }
        }
    }
    Ok(expired)
}

async fn has_waiting_letters(store: &Store, point: &Point, number: usize) -> Result<bool, Error> {
    let has_committed = |name: &SubscriptionName, offset: Offset| {
        let positions = point.entry.subscriptions.get(name.as_str());
        positions
            .and_then(|all| all.get(number))
            .is_some_and(|position| offset.0 < *position)
    };
    let source = ShardSource::list(store, &point.sections[number], number).await?;
    let mut parts = pin!(source.contents(point.entry.shards[number].first));
    while let Some((_, content)) = parts.try_next().await? {
        let Content::Batches(batches) = content else {
            continue;
        };
        let mut plain = batches.iter().filter_map(|batch| unpack_any(batch).ok());
        if plain.any(|batch| has_waiting_letter(&batch, has_committed)) {
            return Ok(true);
        }
    }
    Ok(false)
}
