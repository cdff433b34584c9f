//! The frames of conditions and gets, whose bytes and values are stored under `tests/golden`.

use bytes::Bytes;
use felix_wire::{Compression, Frame, Get, GetResponse, Offset, Owner, PublishOpened, ShardId, Version};

use super::made::{LIFE, stream};

pub(crate) fn frames() -> Vec<(&'static str, Frame)> {
    let version = Version {
        incarnation: LIFE,
        shard: ShardId(2),
        offset: Offset(1003),
    };
    let opened = PublishOpened {
        incarnation: LIFE,
        max_batch_bytes: 1 << 20,
        max_record_bytes: 1 << 19,
        owner: None,
        knows_ids: true,
        deduplication_window: 0,
        retention_seconds: 0,
        compression: Some(Compression::Zstd),
        is_compacted: false,
        knows_conditions: true,
    };
    let get = Get {
        stream: stream(),
        shard: ShardId(2),
        incarnation: LIFE,
        shards: 8,
        has_moved: true,
        key: Bytes::from_static(b"12A"),
    };
    let response = GetResponse {
        version,
        has_record: true,
        is_after_gap: false,
        lacks_oldest: true,
        is_latest: false,
        is_compacted: true,
        owner: Some(Owner {
            broker_id: "b1".into(),
            address: "demo-broker-1:5000".into(),
            server_name: "demo".into(),
        }),
    };
    vec![
        ("publish-opened-conditions", Frame::PublishOpened(opened)),
        ("condition", Frame::Condition(version)),
        ("get", Frame::Get(get)),
        ("get-response", Frame::GetResponse(response)),
    ]
}
