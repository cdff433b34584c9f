//! Reads the requests of one connection, within the memory for requests that are being read.

use std::{
    future::pending,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use bytes::{Bytes, BytesMut};
use felix_kafka::ApiKey;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader},
    time,
};

use super::{closed::Closed, context::KafkaContext};
use crate::base::{
    memory::{InFlight, InFlightPermit},
    stall_timeout::{BATCH_GRACE, BATCH_TIMEOUT, MIN_BATCH_THROUGHPUT, StallTimeout},
};

/// The memory of a TCP socket covers a request of this size, so a heartbeat never waits for memory.
pub(super) const SMALL_REQUEST_BYTES: u32 = 4 << 10;
/// Up to this size, only a Produce request waits for producers. The longest token fits.
pub(super) const MEDIUM_REQUEST_BYTES: u32 = 32 << 10;
/// The size of the read buffer. The rest of a larger request is read past it.
const BUFFER_BYTES: usize = 2 << 10;

pub(super) struct Input<R> {
    socket: BufReader<R>,
    in_flight: InFlight,
    other_requests: InFlight,
    /// The caller has memory for the next request, which then takes none.
    pub(super) is_paid_for: bool,
}

impl<R: AsyncRead + Unpin> Input<R> {
    pub(super) fn new(socket: R, context: &KafkaContext) -> Self {
        Self {
            socket: BufReader::with_capacity(BUFFER_BYTES, socket),
            in_flight: context.in_flight.for_connection(),
            other_requests: context.other_requests.clone(),
            is_paid_for: false,
        }
    }

    /// Waits for the next request, and returns its length.
    pub(super) async fn length(&mut self) -> Result<u32, Closed> {
        Ok(self.socket.read_u32().await?)
    }

    /// Waits for memory, and reads a request. Meanwhile TCP's flow control slows the client down.
    pub(super) async fn request(&mut self, length: u32) -> Result<(Bytes, Option<InFlightPermit>), Closed> {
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
            Some(memory) => Some(memory.take(length).await.ok_or(Closed::Overloaded)?),
            None => None,
        };
        let mut bytes = BytesMut::with_capacity(length as usize);
        bytes.extend(api_key.into_iter().flat_map(i16::to_be_bytes));
        let received = AtomicU64::new(0);
        let mut rest = (&mut self.socket).take(u64::from(length) - bytes.len() as u64);
        let reading = async {
            while rest.limit() > 0 {
                if rest.read_buf(&mut bytes).await? == 0 {
                    return Err(Closed::Ended);
                }
                received.store(bytes.len() as u64, Relaxed);
            }
            Ok(())
        };
        let too_slow = async {
            let poll = || {
                (
                    memory.as_ref().is_some_and(InFlight::is_short),
                    received.load(Relaxed),
                )
            };
            let blocks_others = StallTimeout::new(BATCH_GRACE, MIN_BATCH_THROUGHPUT).expired(poll);
            time::timeout(BATCH_TIMEOUT, blocks_others).await.ok();
        };
        tokio::select! {
            biased;
            read = reading => read?,
            () = too_slow => return Err(Closed::Slow),
        }
        Ok((bytes.freeze(), permit))
    }

    /// Completes if the client leaves without a further request.
    pub(super) async fn ended(&mut self) {
        if self.socket.fill_buf().await.is_ok_and(|bytes| !bytes.is_empty()) {
            pending().await
        }
    }
}
