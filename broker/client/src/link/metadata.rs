//! Requests a stream's metadata, on whichever connection responds.
//!
//! A dead connection, such as one whose flow a load balancer has moved, is silent for seconds before `liveness` closes it. Every
//! publisher and subscription begins with this request, so the request also finds a working connection for them.

use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use felix_wire::{ErrorCode, Metadata, StreamName};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{sleep, timeout};

use super::{Link, Links};
use crate::backoff::Backoff;
use crate::error::MetadataError;
use crate::layout::{CountChange, Layout};

/// Timeout for a metadata request, including reconnects.
const METADATA_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the request waits for one connection before it is sent on the others too.
const HEAD_START: Duration = Duration::from_millis(500);

/// A broker that describes a former count in another incarnation for this long is believed.
const MAX_CATALOGUE_LAG: Duration = Duration::from_secs(5);

impl Links {
    /// Requests a stream's metadata. If the connection is lost meanwhile, the request is repeated on the next one.
    pub(crate) async fn metadata(&self, stream: &StreamName) -> Result<Metadata, MetadataError> {
        Ok(self.describe(stream).await?.metadata)
    }

    /// Like [`Self::metadata`], but also returns the partitioner and the growths.
    pub(crate) async fn describe(&self, stream: &StreamName) -> Result<Layout, MetadataError> {
        let asked = async {
            let mut failures = Backoff::default();
            loop {
                let link = self.get().await.map_err(MetadataError::Connect)?;
                let answered = tokio::select! {
                    biased;
                    answered = link.metadata(stream.clone()) => answered,
                    () = self.until_avoided(link.suspicion()) => continue,
                    metadata = self.request_from_others(&link, stream) => Ok(metadata),
                };
                match answered {
                    // The connection was lost before the response came.
                    Err(MetadataError::Connect(_)) => sleep(failures.next_pause()).await,
                    answered => return answered.inspect(|layout| self.follow(&layout.metadata)),
                }
            }
        };
        match timeout(METADATA_TIMEOUT, asked).await {
            Ok(answered) => answered,
            Err(_) => Err(self.timed_out(METADATA_TIMEOUT).into()),
        }
    }

    /// Like [`Self::describe`], but does not take the description of a broker that has yet to learn of a known growth.
    pub(crate) async fn describe_again(&self, known: &Layout) -> Result<Layout, MetadataError> {
        let stream = &known.metadata.stream;
        let begun = Instant::now();
        let mut pauses = Backoff::default();
        loop {
            let described = self.describe(stream).await?;
            if known.change_to(&described) != CountChange::Former {
                return Ok(described);
            }
            if described.metadata.incarnation == known.metadata.incarnation {
                return Err(MetadataError::Refused {
                    code: ErrorCode::NotLeader,
                    message: format!("the broker does not know yet that {stream} has grown"),
                });
            }
            // A memory stream gets a new incarnation when it grows, so this broker may lag too.
            if begun.elapsed() >= MAX_CATALOGUE_LAG {
                return Ok(described);
            }
            sleep(pauses.next_pause()).await;
        }
    }

    /// Repeats the request on the other connections if `first` is slow. Never returns unless one of them delivers the metadata.
    async fn request_from_others(&self, first: &Arc<Link>, stream: &StreamName) -> Layout {
        sleep(HEAD_START).await;
        let mut requests: FuturesUnordered<_> = self
            .connector
            .lock()
            .trusted()
            .filter(|link| !Arc::ptr_eq(link, first))
            .cloned()
            .map(|link| async move { (link.metadata(stream.clone()).await, link) })
            .collect();
        while let Some((answer, link)) = requests.next().await {
            if let Ok(metadata) = answer {
                self.connector.lock().responsive = Arc::downgrade(&link);
                return metadata;
            }
        }
        pending().await
    }
}
