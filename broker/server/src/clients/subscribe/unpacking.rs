//! Writes compressed batches to a subscriber that does not know their codec.
//!
//! A write keeps the stored batch, and only one slice of the plain one. So a subscriber that stalls holds no more memory than with plain
//! batches, however much a batch grows. The unpacker's cache usually has the batch for the next slice.

use std::mem;

use bytes::Bytes;
use felix_quic::SendStream;
use felix_wire::Batch;

use super::{MAX_WRITE_BYTES, Subscription, write::Write};
use crate::{base::request_error::RequestError, clients::write_slots::WriteQueue};

impl Subscription<'_> {
    /// Writes the chunks, and the batches to unpack in their places.
    pub(super) async fn write_unpacking(
        &self,
        send: &mut SendStream,
        write: &mut Write,
        queue: WriteQueue,
    ) -> Result<(), RequestError> {
        let mut written = 0;
        for (before, batch) in &write.to_unpack {
            let mut chunks = Vec::from_iter(write.chunks[written..*before].iter_mut().map(mem::take));
            written = *before;
            let mut position = 0;
            while position < batch.plain_len() {
                let slice = self.plain_slice(batch, position).await?;
                position += slice.len();
                let _held = self.context.memory.hold(slice.len() as u64);
                chunks.push(slice);
                self.write_chunks(send, &mut chunks, queue).await?;
                chunks.clear();
            }
        }
        self.write_chunks(send, &mut write.chunks[written..], queue).await
    }

    /// The next bytes of the plain batch. A part of it is copied, because QUIC would otherwise keep all of it in memory.
    async fn plain_slice(&self, batch: &Batch, position: usize) -> Result<Bytes, RequestError> {
        let plain = self.context.unpacker.unpack(batch).await?;
        let most = self
            .context
            .disk_reads
            .limit_while_short()
            .unwrap_or(MAX_WRITE_BYTES);
        let end = plain.len().min(position + most as usize);
        Ok(if end - position == plain.len() {
            plain.into_batch().into_bytes()
        } else {
            Bytes::copy_from_slice(&plain.bytes()[position..end])
        })
    }
}
