//! The feature bits of [`Hello`](crate::Hello) and [`Welcome`](crate::Welcome).

/// The bits that every client and broker sets, and requires of the other side. Only programs before 0.7.0 lack any of them. Those of
/// 0.7.0 test them one by one, so they all have to be sent.
pub const REQUIRED_FEATURES: u64 = 0x0032_eff3;

/// The feature bit of [`Routes`](crate::Routes).
pub const FEATURE_ROUTES: u64 = 1 << 2;

/// The feature bit of [`Leaders`](crate::Leaders) and [`Brokers`](crate::Brokers).
pub const FEATURE_LEADERS: u64 = 1 << 3;

/// The feature bit of a client that takes batches with [`Codec::Kafka`](crate::Codec::Kafka) in deliver frames, as a backup does.
pub const FEATURE_KAFKA_PAYLOADS: u64 = 1 << 12;

/// The feature bit of shared QUIC streams, which begin with [`OpenChannel`](crate::OpenChannel).
pub const FEATURE_CHANNELS: u64 = 1 << 24;

/// The feature bit of [`ConfigureGroup`](crate::ConfigureGroup) and [`Reject`](crate::Reject). A client that sets it obeys
/// [`GroupSettings`](crate::GroupSettings).
pub const FEATURE_GROUP_SETTINGS: u64 = 1 << 25;

/// Whether a hello or a welcome with these bits has all [`REQUIRED_FEATURES`].
pub const fn has_required_features(features: u64) -> bool {
    features & REQUIRED_FEATURES == REQUIRED_FEATURES
}
