//! One request that was read: its header, its body, and the permits for the memory that they take.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use felix_broker_service::{
    BrokerContext,
    memory::{Permit, Pool, STREAM_BYTES},
    metrics::Limit,
};
use felix_kafka_protocol::{ApiKey, Decode, Encode, Reader, RequestHeader, encode_response, unserved};
use tokio::time;

use super::{closed::Closed, context::KafkaContext, input::SMALL_REQUEST_BYTES, output::Response};

/// Timeout for a request's turn in its reserve. Kafka's clients have given the request up by then.
const TURN_TIMEOUT: Duration = Duration::from_secs(60);

/// The memory that all requests of one connection have without a shared permit, so that a heartbeat never waits for one. Clones share it.
#[derive(Clone)]
pub(super) struct ConnectionMemory(Pool);

impl ConnectionMemory {
    pub(super) fn new() -> Self {
        Self(Pool::new(STREAM_BYTES))
    }
}

pub(super) struct Request {
    pub(super) header: RequestHeader,
    body: Reader,
    length: usize,
    /// The memory that is not counted yet, apart from that of the decoded fields.
    uncounted_bytes: usize,
    context: Arc<BrokerContext>,
    own: ConnectionMemory,
    reserve: Pool,
    /// Counts the request's bytes until other permits do.
    in_flight: Option<Permit>,
    permits: Vec<Permit>,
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
            uncounted_bytes: 0,
            body: reader,
            context: Arc::clone(&context.broker),
            own: own.clone(),
            reserve: reserve.clone(),
            in_flight: None,
            permits: Vec::new(),
        })
    }

    /// Moves the request's bytes to the share for connections, so that it holds up no producer while it waits. Without room there, they
    /// move when the request is decoded.
    pub(super) fn count_bytes(&mut self, in_flight: Option<Permit>) {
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
        let mut unread = std::mem::take(&mut self.body);
        let needed = {
            let mut reader = unread.clone();
            let body = T::decode(&mut reader, self.header.version)?;
            let own = self.uncounted_bytes + reader.memory_bytes();
            let needed = own + more_bytes(&body);
            if own > self.reserve.limit() {
                self.count_or_close(needed)?;
            }
            if own > self.reserve.limit() || self.try_count(needed) {
                self.in_flight = None;
                return Ok(body);
            }
            needed
        };
        // The decoded body is not kept meanwhile, because nothing would count it. Boxed, so that the task of each connection stays small.
        let turn = Box::pin(time::timeout(TURN_TIMEOUT, self.reserve.acquire(needed))).await;
        self.permits.push(turn.map_err(|_| Closed::Overloaded)?);
        self.in_flight = None;
        Ok(T::decode(&mut unread, self.header.version)?)
    }

    pub(super) fn encode(&self, body: &impl Encode) -> Vec<Bytes> {
        encode_response(
            self.header.api_key,
            self.header.correlation_id,
            self.header.version,
            body,
        )
    }

    pub(super) fn respond(&self, body: &impl Encode) -> Response {
        Response::Ready(self.encode(body))
    }

    /// The response to a request that is not advertised, if the protocol has one.
    pub(super) fn refuse(mut self) -> Result<Option<Response>, Closed> {
        Ok(unserved::refuse(&self.header, &mut self.body)?.map(Response::Ready))
    }

    /// Takes shared permits for a request that is too large to wait for its reserve.
    fn count_or_close(&mut self, bytes: usize) -> Result<(), Closed> {
        let Some(permit) = self.context.connection_share().try_for_reader(bytes) else {
            self.context.limits().record_refusal(Limit::Streams);
            return Err(Closed::Overloaded);
        };
        self.permits.push(permit);
        Ok(())
    }

    /// Takes a permit for these bytes without waiting: from the connection's own memory, or else from the share for connections.
    fn try_count(&mut self, bytes: usize) -> bool {
        let share = self.context.connection_share();
        let own = self.own.0.try_acquire_many(bytes);
        let Some(permit) = own.or_else(|| share.try_for_request(bytes)) else {
            return false;
        };
        self.permits.push(permit);
        true
    }
}
