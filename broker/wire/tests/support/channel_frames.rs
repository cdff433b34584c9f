//! The frames of shared QUIC streams, whose bytes and values are stored under `tests/golden`.

use felix_wire::{
    ChannelId, ErrorCode, Evicted, Frame, OpenChannel, OpenPublish, ProducerEpoch, ResetChannel, Sequence,
    ShardId,
};

use super::made::{origin, stream};

pub(crate) fn frames() -> Vec<(&'static str, Frame)> {
    let channel = ChannelId(70_000);
    let publish = OpenPublish {
        stream: stream(),
        shard: ShardId(17),
        producer: origin().producer,
        epoch: ProducerEpoch(3),
        sent_before: true,
        answered: Sequence(41),
        shards: 100,
    };
    let evicted = Evicted {
        channel,
        unanswered: 5,
    };
    let reset = ResetChannel {
        channel,
        code: ErrorCode::NotLeader,
    };
    vec![
        (
            "open-channel",
            Frame::OpenChannel(OpenChannel { channel, publish }),
        ),
        ("channel", Frame::Channel(channel)),
        ("close-channel", Frame::CloseChannel(channel)),
        ("evicted", Frame::Evicted(evicted)),
        ("reset-channel", Frame::ResetChannel(reset)),
    ]
}
