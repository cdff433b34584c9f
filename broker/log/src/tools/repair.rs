//! Repairs a replica's log with batches from another replica. A [`Hole`] describes what is missing, and a [`RepairSource`] reads
//! that on the other broker.
//!
//! Replicas have the same committed batches under the same log indexes, but not the same segments. So a batch is written back to
//! exactly the location that it had in this replica, and its frame (length, log index and checksum) is built anew for that location.
//! In a direct segment it is unknown where the hole had padding, so the batches are written there without any.
//! A crash during a repair leaves no more damage than there was before.

mod hole;
mod source;

use bytes::{Buf, BufMut, Bytes};
use felix_wire::{Batch, Offset};

pub use hole::Hole;
pub use source::RepairSource;

/// A replica's response to a request for the batches at an offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairResponse {
    /// Consecutive committed batches, each with its log index.
    Batches(Vec<(u64, Batch)>),
    /// The replica has no batch between the requested offset and this one.
    NothingBefore(Offset),
    /// The replica may have the batch, but cannot send it now.
    Later,
}

impl RepairResponse {
    /// The response of a replica that has nothing. It is the neutral element of [`Self::or`].
    pub const NOTHING: Self = Self::NothingBefore(Offset(u64::MAX));

    /// Combines the responses of two replicas into the more useful one.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        match (self, other) {
            (batches @ Self::Batches(_), _) | (_, batches @ Self::Batches(_)) => batches,
            (Self::Later, _) | (_, Self::Later) => Self::Later,
            (Self::NothingBefore(one), Self::NothingBefore(other)) => Self::NothingBefore(one.min(other)),
        }
    }

    /// Encodes the response for the peer.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Self::Later => out.put_u8(0),
            Self::NothingBefore(offset) => {
                out.put_u8(1);
                out.put_u64_le(offset.0);
            }
            Self::Batches(batches) => {
                out.put_u8(2);
                for (index, batch) in batches {
                    out.put_u64_le(*index);
                    out.put_u32_le(batch.len() as u32);
                    out.put_slice(batch.bytes());
                }
            }
        }
        out
    }

    /// Reads what [`Self::encode`] has written, and checks each batch.
    pub fn decode(mut bytes: Bytes) -> Option<Self> {
        match bytes.try_get_u8().ok()? {
            0 => Some(Self::Later),
            1 => Some(Self::NothingBefore(Offset(bytes.try_get_u64_le().ok()?))),
            2 => {
                let mut batches = Vec::new();
                while !bytes.is_empty() {
                    let index = bytes.try_get_u64_le().ok()?;
                    let length = bytes.try_get_u32_le().ok()? as usize;
                    batches.push((index, Batch::check(bytes.split_to(length.min(bytes.len()))).ok()?));
                }
                Some(Self::Batches(batches))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{IncomingBatch, Nanos, Stamp};

    use super::*;

    #[test]
    fn responses_have_the_bytes_of_the_last_release() {
        let batch = IncomingBatch::control(Nanos(1), b"key", b"value")
            .unwrap()
            .stamp(&Stamp::default());
        for (name, response) in [
            ("later", RepairResponse::Later),
            ("nothing-before", RepairResponse::NothingBefore(Offset(2))),
            (
                "batches",
                RepairResponse::Batches(vec![(3, batch.clone()), (4, batch)]),
            ),
        ] {
            let path = format!("../../tests/released/0.7.0/peers/repair/{name}.bin");
            let released = std::fs::read(path).unwrap();
            assert_eq!(response.encode(), released);
            assert_eq!(RepairResponse::decode(released.into()), Some(response));
        }
    }
}
