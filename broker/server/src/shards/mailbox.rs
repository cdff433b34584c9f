//! Answers on their way to a publisher that others have released.

use std::sync::{
    Arc, Mutex, OnceLock, PoisonError,
    atomic::{
        AtomicBool,
        Ordering::{AcqRel, Relaxed},
    },
};

use felix_core::PublisherId;
use felix_wire::AckEntry;
use tokio::sync::{Notify, mpsc};

/// The answers for one publisher that were released by somebody else's call: the log's, or another publisher's.
#[derive(Debug)]
pub(crate) struct Mailbox {
    pub(super) publisher: PublisherId,
    /// In the order of the publisher's batches. Only whoever has the shard adds some.
    answers: Mutex<Vec<AckEntry>>,
    /// Whether there are some. Set by whoever has the shard, so that a publisher that has it need not lock the answers to know.
    has_answers: AtomicBool,
    /// Woken when there are some, and when the stream has changed or its life is over.
    pub(crate) woken: Notify,
    /// The way to the task of a [`WakeGroup`], if the publisher is in one.
    group: OnceLock<Wakes>,
    /// Whether it is on that way. So no mailbox is there twice.
    is_queued: AtomicBool,
}

type Wakes = mpsc::UnboundedSender<Arc<Mailbox>>;

/// Wakes the publishers of one connection from their own lane, so that the acks of one sync share packets. A lane takes tasks that
/// another thread has woken one by one, and sends a packet after each.
#[derive(Debug, Default)]
pub(crate) struct WakeGroup(OnceLock<Wakes>);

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
            answers: Mutex::default(),
            has_answers: AtomicBool::new(false),
            woken: Notify::new(),
            group: OnceLock::new(),
            is_queued: AtomicBool::new(false),
        }
    }

    /// Moves the answers to the end of `out`.
    pub(crate) fn empty_into(&self, out: &mut Vec<AckEntry>) {
        if self.has_answers.load(Relaxed) {
            let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
            self.has_answers.store(false, Relaxed);
            out.append(&mut answers);
        }
    }

    /// Adds an answer, and says whether it is the first one, for which the publisher is to be woken.
    pub(super) fn put(&self, entry: AckEntry) -> bool {
        let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        answers.push(entry);
        !self.has_answers.swap(true, Relaxed)
    }
}

/// Has publishers look into their mailboxes, or at what has become of the stream.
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
