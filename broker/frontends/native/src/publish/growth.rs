//! Tells a publisher that a growth has ended its stream's incarnation.

use felix_broker_service::streams::Stream;
use felix_wire::{ErrorCode, Refusal};

/// If a growth has ended a memory stream's incarnation, the refusal says so. The publisher then sends its records to the new shards.
pub(super) fn explain_end(stream: &Stream, refusal: &mut Refusal) {
    if refusal.code == ErrorCode::StreamEnded
        && let Some(shards) = stream.shards_of_successor()
    {
        refusal.code = ErrorCode::ShardsGrown;
        refusal.detail = shards.into();
    }
}
