//! The frames of a grown stream whose bytes and values are stored under `tests/golden`.

use felix_wire::{
    AwaitedParent, Frame, GrownMetadata, Growth, Growths, Metadata, Offset, OpenPublish, Partitioner,
    ProducerEpoch, Sequence, ShardId, Start, StreamClass, Subscribe, Subscribed,
};

use super::made::{LIFE, PRODUCER, stream};

pub(crate) fn frames() -> Vec<(&'static str, Frame)> {
    let growth = |from, to, cuts| Growth { from, to, cuts };
    let grown = GrownMetadata {
        metadata: Metadata {
            stream: stream(),
            incarnation: LIFE,
            class: StreamClass::Quorum,
            shards: 6,
        },
        partitioner: Partitioner::Kafka,
        growths: Growths(vec![
            growth(2, 3, Vec::new()),
            growth(3, 6, vec![Some(Offset(78)), None, Some(Offset(1003))]),
        ]),
    };
    let open = OpenPublish {
        stream: stream(),
        shard: ShardId(2),
        producer: PRODUCER,
        epoch: ProducerEpoch(1),
        sent_before: false,
        answered: Sequence(0),
        shards: 6,
    };
    let subscribe = Subscribe {
        shards: 6,
        ..Subscribe::new(stream(), ShardId(2), Start::Latest)
    };
    let subscribed = Subscribed {
        incarnation: LIFE,
        from: Offset(78),
        policy: None,
        window: 0,
        owner: None,
        end: Some(Offset(78)),
        first_horizon: Offset::ZERO,
        cutoff: Offset::ZERO,
        has_passed_cuts: true,
        append_bound: None,
    };
    let awaited = AwaitedParent {
        shard: Some(ShardId(2)),
    };
    vec![
        ("grown-metadata", Frame::GrownMetadata(grown)),
        ("open-publish-shards", Frame::OpenPublish(open)),
        ("subscribe-shards", Frame::Subscribe(subscribe)),
        ("subscribed-passed", Frame::Subscribed(subscribed)),
        ("awaited-parent", Frame::AwaitedParent(awaited)),
    ]
}
