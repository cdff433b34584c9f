//! The frames of conditions and gets, whose bytes and values are stored under `tests/golden`.

use bytes::Bytes;
use felix_wire::{
    Compression, Frame, Get, GetResponse, Nanos, Offset, Owner, PublishOpened, ShardId, Start, Subscribe,
    Version,
};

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
        asks_all_shards: false,
    };
    let response = GetResponse {
        version,
        has_record: true,
        is_after_gap: false,
        lacks_oldest: true,
        is_compacted: true,
        owner: Some(Owner {
            broker_id: "b1".into(),
            address: "demo-broker-1:5000".into(),
            server_name: "demo".into(),
        }),
        removed_until: Nanos(0),
    };
    let get_of_all = Get {
        has_moved: false,
        asks_all_shards: true,
        ..get.clone()
    };
    let response_with_time = GetResponse {
        has_record: false,
        is_compacted: false,
        removed_until: Nanos(1_700_000_000_000_000_000),
        ..response.clone()
    };
    let of_table = Subscribe {
        is_table: true,
        ..Subscribe::new(stream(), ShardId(2), Start::Earliest)
    };
    vec![
        ("get-all-shards", Frame::Get(get_of_all)),
        ("get-response-removed", Frame::GetResponse(response_with_time)),
        ("subscribe-table", Frame::Subscribe(of_table)),
        ("publish-opened-conditions", Frame::PublishOpened(opened)),
        ("condition", Frame::Condition(version)),
        ("get", Frame::Get(get)),
        ("get-response", Frame::GetResponse(response)),
    ]
}
