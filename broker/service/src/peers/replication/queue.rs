//! An outbox that any thread can fill, and that one task writes to a QUIC stream.

use std::sync::{
    Mutex,
    atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering::Relaxed},
};

use felix_quic::{FrameClass, SendStream, tcp::MAX_DATAGRAM_BYTES};
use tokio::sync::Notify;

use super::{frames::Frame, outbox::Outbox};
use crate::{base::fatal, peers::links::Peers};

/// A write of a whole TCP packet counts as waiting for this many ticks. QUIC takes a send window at once, and does not say when that has left.
const BULK_TICKS: u8 = 5;

#[derive(Default)]
pub(super) struct Queue {
    outbox: Mutex<Outbox>,
    /// A copy of [`Outbox::bytes`], because each batch needs the sum over all queues of a link.
    bytes: AtomicUsize,
    /// What is left of [`BULK_TICKS`].
    bulk_ticks: AtomicU8,
    was_filled: AtomicBool,
    filled: Notify,
}

impl Queue {
    pub(super) fn add(&self, fill: impl FnOnce(&mut Outbox)) {
        let was_empty = self.change(|outbox| {
            let was_empty = outbox.is_empty();
            fill(outbox);
            was_empty
        });
        if was_empty {
            self.was_filled.store(true, Relaxed);
            self.wake();
        }
    }

    /// The bytes that are not written yet.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Whether less than one TCP packet waits, here or in QUIC.
    pub(super) fn is_short(&self) -> bool {
        self.bulk_ticks.load(Relaxed) == 0
    }

    /// Only the queue of a TCP connection needs ticks.
    pub(super) fn tick(&self) {
        self.change(|_| {
            let left = self.bulk_ticks.load(Relaxed).saturating_sub(1);
            self.bulk_ticks.store(left, Relaxed);
        });
    }

    /// Returns whether something was added to the empty queue since the last call.
    pub(super) fn take_was_filled(&self) -> bool {
        self.was_filled.swap(false, Relaxed)
    }

    /// Causes a write, which holds at least a heartbeat.
    pub(super) fn wake(&self) {
        self.filled.notify_one();
    }

    /// Writes until the stream fails.
    pub(super) async fn write_to(&self, mut stream: SendStream, peers: &Peers) -> anyhow::Error {
        loop {
            self.filled.notified().await;
            // The sync counter is read under the lock, so it is no older than any message behind it.
            let mut chunks = self.change(|outbox| {
                outbox.take(&Frame::Heartbeat {
                    syncs: peers.own_syncs(),
                    shortages: peers.own_shortages.load(Relaxed),
                })
            });
            let note_written = |bytes| self.change(|outbox| outbox.note_written(bytes));
            if let Err(error) = stream
                .write_chunks(&mut chunks, FrameClass::Interleaved, note_written)
                .await
            {
                return error.into();
            }
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Outbox) -> T) -> T {
        let mut outbox = self.outbox.lock().unwrap_or_else(fatal::poisoned);
        let result = change(&mut outbox);
        self.bytes.store(outbox.bytes(), Relaxed);
        if outbox.bytes() >= usize::from(MAX_DATAGRAM_BYTES) {
            self.bulk_ticks.store(BULK_TICKS, Relaxed);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_short_again_only_some_ticks_after_a_large_write() {
        let queue = Queue::default();
        queue.add(|outbox| outbox.push_message(|_| [vec![0; 2000].into()]));
        assert!(queue.is_short());
        queue.add(|outbox| outbox.push_message(|_| [vec![0; 900_000].into()]));
        queue.tick();
        queue.change(|outbox| *outbox = Outbox::default());
        for _ in 0..BULK_TICKS {
            assert!(!queue.is_short());
            queue.tick();
        }
        assert!(queue.is_short());
    }

    #[test]
    fn bytes_count_until_they_are_written() {
        let queue = Queue::default();
        queue.add(|outbox| outbox.push_message(|_| [vec![0; 2000].into()]));
        let taken = queue.change(|outbox| {
            outbox.take(&Frame::Heartbeat {
                syncs: 0,
                shortages: 0,
            })
        });
        assert_eq!(queue.bytes(), taken.concat().len());
        queue.change(|outbox| outbox.note_written(taken.concat().len()));
        assert_eq!(queue.bytes(), 0);
        assert_eq!([queue.take_was_filled(), queue.take_was_filled()], [true, false]);
    }
}
