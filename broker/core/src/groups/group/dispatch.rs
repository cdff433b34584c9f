//! Dispatch runs after each change. The group's kind puts runs into the outboxes of members with credit, and only those members are
//! woken. Their tasks cut the records out of the batches, outside of the shard's lock.

use crate::groups::{context::Context, kind::Kind, queue::Queue};

/// Dispatches all that can be, and wakes the members whose status or next poll has changed.
pub(super) fn dispatch(queue: &mut Queue, kind: &mut Kind, context: &mut Context<'_>) {
    if queue.members.is_empty() {
        return;
    }
    let timer = queue.timer.ends_at();
    queue.records.withdraw_read();
    queue.limits.check_postponed_limit(queue.ledger.runs());
    kind.dispatch(queue, context);
    queue.limits.check_postponed_limit(queue.ledger.runs());
    if queue.timer.ends_at() < timer {
        queue.members.wake_all_by(queue.timer.ends_at(), context);
    }
    let status = kind.status(queue, context.stable_offset());
    kind.after_dispatch(status);
    queue.members.announce(status, context);
}
