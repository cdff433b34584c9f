//! The frames of readers that meet a transaction or a restored volume, whose bytes and values are stored under `tests/golden`.

use felix_wire::{AppendBound, Frame, Nanos, Offset, ShardId, Start, Subscribe, Subscribed, Waiting};

use super::made::{LIFE, stream};

pub(crate) fn frames() -> Vec<(&'static str, Frame)> {
    let subscribe = Subscribe {
        cutoff: Offset(1003),
        last_below_cutoff: 5,
        ..Subscribe::new(stream(), ShardId(2), Start::Offset(Offset(78)))
    };
    let subscribed = Subscribed {
        incarnation: LIFE,
        from: Offset(78),
        policy: None,
        window: 0,
        owner: None,
        end: Some(Offset(78)),
        first_horizon: Offset::ZERO,
        cutoff: Offset(1003),
        has_passed_cuts: false,
        append_bound: None,
    };
    let append_bound = Some(AppendBound {
        offset: Offset(77),
        time: Nanos(1_700_000_000_000_000_000),
    });
    let resuming = Subscribe {
        append_bound,
        ..Subscribe::new(stream(), ShardId(2), Start::Offset(Offset(78)))
    };
    let bounded = Subscribed {
        cutoff: Offset::ZERO,
        append_bound,
        ..subscribed.clone()
    };
    vec![
        ("subscribe-bound", Frame::Subscribe(resuming)),
        ("subscribed-bound", Frame::Subscribed(bounded)),
        ("subscribe-cutoff", Frame::Subscribe(subscribe)),
        ("subscribed-cutoff", Frame::Subscribed(subscribed)),
        ("waiting", Frame::Waiting(Waiting { open_ms: 4000 })),
    ]
}
