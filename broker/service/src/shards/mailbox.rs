//! Acks on their way to a publisher, when a sync or another task's call has released them.

use std::sync::{
    Arc, OnceLock,
    atomic::{
        AtomicBool,
        Ordering::{AcqRel, Relaxed},
    },
};

use felix_core::PublisherId;
use felix_wire::AckEntry;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use crate::shards::replies::Replies;

/// The acks and refusals for one publisher that another thread or task has released.
#[derive(Debug)]
pub(crate) struct Mailbox {
    pub(super) publisher: PublisherId,
    /// In the order of the publisher's batches. They are added only under the slot's lock.
    acks: Mutex<Vec<AckEntry>>,
    /// Whether there are any. Set under the slot's lock, so a publisher that holds that lock can check this without locking the list.
    has_acks: AtomicBool,
    /// Notified when there are acks or replies, when the stream's spec has changed, and when the shard has ended.
    pub(crate) woken: Notify,
    /// The channel to the task of a [`WakeGroup`], if the publisher is in one.
    group: OnceLock<Wakes>,
    /// Whether the mailbox is in that channel. This bounds the channel to one entry for each mailbox.
    is_queued: AtomicBool,
    /// Set if the publisher is a requester.
    pub(super) replies: OnceLock<Box<Replies>>,
}

type Wakes = mpsc::UnboundedSender<Arc<Mailbox>>;

/// Wakes the publishers of one connection from their own lane, so that the acks of one sync share packets. If another thread woke them,
/// the lane would run them one by one, and send a packet after each.
#[derive(Debug, Default)]
pub struct WakeGroup(OnceLock<Wakes>);

impl WakeGroup {
    /// The first call starts a task on the caller's runtime, which ends with the group and its mailboxes.
    pub(crate) fn add(&self, mailbox: &Mailbox) {
        let wakes = self.0.get_or_init(|| {
            let (wakes, mut due): (Wakes, _) = mpsc::unbounded_channel();
            tokio::spawn(async move {
                while let Some(mailbox) = due.recv().await {
                    mailbox.is_queued.swap(false, AcqRel);
                    mailbox.woken.notify_one();
                }
            });
            wakes
        });
        mailbox.group.get_or_init(|| wakes.clone());
    }
}

impl Mailbox {
    pub(super) fn new(publisher: PublisherId) -> Self {
        Self {
            publisher,
            acks: Mutex::default(),
            has_acks: AtomicBool::new(false),
            woken: Notify::new(),
            group: OnceLock::new(),
            is_queued: AtomicBool::new(false),
            replies: OnceLock::new(),
        }
    }

    /// Moves the acks to the end of `out`.
    pub(crate) fn empty_into(&self, out: &mut Vec<AckEntry>) {
        if self.has_acks.load(Relaxed) {
            let mut acks = self.acks.lock();
            self.has_acks.store(false, Relaxed);
            out.append(&mut acks);
        }
    }

    /// The replies for a requester; `None` for other publishers.
    pub(crate) fn replies(&self) -> Option<&Replies> {
        self.replies.get().map(Box::as_ref)
    }

    /// Adds an ack, and returns whether it is the first one, for which the publisher has to be woken.
    pub(super) fn put(&self, entry: AckEntry) -> bool {
        let mut acks = self.acks.lock();
        acks.push(entry);
        !self.has_acks.swap(true, Relaxed)
    }
}

/// Wakes publishers, which then check their mailboxes and the state of their stream.
pub(super) fn wake(publishers: &[Arc<Mailbox>]) {
    for mailbox in publishers {
        let Some(group) = mailbox.group.get() else {
            mailbox.woken.notify_one();
            continue;
        };
        if !mailbox.is_queued.swap(true, AcqRel) {
            // This fails only when the lane has ended, and the publisher with it.
            group.send(Arc::clone(mailbox)).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_group_queues_a_mailbox_once_and_wakes_it_each_time() {
        let mailboxes = [Arc::new(Mailbox::new(PublisherId(1)))];
        WakeGroup::default().add(&mailboxes[0]);
        for _ in 0..2 {
            wake(&mailboxes);
            wake(&mailboxes);
            assert_eq!(Arc::strong_count(&mailboxes[0]), 2);
            mailboxes[0].woken.notified().await;
        }
    }
}
