//! Receives the log of a shard that is being restored. It is opened like any other once the catalogue has its stream.

mod jobs;
mod writer;

use std::{io, pin::pin, time::Duration};

use bytes::Bytes;
use felix_admin::Upload;
use felix_catalogue::{ChangeError, ShardRef};
use felix_log::ShardKey;
use felix_replication::RestoreError;
use felix_wire::ShardId;
use futures::{Stream, StreamExt as _};
use serde::{Deserialize, Serialize};
use tokio::{sync::mpsc, task::spawn_blocking, time::timeout};

use crate::shards::{
    catalogue::{CatalogueError, CatalogueService},
    storage,
};
use writer::Writer;

/// Timeout for an upload that makes no progress. The sender may be waiting for its object store.
pub(crate) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(180);
/// The number of chunks that may wait for the disk.
const WAITING_CHUNKS: usize = 8;

/// Why an upload has failed. This is part of the protocol between brokers.
#[derive(Debug, Serialize, Deserialize)]
pub struct UploadError {
    /// The reason, for people.
    pub message: String,
    /// Whether the same upload may succeed later.
    pub is_transient: bool,
}

/// Writes the pieces in `chunks` as the log of a shard, and records that in the catalogue. It replaces an earlier upload.
pub(crate) async fn receive(
    service: &CatalogueService,
    at: &ShardRef,
    upload: Upload,
    chunks: impl Stream<Item = Result<Bytes, UploadError>>,
) -> Result<(), UploadError> {
    let key = ShardKey {
        incarnation: storage::parse(&at.incarnation)?,
        shard: ShardId(at.shard),
    };
    // This comes before the catalogue's change, so that if the restore is cancelled later, the removal waits for the last write.
    let arrival = service.streams().storage().begin_arrival(key);
    let arrival = arrival.ok_or_else(|| UploadError::transient("this shard is being uploaded already"))?;
    let ((), catalogue) = service.change(|next| next.record_upload(at, false)).await?;
    let stream = catalogue.restore(&at.stream, &at.incarnation)?.stream.clone();
    let shard = stream.shards.get(at.shard as usize);
    let shard = shard
        .filter(|shard| shard.broker == service.streams().broker())
        .cloned();
    let shard = shard.ok_or_else(|| UploadError::refused("this broker expects no such shard"))?;

    let (sender, mut receiver) = mpsc::channel::<Bytes>(WAITING_CHUNKS);
    let clock = service.clock();
    let writing = spawn_blocking(move || {
        let writer = Writer::begin(&arrival, &stream.spec, &shard, upload)?;
        let restored = writer.write_all(std::iter::from_fn(|| receiver.blocking_recv()), clock.now())?;
        Ok::<_, UploadError>((arrival, restored))
    });
    let mut catalogues = service.watch();
    let has_ended = async {
        let ended = catalogues.wait_for(|catalogue| catalogue.restore(&at.stream, &at.incarnation).is_err());
        ended.await.map(drop)
    };
    // If the restore ends, the writer fails for lack of its last piece. The catalogue's error is reported instead, because it names the
    // cause.
    tokio::select! {
        fed = feed(chunks, &sender) => fed?,
        () = sender.closed() => {}
        _ = has_ended => {}
    }
    drop(sender);
    let written = writing.await.map_err(io::Error::from)?;
    service.current().restore(&at.stream, &at.incarnation)?;
    let (_arrival, mut restored) = written?;
    restored.at_ms = service.clock().now().0 / 1_000_000;
    service
        .change(|next| next.complete_upload(at, restored.clone()))
        .await?;
    Ok(())
}

async fn feed(
    chunks: impl Stream<Item = Result<Bytes, UploadError>>,
    writer: &mpsc::Sender<Bytes>,
) -> Result<(), UploadError> {
    let mut chunks = pin!(chunks);
    let stalled = |_| UploadError::transient("the upload has stalled");
    while let Some(chunk) = timeout(PROGRESS_TIMEOUT, chunks.next()).await.map_err(stalled)? {
        if writer.send(chunk?).await.is_err() {
            break;
        }
    }
    Ok(())
}

impl UploadError {
    /// An error after which the upload may be tried again.
    pub fn transient(message: impl ToString) -> Self {
        Self {
            message: message.to_string(),
            is_transient: true,
        }
    }

    fn refused(message: impl ToString) -> Self {
        Self {
            message: message.to_string(),
            is_transient: false,
        }
    }
}

impl From<io::Error> for UploadError {
    fn from(error: io::Error) -> Self {
        Self::refused(error)
    }
}

impl From<RestoreError> for UploadError {
    fn from(error: RestoreError) -> Self {
        Self::refused(error)
    }
}

impl From<ChangeError> for UploadError {
    fn from(error: ChangeError) -> Self {
        Self::refused(error)
    }
}

impl From<CatalogueError> for UploadError {
    fn from(error: CatalogueError) -> Self {
        match error {
            CatalogueError::Change(error) => error.into(),
            CatalogueError::Store(_) | CatalogueError::Logs(_) => Self::transient(error),
        }
    }
}
