//! The brokers' volume claims: their class, size and annotations, and volumes that are lost, replaced or restored.

pub(super) mod claim_annotations;
pub(super) mod growth;
pub(super) mod lost_volumes;
pub(super) mod replacement;
pub(super) mod restores;
pub(super) mod storage;
