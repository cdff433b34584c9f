//! Asks the brokers about transactions: whether any have run during a backup, and whether one holds up the copy of a shard.

use std::{collections::BTreeMap, time::Duration};

use felix_admin::Stream;
use felix_fields::is_benchmark_stream;
use felix_wire::StreamName;
use futures::{StreamExt as _, stream};
use tokio::time::Instant;

use super::streams::STREAMS_AT_ONCE;
use crate::{Cluster, Error, plan::transactions::Markers};

/// The longest timeout of a transaction, and time for its abort.
const MAX_WAIT: Duration = Duration::from_mins(65);

/// The markers of the streams, by incarnation.
pub(super) async fn markers(cluster: &Cluster) -> Result<BTreeMap<String, Markers>, Error> {
    let mut streams = cluster.streams().await?.streams;
    // Transactions need the stream of their coordinator, which has a name that no client may use.
    if streams.iter().all(|stream| StreamName::new(&stream.name).is_ok()) {
        return Ok(BTreeMap::new());
    }
    streams.retain(|stream| stream.storage.is_some() && !is_benchmark_stream(&stream.name));
    let read = async |stream: Stream| {
        let mut markers = Markers::default();
        if let Ok(list) = cluster.admin.shards(&stream.name).await {
            markers.is_idle = list
                .shards
                .iter()
                .all(|shard| !shard.is_down() && shard.stable_offset.is_none());
            for shard in list.shards {
                if let Some(offset) = shard.last_transaction_offset {
                    markers.last_offsets.insert(shard.shard, offset);
                }
            }
        }
        (stream.incarnation, markers)
    };
    let reads = stream::iter(streams).map(read);
    Ok(reads.buffer_unordered(STREAMS_AT_ONCE).collect().await)
}

/// How long a backup waits for the next delivery of a shard.
pub(super) struct DeliveryTimeout {
    began: Instant,
    /// Whether the last check has found no transaction in the way.
    was_stable: bool,
}

impl DeliveryTimeout {
    pub(super) fn begin() -> Self {
        Self {
            began: Instant::now(),
            was_stable: false,
        }
    }

    /// Returns whether to go on waiting for the offsets below `end`, because a transaction explains why the shard has sent nothing.
    pub(super) async fn extend(
        &mut self,
        cluster: &Cluster,
        stream: &str,
        number: usize,
        end: u64,
    ) -> Result<bool, Error> {
        let list = cluster.admin.shards(stream).await.unwrap_or_default();
        let Some(shard) = list.shards.get(number) else {
            return Ok(false);
        };
        if shard.stable_offset.is_none_or(|stable| stable >= end) {
            // A transaction may have ended just now.
            let is_first = !self.was_stable;
            self.was_stable = true;
            return Ok(is_first && shard.last_transaction_offset.is_some());
        }
        // Without its coordinator, no transaction ends.
        let coordinator = cluster.retry(async || cluster.admin.transactions().await).await;
        if coordinator.is_err() || self.began.elapsed() > MAX_WAIT {
            return Err(Error::Transient(format!(
                "shard {number} has an open transaction that does not end; check that all brokers run, and see the command `transactions`"
            )));
        }
        Ok(true)
    }
}
