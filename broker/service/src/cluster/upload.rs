//! Passes the upload of a restored shard on to the broker that gets its log. Each frame is a chunk of it, and an empty one ends it.
//! The response is the result.

use std::pin::pin;

use bytes::Bytes;
use felix_admin::Upload;
use felix_catalogue::ShardRef;
use futures::{Stream, StreamExt as _, stream};
use tokio::time::timeout;

use super::{Cluster, bulk::open_bulk};
use crate::{
    peers::protocol::{self, MAX_REQUEST_BYTES, PeerStream, Transfer},
    shards::{
        catalogue::CatalogueService,
        upload::{self, PROGRESS_TIMEOUT, UploadError},
    },
};

/// The HTTP server reads less than this at once.
const MAX_CHUNK_BYTES: usize = 1 << 20;

pub(crate) async fn forward(
    cluster: &Cluster,
    to: u64,
    at: &ShardRef,
    upload: Upload,
    chunks: impl Stream<Item = Result<Bytes, UploadError>>,
) -> Result<(), UploadError> {
    let failed = |error: anyhow::Error| {
        UploadError::transient(format!(
            "the broker for {at}: {error:#}; check that all brokers run"
        ))
    };
    let transfer = Transfer::Upload {
        at: at.clone(),
        upload,
    };
    let (mut send, mut recv) = open_bulk(cluster, to, transfer).await.map_err(failed)?;
    let mut response = pin!(protocol::read(&mut recv, MAX_REQUEST_BYTES));
    let sending = async {
        let mut chunks =
            pin!(chunks.filter(|chunk| std::future::ready(!chunk.as_ref().is_ok_and(Bytes::is_empty))));
        loop {
            // The other broker responds with an error if the upload stalls.
            let chunk = chunks.next().await.transpose()?.unwrap_or_default();
            let is_last = chunk.is_empty();
            let written = timeout(PROGRESS_TIMEOUT, protocol::write_frame(&mut send, chunk.into())).await;
            if is_last || !matches!(written, Ok(Ok(()))) {
                return Ok::<_, UploadError>(());
            }
        }
    };
    tokio::select! {
        early = &mut response => return early.map_err(failed)?,
        sent = sending => sent?,
    }
    let response = timeout(PROGRESS_TIMEOUT, response).await;
    response.map_err(|error| failed(error.into()))?.map_err(failed)?
}

pub(super) async fn receive(
    service: &CatalogueService,
    at: &ShardRef,
    upload: Upload,
    PeerStream { mut send, mut recv }: PeerStream,
) -> anyhow::Result<()> {
    let chunks = stream::try_unfold(&mut recv, async |recv| {
        let frame = protocol::read_frame(recv, MAX_CHUNK_BYTES).await;
        let frame = frame.map_err(UploadError::transient)?;
        Ok((!frame.is_empty()).then(|| (frame.into(), recv)))
    });
    protocol::write(&mut send, &upload::receive(service, at, upload, chunks).await).await
}
