//! The table of a stream's fields.

use crate::{Field, Kind, Scope};

/// Longest retention in seconds: a hundred leap years.
pub const MAX_AGE_SECONDS: u64 = 36_600 * 24 * 60 * 60;

/// Longest sync interval in seconds. A longer one gains nothing, and is more likely a mistaken unit than intended.
pub const MAX_SYNC_INTERVAL_SECONDS: u64 = 60;

/// Every field of a stream's spec, in the order in which messages list them.
pub const STREAM_FIELDS: &[Field] = &[
    Field::new("spec.class", Kind::Name).flag("--class").immutable(),
    Field::new("spec.syncIntervalSeconds", Kind::Seconds)
        .in_resource("spec.syncInterval")
        .flag("--sync-interval")
        .only(Scope::PeriodicSync)
        .immutable(),
    Field::new("spec.shards", Kind::Number).flag("--shards"),
    Field::new("spec.partitioner", Kind::Word { default: "felix" })
        .flag("--partitioner")
        .immutable(),
    Field::new("spec.compaction", Kind::Section)
        .in_resource("spec.compacted")
        .flag("--compacted")
        .only(Scope::WithLog)
        .immutable(),
    Field::new("spec.retention.ageSeconds", Kind::Seconds)
        .in_resource("spec.retention.age")
        .flag("--retention-age")
        .only(Scope::WithLog),
    Field::new("spec.retention.bytes", Kind::Bytes)
        .flag("--retention-bytes")
        .only(Scope::WithLog),
    Field::new("spec.maxBytes", Kind::Bytes)
        .flag("--max-bytes")
        .heading("MAX BYTES")
        .only(Scope::WithLog),
    Field::new("spec.compaction.deletionRetentionSeconds", Kind::Seconds)
        .in_resource("spec.deletionRetention")
        .flag("--deletion-retention")
        .only(Scope::Compacted),
    Field::new("spec.ringBytes", Kind::Bytes).flag("--ring-bytes"),
    Field::new("spec.publishBytesPerSecond", Kind::Bytes).flag("--publish-bytes-per-second"),
    Field::new("spec.deduplicationWindow", Kind::Number)
        .flag("--deduplication-window")
        .heading("DEDUPLICATION WINDOW"),
    Field::new("spec.compression", Kind::Word { default: "none" })
        .flag("--compression")
        .heading("COMPRESSION"),
    Field::new("spec.slowSubscriber.allowBlock", Kind::Switch)
        .flag("--allow-block")
        .only(Scope::Memory),
    Field::new("spec.slowSubscriber.policy", Kind::Word { default: "drop_new" })
        .flag("--policy")
        .only(Scope::Memory),
    Field::new("spec.slowSubscriber.windowBytes", Kind::Bytes)
        .flag("--window-bytes")
        .only(Scope::Memory),
    Field::new("spec.overload", Kind::Word { default: "pace" }).flag("--overload"),
    Field::new("spec.access", Kind::List),
    Field::new("spec.team", Kind::Name).immutable(),
];
