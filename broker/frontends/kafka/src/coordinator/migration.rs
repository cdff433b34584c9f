//! Copies the groups from the durable stream to the quorum stream, once, when a cluster has got its third broker.
//!
//! The catalogue alone records the progress. Once it has the quorum stream, the durable one takes no more changes. While it has both, each
//! leader of the quorum stream copies the table before it serves, and then deletes the durable stream.

use std::{future::pending, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD as BASE64};
use felix_broker_service::{
    BrokerContext, LocalShard, RequestError,
    routing::{Serve, find_location},
    streams::{CatalogueError, Stream, StreamManager, Unowned},
    table::ShardTable,
};
use felix_catalogue::{Catalogue, ChangeError, REPLICATION_FACTOR};
use felix_core::TableChange;
use felix_wire::{ErrorCode, ShardId};
use tokio::time::sleep;

use super::{
    Coordinator, home,
    home::{DURABLE, OWNER, QUORUM},
};
use crate::coordinator::requests::ExportEntries;

/// A response ends at about this many bytes of entries.
const PAGE_BYTES: usize = 256 << 10;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Creates the quorum stream as soon as three brokers run. Never completes.
pub(super) async fn begin_when_possible(context: &BrokerContext) {
    let is_possible = |catalogue: &Catalogue| {
        let members = catalogue.members().values();
        let running = members.filter(|member| !member.silent && !member.draining && member.boot_id != 0);
        home::name(catalogue) == Some(DURABLE) && running.count() >= REPLICATION_FACTOR
    };
    let mut catalogues = context.catalogue().watch();
    while catalogues
        .wait_for(|catalogue| is_possible(catalogue))
        .await
        .is_ok()
    {
        if let Err(error) = home::create(context).await {
            tracing::warn!(error.message, "Kafka's groups are not replicated yet");
        }
        sleep(RETRY_PAUSE).await;
    }
    pending().await
}

/// Finishes the copy, if `stream` is the quorum stream and the durable one still exists.
pub(super) async fn import(
    coordinator: &Coordinator,
    stream: &Stream,
    table: &ShardTable,
) -> Result<(), RequestError> {
    let context = &coordinator.context;
    if stream.name().as_str() != QUORUM || !context.catalogue().current().streams().contains_key(DURABLE) {
        return Ok(());
    }
    let source = context
        .catalogue()
        .streams()
        .get(DURABLE)
        .ok_or_else(|| retry("no source"))?;
    let leader = find_location(&source, ShardId(0))?.broker;
    let mut after = String::new();
    loop {
        let page = coordinator.request(leader, &ExportEntries { after }).await?;
        let Some((last, _)) = page.last() else { break };
        after = last.clone();
        let decode = |(key, value): &(String, String)| Ok((decode(key)?, decode(value)?));
        let changes = page
            .iter()
            .map(decode)
            .collect::<Result<Vec<TableChange>, RequestError>>()?;
        // The memory budget has admitted these entries before.
        let append = || table.try_change(&changes, u64::MAX);
        table.sync(append).await?;
    }
    match StreamManager::new(context)
        .delete(DURABLE, OWNER, None, Unowned::Delete)
        .await
    {
        Ok(_) | Err(CatalogueError::Change(ChangeError::NotFound)) => {}
        Err(error) => return Err(retry(error)),
    }
    tracing::info!("Kafka's groups are now stored on three brokers");
    Ok(())
}

/// No commit is accepted in the durable stream from now on.
impl Serve<Coordinator> for ExportEntries {
    async fn serve(&self, coordinator: &Coordinator) -> Result<Self::Response, RequestError> {
        let catalogue = coordinator.context.catalogue();
        // Now the catalogue has the quorum stream, and says whether this broker still leads the durable one.
        catalogue.catch_up().await.map_err(retry)?;
        if let Some(loaded) = coordinator
            .loaded
            .load_full()
            .filter(|loaded| !loaded.is_current())
        {
            // This waits for a change that was admitted a moment before.
            loaded.close();
        }
        let source = catalogue
            .streams()
            .get(DURABLE)
            .ok_or_else(|| retry("the copy is finished"))?;
        let after = decode(&self.after)?;
        let mut bytes = 0;
        let table = ShardTable::new(&coordinator.context, LocalShard::find(&source, ShardId(0))?);
        Ok(table.read(|table| {
            let page = table.after(&after).take_while(|(key, value)| {
                let has_room = bytes < PAGE_BYTES;
                bytes += key.len() + value.len();
                has_room
            });
            page.map(|(key, value)| (BASE64.encode(key), BASE64.encode(value)))
                .collect()
        })?)
    }
}

fn decode(text: &str) -> Result<Vec<u8>, RequestError> {
    BASE64.decode(text).map_err(retry)
}

fn retry(reason: impl ToString) -> RequestError {
    RequestError::new(ErrorCode::NotLeader, reason.to_string())
}
