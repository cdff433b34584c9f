//! What a stream takes of Kafka's producers, and the refusals of what is too large.

use felix_wire::{Header, record_fits};

use super::at;
use crate::{ErrorCode, Refusal};

/// A batch needs at most this many bytes more in Felix's format, or with the head of its request.
const BATCH_MARGIN_BYTES: usize = 1 << 10;

/// What a stream takes.
#[derive(Debug, Clone, Copy)]
pub struct BatchLimits {
    /// Bytes of a batch without compression, in either format.
    pub batch_bytes: usize,
    /// The setting that raises `batch_bytes`.
    pub batch_setting: &'static str,
    /// Bytes of a record's key, headers and value. A batch within [`Self::max_message_bytes`] may unpack to larger records.
    pub record_bytes: usize,
    /// The `max.message.bytes` of a topic that has lowered it.
    pub topic_message_bytes: Option<usize>,
    /// Compaction would take keys for equal that differ only in their packed part, so such keys are refused.
    pub is_compacted: bool,
    /// Whether a batch may be stored as its producer has compressed it.
    pub keeps_payloads: bool,
}

impl BatchLimits {
    /// Kafka's `max.message.bytes`: the size of a batch as it is sent, up to which the size of its records does not matter. Like Kafka's
    /// default, it adds the batch's offset and length to the limit of a record.
    pub fn max_message_bytes(&self) -> usize {
        (self.record_bytes + at::LEADER_EPOCH).min(self.batch_bytes.saturating_sub(BATCH_MARGIN_BYTES))
    }

    /// Refuses a batch that was sent with more bytes than its topic takes.
    pub(super) fn check_batch(&self, sent_bytes: usize) -> Result<(), Refusal> {
        let Some(limit) = self.topic_message_bytes.filter(|limit| sent_bytes > *limit) else {
            return Ok(());
        };
        let message = format!(
            "the batch was sent with {sent_bytes} bytes, and the topic's max.message.bytes is {limit}; raise that, or send smaller batches"
        );
        Err(Refusal::new(ErrorCode::MessageTooLarge, message))
    }

    /// Checks a record of `size` bytes, whose batch was sent with `sent_bytes`.
    #[inline]
    pub(super) fn check_record<'a>(
        &self,
        size: usize,
        headers: impl Iterator<Item = Header<'a>>,
        sent_bytes: usize,
    ) -> Result<(), Refusal> {
        if record_fits(size, headers, self.record_bytes) || sent_bytes <= self.max_message_bytes() {
            return Ok(());
        }
        let message = format!(
            "a record has {size} bytes, its batch was sent with {sent_bytes}, and max.message.bytes is {}; compress it, or raise max_record_bytes (spec.config.maxRecordBytes in Kubernetes)",
            self.max_message_bytes()
        );
        Err(Refusal::new(ErrorCode::MessageTooLarge, message))
    }

    pub(super) fn batch_too_large(&self) -> Refusal {
        let message = format!(
            "the stream takes batches of at most {} bytes without compression; lower batch.size, or raise {}",
            self.batch_bytes, self.batch_setting
        );
        Refusal::new(ErrorCode::MessageTooLarge, message)
    }
}
