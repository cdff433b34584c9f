//! How much of a volume a log may take beside the records that its stream declares.

const MIB: u64 = 1 << 20;

/// The bytes that groups and named subscriptions may take in each shard's log, beside its `retention_bytes` of records.
pub fn state_allowance(retention_bytes: Option<u64>) -> u64 {
    // 16 MiB hold the acks of most of a day, even if a group stores acks every second.
    retention_bytes.map_or(64 * MIB, |bytes| (bytes / 8).max(16 * MIB))
}

/// The bytes that one replica may take if its stream's `retention.bytes` or `maxBytes` is `limit`.
pub fn log_charge(limit: u64) -> u64 {
    // Retention removes whole segments, so a log keeps one more. A second one stands for what the journal adds to its batches.
    let segment = (limit / 8).clamp(MIB, 64 * MIB);
    limit.saturating_add(2 * segment + state_allowance(Some(limit)))
}
