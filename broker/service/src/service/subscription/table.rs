//! What the subscription of a table needs: its shard must still have every record, unless compaction has replaced that.

use std::{future::pending, time::Duration};

use felix_wire::{ErrorCode, Offset};
use tokio::time::sleep;

use crate::{
    base::request_error::RequestError, service::local_shard::LocalShard, shards::shard::ShardHandle,
};

/// How soon a table learns that records were removed. Retention wakes no reader.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Fails once retention or a deletion has removed records, whose keys a table would keep.
pub(super) fn check_complete(shard: &ShardHandle) -> Result<(), RequestError> {
    if shard.lacks_records(Offset::ZERO, shard.offsets()?.first) {
        let code = ErrorCode::NotCompacted;
        return Err(RequestError::new(code, code.meaning().trim_start()));
    }
    Ok(())
}

impl LocalShard {
    /// Completes when a table can no longer follow the shard, so never if that is compacted.
    pub async fn until_unfit_for_table(&self) -> RequestError {
        if self.0.is_compacted() {
            return pending().await;
        }
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Err(refused) = check_complete(&self.0) {
                return refused;
            }
        }
    }
}
