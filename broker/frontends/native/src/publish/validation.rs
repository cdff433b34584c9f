//! Validates a publisher's batch. A compressed one is unpacked for that, because one bad batch would stop every reader at its offset.

use std::fmt::Display;

use bytes::BytesMut;
use felix_compression::Limits;
use felix_wire::{
    BatchError, BatchHeader, ErrorCode, IncomingBatch, Received, Refusal, UncheckedBatch, Version,
};

use super::Publisher;

/// Why a batch is refused. It has the batch's header if an earlier attempt may have been accepted.
type Invalid = (Option<BatchHeader>, Refusal);

impl Publisher {
    pub(super) async fn validate(
        &self,
        bytes: BytesMut,
        condition: Option<Box<Version>>,
    ) -> Result<IncomingBatch, Invalid> {
        let batch = match Received::check(bytes, self.max_record_bytes) {
            Ok(Received::Plain(batch)) => batch,
            // Boxed, so that the tasks of other publishers stay small.
            Ok(Received::Compressed(batch)) => Box::pin(self.validate_compressed(batch)).await?,
            Err(error) => return Err((None, error.into())),
        };
        // A request that is a duplicate would get no reply.
        if !self.inner.is_own(&batch.header().origin) || (batch.header().has_id && self.requests.is_some()) {
            return Err((None, ErrorCode::InvalidBatch.into()));
        }
        match condition {
            Some(version) => self.add_condition(batch, *version),
            None => Ok(batch),
        }
    }

    fn add_condition(&self, batch: IncomingBatch, version: Version) -> Result<IncomingBatch, Invalid> {
        let header = *batch.header();
        let batch = batch.with_condition(version).filter(|_| self.requests.is_none());
        let batch = batch.ok_or_else(|| (None, ErrorCode::InvalidBatch.into()))?;
        let admitted = self.inner.admit_condition(&self.session);
        admitted.map_err(|refusal| (Some(header), refusal))?;
        Ok(batch)
    }

    /// The stream's present `compression` does not matter, because a retry repeats the bytes of its first attempt.
    async fn validate_compressed(&self, batch: UncheckedBatch) -> Result<IncomingBatch, Invalid> {
        let context = self.inner.context();
        let header = *batch.header();
        if self.inner.stream().is_compacted() {
            let reason = "a compacted stream takes only plain batches";
            return Err((
                Some(header),
                self.logged(ErrorCode::UnsupportedCodec.into(), reason),
            ));
        }
        let limits = Limits {
            batch_bytes: self.max_batch_bytes,
            record_bytes: self.max_record_bytes,
        };
        match context
            .unpacker()
            .check(batch, limits, self.inner.needs_keys())
            .await
        {
            Ok(Ok(batch)) => Ok(batch),
            // The limit may have been higher.
            Ok(Err(error @ BatchError::TooLarge { .. })) => {
                Err((Some(header), self.logged(error.into(), error)))
            }
            Ok(Err(error)) => Err((None, self.logged(error.into(), error))),
            Err(unchecked) => Err((Some(header), unchecked.refusal)),
        }
    }

    /// Logs the reason, because a refusal has no message.
    fn logged(&self, refusal: Refusal, reason: impl Display) -> Refusal {
        let stream = self.inner.stream().name();
        let code = refusal.code.name();
        let message = format_args!("a compressed batch for stream {stream} is refused with {code}: {reason}");
        self.inner.context().warn("compressed_batches", message);
        refusal
    }
}
