//! A log for tests. It keeps nothing, and answers as one does that writes to a disk: later, from a thread of its own, for several
//! batches one after the other, or with a failure.

use std::{
    iter,
    sync::{
        Arc, Condvar, Mutex, PoisonError, Weak,
        mpsc::{self, Receiver, Sender},
    },
    thread,
    time::Duration,
};

use felix_core::Effect;
use felix_log::LogListener;
use felix_wire::Offset;

use crate::shards::shard::ShardHandle;

/// For how long batches are gathered that are answered together, about as long as a fast disk takes.
const SYNC: Duration = Duration::from_micros(100);

/// The log of any number of shards. Clones share it.
#[derive(Clone, Debug)]
pub struct LateLog {
    batches: Sender<Written>,
    orders: Arc<Orders>,
}

/// The end of a batch, and whose it is.
type Written = (Weak<ShardHandle>, Offset);

#[derive(Debug)]
struct Orders {
    next: Mutex<Next>,
    changed: Condvar,
}

/// What becomes of the next batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    IsSafe,
    Waits,
    Fails,
}

impl LateLog {
    pub(crate) fn start() -> Self {
        let (batches, written) = mpsc::channel();
        let orders = Arc::new(Orders {
            next: Mutex::new(Next::IsSafe),
            changed: Condvar::new(),
        });
        let obeyed = Arc::clone(&orders);
        thread::spawn(move || answer(&written, &obeyed));
        Self { batches, orders }
    }

    /// No batch is answered from now on.
    pub fn hold(&self) {
        self.order(Next::Waits);
    }

    /// All batches are safe, those that were held too.
    pub fn go_on(&self) {
        self.order(Next::IsSafe);
    }

    /// All batches fail, those that were held too.
    pub fn fail(&self) {
        self.order(Next::Fails);
    }

    fn order(&self, next: Next) {
        *self.orders.next.lock().unwrap_or_else(PoisonError::into_inner) = next;
        self.orders.changed.notify_all();
    }

    /// Takes the batches that the shard asks to be written.
    pub(crate) fn write(&self, shard: &Arc<ShardHandle>, effects: &mut Vec<Effect>) {
        effects.retain(|effect| {
            let Effect::Write(batch) = effect else { return true };
            // The thread lives as long as there is a sender.
            self.batches
                .send((Arc::downgrade(shard), batch.next_offset()))
                .ok();
            false
        });
    }
}

impl Orders {
    /// Waits until it is said whether the next batch is safe.
    fn is_safe(&self) -> bool {
        let next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let next = self.changed.wait_while(next, |next| *next == Next::Waits);
        *next.unwrap_or_else(PoisonError::into_inner) == Next::IsSafe
    }
}

fn answer(written: &Receiver<Written>, orders: &Orders) {
    while let Ok(first) = written.recv() {
        thread::sleep(SYNC);
        let synced: Vec<Written> = iter::once(first).chain(written.try_iter()).collect();
        for (shard, end) in synced {
            let is_safe = orders.is_safe();
            let Some(shard) = shard.upgrade() else { continue };
            if is_safe {
                // Up to the middle of the batch first: disks know nothing of batches.
                shard.synced_to(Offset(end.0 - 1));
                shard.synced_to(end);
            } else {
                shard.failed();
            }
        }
    }
}
