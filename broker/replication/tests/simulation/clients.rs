//! The readers of a shard: a subscriber of the ring, and one with a name.

use felix_core::Delivery;
use felix_replication::{Output, Replica};
use felix_wire::{Nanos, Offset, SubscriptionName, Term};

use crate::model::Shard;

pub(crate) fn name() -> SubscriptionName {
    SubscriptionName::new("reader").unwrap()
}

/// Reads the newest batch of a copy that serves, and notes the position of the name if the log has it.
pub(crate) fn subscribe(replica: &Replica, term: Term, shard: &mut Shard) {
    let (core, mut deliveries) = (replica.core(), Vec::new());
    let _ = core.read(Offset(core.tail().0 - 1), u64::MAX, &mut deliveries);
    for delivery in deliveries {
        if let Delivery::Batch { batch, .. } = delivery {
            shard.show(&batch);
        }
    }
    let committed_offset = core
        .names()
        .list(core.tail())
        .next()
        .map(|(_, committed_offset, _)| committed_offset);
    if term >= shard.committed_offset.0 {
        assert!(
            committed_offset >= shard.committed_offset.1,
            "the stored position of a name has gone back"
        );
        if core.control_written_to() <= core.tail() && core.due_control_batch(Nanos(1)).is_none() {
            shard.committed_offset = (term, committed_offset);
        }
    }
}

/// Takes the name, or moves it to the tail.
pub(crate) fn use_named_subscription(replica: &mut Replica, out: &mut Output) {
    let core = replica.core_mut();
    let batch = if let Some(claim) = core.names().claim(&name()) {
        core.commit_offset(&name(), claim.generation, core.tail())
            .unwrap();
        core.due_control_batch(Nanos(1))
    } else {
        core.names()
            .prepare_takeover(&name(), core.end(), Offset::ZERO, Nanos(1))
            .unwrap()
            .1
    };
    if let Some(batch) = batch {
        replica.append_control(batch, Nanos(1), out).ok();
    }
}
