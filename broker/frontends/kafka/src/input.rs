//! Reads the requests of one connection, within the memory for requests that are being read.

use std::future::pending;

use bytes::{Bytes, BytesMut};
use felix_broker_service::{
    memory::{Permit, Pool},
    sockets::{BATCH_CHECK, BATCH_GRACE, BATCH_TIMEOUT, BatchTimeout, MIN_BATCH_THROUGHPUT, StallTimeout},
};
use felix_kafka_protocol::ApiKey;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader},
    time,
    time::Instant,
};

use super::{closed::Closed, context::KafkaContext};

/// The memory of a TCP socket covers a request of this size, so a heartbeat never waits for memory.
pub(super) const SMALL_REQUEST_BYTES: u32 = 4 << 10;
/// Up to this size, only a Produce request waits for producers. The longest token fits.
pub(super) const MEDIUM_REQUEST_BYTES: u32 = 32 << 10;
/// The size of the read buffer. The rest of a larger request is read past it.
const BUFFER_BYTES: usize = 2 << 10;

pub(super) struct Input<R> {
    socket: BufReader<R>,
    in_flight: Pool,
    other_requests: Pool,
    /// The caller has memory for the next request, which then takes none.
    pub(super) is_paid_for: bool,
}

impl<R: AsyncRead + Unpin> Input<R> {
    pub(super) fn new(socket: R, context: &KafkaContext) -> Self {
        Self {
            socket: BufReader::with_capacity(BUFFER_BYTES, socket),
            in_flight: context
                .in_flight
                .part(context.broker.budget().max_batch_bytes() as usize),
            other_requests: context.other_requests.clone(),
            is_paid_for: false,
        }
    }

    /// Waits for the next request, and returns its length.
    pub(super) async fn length(&mut self) -> Result<u32, Closed> {
        Ok(self.socket.read_u32().await?)
    }

    /// Waits for memory, and reads a request. Meanwhile TCP's flow control slows the client down.
    pub(super) async fn request(&mut self, length: u32) -> Result<(Bytes, Option<Permit>), Closed> {
        let mut api_key = None;
        let memory = if std::mem::take(&mut self.is_paid_for) || length <= SMALL_REQUEST_BYTES {
            None
        } else if length > MEDIUM_REQUEST_BYTES {
            Some(self.in_flight.clone())
        } else {
            let read = time::timeout(BATCH_TIMEOUT, self.socket.read_i16()).await;
            api_key = Some(read.map_err(|_| Closed::Slow)??);
            Some(if api_key == Some(ApiKey::Produce.code()) {
                self.in_flight.clone()
            } else {
                self.other_requests.clone()
            })
        };
        let permit = match &memory {
            Some(memory) => Some(memory.acquire(length as usize).await),
            None => None,
        };
        let mut bytes = BytesMut::with_capacity(length as usize);
        bytes.extend(api_key.into_iter().flat_map(i16::to_be_bytes));
        let mut timeout = BatchTimeout::new(Instant::now());
        // Unlike a QUIC stream, a request shares its connection with nothing. So a fast beginning excuses no pause.
        let mut pause = StallTimeout::new(BATCH_GRACE, MIN_BATCH_THROUGHPUT);
        loop {
            if let Ok(filled) = time::timeout(BATCH_CHECK, self.fill(&mut bytes, length)).await {
                return filled.map(|()| (bytes.freeze(), permit));
            }
            let now = Instant::now();
            let pool = memory.as_ref();
            if timeout.record(now, bytes.len(), pool)
                || pause.record(now, pool.is_some_and(Pool::is_short), bytes.len() as u64)
            {
                return Err(Closed::Slow);
            }
        }
    }

    /// Reads until `bytes` has this length. It is cancel safe.
    async fn fill(&mut self, bytes: &mut BytesMut, length: u32) -> Result<(), Closed> {
        let mut rest = (&mut self.socket).take(u64::from(length) - bytes.len() as u64);
        while rest.limit() > 0 {
            if rest.read_buf(bytes).await? == 0 {
                return Err(Closed::Ended);
            }
        }
        Ok(())
    }

    /// Completes if the client leaves without a further request.
    pub(super) async fn ended(&mut self) {
        if self.socket.fill_buf().await.is_ok_and(|bytes| !bytes.is_empty()) {
            pending().await
        }
    }
}
