//! The plain batch: a stamped batch whose records are not compressed, and so can be read.

use core::ops::Deref;

use crate::batch::Batch;
use crate::compressed::{Codec, assemble};
use crate::record::Records;

/// A batch that is not compressed. Code that reads records asks for this type, so that it cannot take a compressed batch for an
/// empty one. Cloning shares the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlainBatch(Batch);

/// The records of a batch cannot be read, because they are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the batch is compressed, and has to be unpacked first")]
pub struct Compressed;

impl PlainBatch {
    #[inline]
    pub(crate) fn new(batch: Batch) -> Result<Self, Compressed> {
        if batch.is_compressed() {
            return Err(Compressed);
        }
        Ok(Self(batch))
    }

    /// The records, borrowed from the batch. Nothing is allocated.
    pub fn records(&self) -> Records<'_> {
        Records::new(&self.header(), self.payload())
    }

    /// The same bytes as a batch of any codec.
    pub fn into_batch(self) -> Batch {
        self.0
    }

    /// This batch in compressed form, with the same stamp. The parts of `payload` together have to unpack to its records. `None` if
    /// the batch has to stay plain; see [`Codec`].
    pub fn with_payload(&self, codec: Codec, payload: &[&[u8]]) -> Option<Batch> {
        let (bytes, header) = assemble(&self.header(), self.payload(), codec, payload)?;
        Some(Batch::with_header(bytes, &header, &self.stamp()))
    }
}

impl Deref for PlainBatch {
    type Target = Batch;

    #[inline]
    fn deref(&self) -> &Batch {
        &self.0
    }
}

impl From<PlainBatch> for Batch {
    fn from(plain: PlainBatch) -> Self {
        plain.0
    }
}
