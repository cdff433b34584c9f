//! The brokers' volume claims: their class, size and annotations, and volumes that are lost or restored.

pub(super) mod claim_annotations;
pub(super) mod growth;
pub(super) mod lost_volumes;
pub(super) mod restores;
pub(super) mod storage;
