//! Writes what Kafka's producers have compressed to a subscriber that cannot unpack it. Large ones go out in [slices](crate::slices).

use std::mem;

use bytes::Bytes;
use felix_broker_service::{RequestError, read::Unpacker};
use felix_quic::SendStream;
use felix_wire::Batch;

use super::{Subscription, write::Write};
use crate::slices::{SliceWriter, slice_bytes};

impl Subscription<'_> {
    /// Writes the chunks, and the batches to unpack in their places.
    pub(super) async fn write_unpacking(
        &self,
        send: &mut SendStream,
        write: &mut Write,
    ) -> Result<(), RequestError> {
        let context = self.context;
        let mut written = 0;
        for (before, batch) in &write.to_unpack {
            let mut chunks = Vec::from_iter(write.chunks[written..*before].iter_mut().map(mem::take));
            written = *before;
            let len = batch.plain_len();
            if len <= slice_bytes(context) {
                let plain = plain_chunks(context.unpacker(), batch).await?;
                chunks.extend(plain);
                let _held = context.memory().hold(len as u64);
                self.write_chunks(send, &mut chunks).await?;
            } else {
                self.write_chunks(send, &mut chunks).await?;
                let slices = SliceWriter::new(context, self.connection, &self.taken);
                let unpack = move || plain_chunks(context.unpacker(), batch);
                slices.write(send, len, None, unpack).await?;
            }
        }
        self.write_chunks(send, &mut write.chunks[written..]).await
    }
}

async fn plain_chunks(unpacker: &Unpacker, stored: &Batch) -> Result<Vec<Bytes>, RequestError> {
    let plain = unpacker.unpack(stored).await?;
    Ok(vec![plain.into_batch().into_bytes()])
}
