//! The keys and certificates of a cluster, the replacement of its CA, and the copies of its CA bundle.

pub(super) mod ca_copies;
pub(super) mod ca_replacement;
pub(super) mod material;
