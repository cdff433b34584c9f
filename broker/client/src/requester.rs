//! [`Requester`]: the public interface for sending requests. It is a publisher whose QUIC streams also carry the replies.

use std::time::Duration;

use bytes::Bytes;
use felix_wire::ErrorKind;

use crate::client::Client;
use crate::error::PublishError;
use crate::publisher::Publisher;
use crate::record::Record;

/// Default for how long a request waits for its reply.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The longest timeout that the wire can carry, about 49 days.
const MAX_TIMEOUT: Duration = Duration::from_millis(u32::MAX as u64);

/// A builder for a [`Requester`].
#[derive(Clone, Debug)]
pub struct RequesterBuilder {
    client: Client,
    stream: String,
    timeout: Duration,
}

impl RequesterBuilder {
    pub(crate) fn new(client: Client, stream: &str) -> Self {
        Self {
            client,
            stream: stream.to_owned(),
            timeout: TIMEOUT,
        }
    }

    /// How long each request waits for its reply (10 s unless set). After that, it is no longer given to a responder.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.min(MAX_TIMEOUT);
        self
    }

    /// Opens the requester on every shard, like [`PublisherBuilder::open`](crate::PublisherBuilder::open). The stream must be a
    /// memory stream. It needs no responder yet.
    pub async fn open(self) -> Result<Requester, PublishError> {
        let timeout = self.timeout;
        if timeout.is_zero() {
            return Err(PublishError::ZeroTimeout);
        }
        let publisher = self.client.publisher(&self.stream).for_requests(timeout);
        let publisher = publisher.open().await?;
        Ok(Requester { publisher, timeout })
    }
}

/// Sends requests to the [responders](Client::responder) of one stream. Clones share the same requester.
///
/// ```no_run
/// # use felix_client::{Client, PublishError, Record};
/// # async fn example(client: Client) -> Result<(), PublishError> {
/// let prices = client.requester("prices").open().await?;
/// let price = prices.request(Record::new("two beers")).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Requester {
    publisher: Publisher,
    timeout: Duration,
}

impl Requester {
    /// Sends a request and waits for its reply. Many requests may wait at once, and the future may be dropped.
    ///
    /// Without a responder, the error is [`NoResponders`](crate::ErrorCode::NoResponders) at once, and nothing is stored. A request
    /// that has waited too long for one fails with [`RespondersOverloaded`](PublishError::RespondersOverloaded).
    ///
    /// After an error of the kind [`Unknown`](crate::ErrorKind::Unknown), the request may have been processed. If its responder is
    /// lost or the stream grows, the request is delivered again, so it may also be processed twice.
    pub async fn request(&self, record: Record<'_>) -> Result<Bytes, PublishError> {
        let waited = self.timeout;
        let mut is_sent = false;
        let mut was_discarded = false;
        let replied = tokio::time::timeout(waited, async {
            loop {
                match self.request_once(&record, &mut is_sent).await {
                    Err(error) if error.is_grown() => is_sent = false,
                    Ok(Some(reply)) => return Ok(reply),
                    Ok(None) => was_discarded = true,
                    // A responder may have got the first attempt.
                    Err(error) if was_discarded && error.kind() != ErrorKind::Unknown => {
                        return Err(PublishError::ReplyLost);
                    }
                    Err(error) => return Err(error),
                }
            }
        });
        match replied.await {
            Ok(reply) => reply,
            Err(_) if is_sent || was_discarded => Err(PublishError::NoReply { waited }),
            Err(_) => Err(PublishError::NotSent {
                reason: format!("the requester's buffer stayed full for {waited:?}"),
            }),
        }
    }

    async fn request_once(
        &self,
        record: &Record<'_>,
        is_sent: &mut bool,
    ) -> Result<Option<Bytes>, PublishError> {
        let reply = tokio::select! {
            biased;
            reply = self.publisher.send_request(record) => reply?,
            error = self.delayed_by_rate_limit() => return Err(error),
        };
        *is_sent = true;
        let waited = self.timeout;
        reply.await.unwrap_or(Err(PublishError::NoReply { waited }))
    }

    /// Completes after half the timeout, if a rate limit then delays this requester. Requests get into the buffer in order. If they
    /// could wait longer for that, a lasting overload would leave none of them the time for its reply.
    async fn delayed_by_rate_limit(&self) -> PublishError {
        let waited = self.timeout / 2;
        tokio::time::sleep(waited).await;
        let Some(limit) = self.publisher.throttled() else {
            return std::future::pending().await;
        };
        PublishError::NotSent {
            reason: format!("it has waited {waited:?} for the stream's rate limit of {limit} bytes a second"),
        }
    }
}
