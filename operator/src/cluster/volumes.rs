//! The brokers' volume claims: their class, size and annotations, and volumes that are lost, replaced or filled from a
//! volume snapshot.

pub(super) mod claim_annotations;
pub(super) mod expansion;
pub(super) mod lost_volumes;
pub(super) mod offset_jumps;
pub(super) mod replacement;
pub(super) mod storage;
