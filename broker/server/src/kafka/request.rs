//! One request that was read: its header, its body, and the permits for the memory that they take.

use std::sync::Arc;

use bytes::Bytes;
use felix_kafka::{ApiKey, Decode, Encode, Reader, RequestHeader, encode_response};
use tokio::sync::OwnedSemaphorePermit;

use super::{
    closed::Closed, context::KafkaContext, input::SMALL_REQUEST_BYTES, output::Response, reserves::Reserve,
};
use crate::{
    base::{
        limiter::{Limiter, Permit},
        memory::{InFlightPermit, STREAM_BYTES},
        metrics::Limit,
    },
    context::BrokerContext,
};

/// The memory that all requests of one connection have without a shared permit, so that a heartbeat never waits for one. Clones share it.
#[derive(Clone)]
pub(super) struct ConnectionMemory(Limiter);

impl ConnectionMemory {
    pub(super) fn new() -> Self {
        Self(Limiter::new(STREAM_BYTES as usize))
    }

    /// The number of shared permits for these bytes, and the permit for the remainder if there is room for that here.
    fn split(&self, bytes: usize) -> (usize, Option<Permit>) {
        let remainder = self.0.try_acquire_many(bytes % STREAM_BYTES as usize);
        let number = bytes / STREAM_BYTES as usize + usize::from(remainder.is_none());
        (number, remainder)
    }
}

pub(super) struct Request {
    pub(super) header: RequestHeader,
    body: Bytes,
    length: usize,
    /// The memory that is not counted yet, apart from that of the decoded body.
    uncounted_bytes: usize,
    context: Arc<BrokerContext>,
    own: ConnectionMemory,
    reserve: Reserve,
    /// Counts the request's bytes until other permits do.
    in_flight: Option<InFlightPermit>,
    permits: Vec<Permit>,
    reserved: Option<OwnedSemaphorePermit>,
}

impl Request {
    pub(super) fn new(context: &KafkaContext, own: &ConnectionMemory, bytes: Bytes) -> Result<Self, Closed> {
        let length = bytes.len();
        let mut reader = Reader::new(bytes);
        let header = RequestHeader::decode(&mut reader)?;
        let reserve = if header.api() == Some(ApiKey::Produce) {
            &context.reserves.produce
        } else {
            &context.reserves.others
        };
        Ok(Self {
            header,
            length,
            uncounted_bytes: reader.memory_bytes(),
            body: reader.into_rest(),
            context: Arc::clone(&context.broker),
            own: own.clone(),
            reserve: reserve.clone(),
            in_flight: None,
            permits: Vec::new(),
            reserved: None,
        })
    }

    /// Moves the request's bytes to the share for connections, so that it holds up no producer while it waits. Without room there, they
    /// move when the request is decoded.
    pub(super) fn count_bytes(&mut self, in_flight: Option<InFlightPermit>) {
        let bytes = self.length.saturating_sub(SMALL_REQUEST_BYTES as usize);
        if !self.try_count(bytes) {
            self.uncounted_bytes += bytes;
            self.in_flight = in_flight;
        }
    }

    /// Reads the body, and waits if there is no memory for it. Its memory counts until this is dropped.
    pub(super) async fn decode<T: Decode>(&mut self) -> Result<T, Closed> {
        self.decode_with(|_: &T| 0).await
    }

    /// Like [`Self::decode`], for a request whose handler takes `more_bytes` of memory for the shards that it finds.
    pub(super) async fn decode_with<T: Decode>(&mut self, more_bytes: fn(&T) -> usize) -> Result<T, Closed> {
        // A Produce request waits for its acks after its bytes are freed.
        let bytes = std::mem::take(&mut self.body);
        let needed = {
            let mut reader = Reader::new(bytes.clone());
            let body = T::decode(&mut reader, self.header.version)?;
            let own = self.uncounted_bytes + reader.memory_bytes();
            let needed = own + more_bytes(&body);
            if own > self.reserve.bytes() {
                self.count_or_close(needed)?;
            }
            if own > self.reserve.bytes() || self.try_count(needed) {
                self.in_flight = None;
                return Ok(body);
            }
            needed
        };
        // The decoded body is not kept meanwhile, because nothing would count it. Boxed, so that the task of each connection stays small.
        let reserved = Box::pin(self.reserve.take(needed.div_ceil(STREAM_BYTES as usize))).await?;
        self.reserved = Some(reserved);
        self.in_flight = None;
        Ok(T::decode(&mut Reader::new(bytes), self.header.version)?)
    }

    pub(super) fn encode(&self, body: &impl Encode) -> Vec<Bytes> {
        encode_response(self.header.correlation_id, self.header.version, body)
    }

    pub(super) fn respond(&self, body: &impl Encode) -> Response {
        Response::Ready(self.encode(body))
    }

    /// Takes shared permits for a request that is too large to wait for its reserve.
    fn count_or_close(&mut self, bytes: usize) -> Result<(), Closed> {
        let number = bytes.div_ceil(STREAM_BYTES as usize);
        let Some(permit) = self.context.open_streams.try_acquire_many(number) else {
            self.context.limits.record_refusal(Limit::Streams);
            return Err(Closed::Overloaded);
        };
        self.permits.push(permit);
        Ok(())
    }

    /// Takes permits for these bytes. Kafka's requests can wait, so they close no idle publisher, and leave a quarter of the shared permits
    /// to Felix's clients.
    fn try_count(&mut self, bytes: usize) -> bool {
        let (number, remainder) = self.own.split(bytes);
        if number > 0 {
            let shared = &self.context.open_streams;
            let Some(permit) = shared.try_acquire_within(number, shared.limit() / 4 * 3) else {
                return false;
            };
            self.permits.push(permit);
        }
        self.permits.extend(remainder);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_requests_share_the_memory_of_their_connection() {
        let own = ConnectionMemory::new();
        let pending = [3 << 10, 3 << 10, 3 << 10, 17 << 10, 18 << 10].map(|bytes| own.split(bytes));
        assert_eq!(pending.each_ref().map(|(shared, _)| *shared), [0, 0, 1, 2, 3]);
        drop(pending);
        assert_eq!(own.split((8 << 10) - 1).0, 0);
    }
}
