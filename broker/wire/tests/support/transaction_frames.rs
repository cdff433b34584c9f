//! The frames of readers that meet a transaction, whose bytes and values are stored under `tests/golden`.

use felix_wire::{Frame, Offset, ShardId, Start, Subscribe, Subscribed, Waiting};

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
    };
    vec![
        ("subscribe-cutoff", Frame::Subscribe(subscribe)),
        ("subscribed-cutoff", Frame::Subscribed(subscribed)),
        ("waiting", Frame::Waiting(Waiting { open_ms: 4000 })),
    ]
}
