//! How the broker names a member's QUIC stream.

use felix_wire::{Generation, MemberId, SubscriptionName};

/// Identifies one QUIC stream of a member; the caller chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConsumerId(pub u64);

/// A member of a group on one of its QUIC streams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// The QUIC stream.
    pub id: ConsumerId,
    /// The group's name.
    pub group: SubscriptionName,
    /// The group's generation.
    pub generation: Generation,
    /// The member.
    pub member: MemberId,
}
