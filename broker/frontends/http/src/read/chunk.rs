//! Encoded records on their way to a socket, with the permits for them.

use bytes::Bytes;
use felix_broker_service::memory::Permit;
use felix_client::Delivery;
use felix_json::{JsonGap, JsonRecord};
use serde::Serialize;
use utoipa::ToSchema;

use crate::memory::{NonBlockingPool, SMALL_BYTES, counted};

/// A record, or a gap in the place of records that were missed.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum Item {
    Record(JsonRecord),
    Gap(JsonGap),
}

impl Item {
    pub(super) fn encode(delivery: &Delivery, out: &mut Vec<u8>) {
        let item = match delivery {
            Delivery::Record(record) => Self::Record(JsonRecord::new(record)),
            Delivery::Gap(gap) => Self::Gap(gap.into()),
        };
        serde_json::to_writer(out, &item).expect("it has no map");
    }
}

#[derive(Default)]
pub(super) struct Chunk {
    pub(super) bytes: Vec<u8>,
    /// The number of records and gaps.
    pub(super) items: u32,
    reserved_bytes: usize,
    permits: Vec<Permit>,
}

impl Chunk {
    /// Makes sure that the permits cover so many bytes. Returns whether they do.
    pub(super) fn try_cover(&mut self, memory: &NonBlockingPool, bytes: usize) -> bool {
        let missing = bytes.saturating_sub(SMALL_BYTES + self.reserved_bytes);
        if missing == 0 {
            return true;
        }
        let step = missing.max(SMALL_BYTES);
        let Some(permit) = memory.try_reserve(step) else {
            return false;
        };
        self.reserved_bytes += step;
        self.permits.push(permit);
        true
    }

    /// Whether it should leave now. While memory is short, chunks stay small, so that all readers get some.
    pub(super) fn is_full(&self, memory: &NonBlockingPool, max_bytes: usize) -> bool {
        self.bytes.len() >= max_bytes || (self.bytes.len() >= SMALL_BYTES && memory.is_half_used())
    }

    pub(super) fn into_bytes(mut self) -> Bytes {
        self.bytes.shrink_to_fit();
        counted(self.bytes, self.permits)
    }
}
