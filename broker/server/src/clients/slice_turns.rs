//! The turns that the large [writes in slices](super::slices) of one connection take.

use std::{
    pin::pin,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time,
};

/// Number of writes that have their turn at a time. With two, one can unpack while the other writes.
const TURNS: usize = 2;
/// How often a waiting write takes over the progress of the others. It is far below any useful stall timeout.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct SliceTurns {
    turns: Semaphore,
    /// The bytes that QUIC has taken of all writes in slices.
    progress: AtomicU64,
}

impl SliceTurns {
    pub(super) const fn new() -> Self {
        Self {
            turns: Semaphore::const_new(TURNS),
            progress: AtomicU64::new(0),
        }
    }

    pub(super) fn record_progress(&self, bytes: u64) {
        self.progress.fetch_add(bytes, Relaxed);
    }

    /// Takes a turn if one is free.
    pub(super) fn try_take(&self) -> Option<SemaphorePermit<'_>> {
        self.turns.try_acquire().ok()
    }

    /// Waits for a turn, and meanwhile adds the progress of the other writes to `taken`. The broker makes this write wait, so a stall
    /// timeout must blame the client only if those are slow too.
    pub(super) async fn take(&self, taken: &AtomicU64) -> Option<SemaphorePermit<'_>> {
        // It keeps its place in the queue across the timeouts.
        let mut acquire = pin!(self.turns.acquire());
        let mut before = self.progress.load(Relaxed);
        loop {
            let acquired = time::timeout(PROGRESS_INTERVAL, &mut acquire).await;
            let progress = self.progress.load(Relaxed);
            taken.fetch_add(progress - before, Relaxed);
            before = progress;
            if let Ok(turn) = acquired {
                // Acquiring fails only if the semaphore is closed, which nobody does.
                return turn.ok();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_waiting_write_shares_the_progress_of_the_others() {
        let turns = SliceTurns::new();
        let held = [(); TURNS].map(|()| turns.try_take().unwrap());
        assert!(turns.try_take().is_none());
        // This was before the wait.
        turns.record_progress(1);
        let taken = AtomicU64::new(0);
        let others = async {
            turns.record_progress(20);
            while taken.load(Relaxed) == 0 {
                time::sleep(PROGRESS_INTERVAL).await;
            }
            turns.record_progress(300);
            drop(held);
        };
        let mut waiting = pin!(turns.take(&taken));
        assert!(time::timeout(Duration::ZERO, &mut waiting).await.is_err());
        let both = async { tokio::join!(waiting, others) };
        let (turn, ()) = time::timeout(Duration::from_secs(30), both).await.unwrap();
        assert!(turn.is_some());
        assert_eq!(taken.load(Relaxed), 320);
    }
}
