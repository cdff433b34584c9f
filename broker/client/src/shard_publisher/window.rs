//! How the shards of a publisher share its [`SendWindow`]. The window's lock is taken under that of a shard.

use std::{
    sync::{Arc, Mutex, Weak},
    time::{Duration, Instant},
};

use super::{ShardPublisher, State};
use crate::{lock::lock, outbox::NotAccepted, send_window::SendWindow};

/// A shard that cannot be opened for this long is absent. A quick reopening must not let a loop fill the whole buffer.
const ABSENT_AFTER: Duration = Duration::from_secs(1);

/// Clones share the window.
#[derive(Clone)]
pub(crate) struct SharedWindow(Arc<Mutex<Shared>>);

struct Shared {
    window: SendWindow,
    shards: Vec<Weak<ShardPublisher>>,
    /// The shards that were refused while they held nothing, in that order. No ack of their own will wake their senders.
    waiting: Vec<usize>,
}

impl SharedWindow {
    pub(crate) fn new(delivery_timeout: Duration) -> Self {
        Self(Arc::new(Mutex::new(Shared {
            window: SendWindow::new(delivery_timeout),
            shards: Vec::new(),
            waiting: Vec::new(),
        })))
    }

    /// Adds the next shard.
    pub(crate) fn add(&self, shard: &Arc<ShardPublisher>) {
        lock(&self.0).shards.push(Arc::downgrade(shard));
    }

    /// See [`SendWindow::acknowledge`].
    pub(super) fn acknowledge(&self, bytes: usize, since: Instant) {
        lock(&self.0).window.acknowledge(bytes, since, Instant::now());
    }
}

impl ShardPublisher {
    /// The records of a shard that is absent or at its rate limit do not wait for the link. A request's timeout runs wherever it waits.
    fn uses_window(&self, state: &State) -> bool {
        let is_absent = self.is_unavailable()
            || state
                .opening_since
                .is_some_and(|since| since.elapsed() >= ABSENT_AFTER);
        !is_absent && !state.outbox.is_throttled() && self.destination.request_timeout.is_none()
    }

    /// Runs `accept` if the window has room for `size` more bytes.
    #[inline]
    pub(super) fn within_window<T>(
        &self,
        size: usize,
        has_permit: bool,
        accept: impl FnOnce(&mut State) -> Result<T, NotAccepted>,
    ) -> Result<T, NotAccepted> {
        let mut state = self.lock();
        state.take_turn(has_permit)?;
        let held = state.outbox.held_bytes();
        if !state.claim.covers(held + size)
            && self.uses_window(&state)
            && !self.try_claim(&mut state, held, size)
        {
            state.note_waiting_sender();
            return Err(NotAccepted::Full);
        }
        let accepted = accept(&mut state);
        if matches!(accepted, Err(NotAccepted::Never(_))) {
            // No ack will return this claim.
            self.unlock_and_wake(state);
        }
        accepted
    }

    fn try_claim(&self, state: &mut State, held: usize, size: usize) -> bool {
        let mut shared = lock(&self.window.0);
        let has_room = shared.window.try_claim(&mut state.claim, held, size);
        state
            .outbox
            .set_bytes_of_others(shared.window.held_beside(&state.claim));
        let shard = self.shard().0 as usize;
        if !has_room && held == 0 && !shared.waiting.contains(&shard) {
            shared.waiting.push(shard);
        }
        has_room
    }

    /// Gives back what the outbox no longer holds. Returns the shards to wake once the lock is released.
    pub(super) fn release_window(&self, state: &mut State) -> Vec<Arc<Self>> {
        let held = if self.uses_window(state) {
            state.outbox.held_bytes()
        } else {
            0
        };
        let Shared {
            window,
            shards,
            waiting,
        } = &mut *lock(&self.window.0);
        window.set(&mut state.claim, held);
        state.outbox.set_bytes_of_others(window.held_beside(&state.claim));
        if !window.is_open() {
            return Vec::new();
        }
        waiting
            .drain(..)
            .filter_map(|shard| shards.get(shard)?.upgrade())
            .collect()
    }
}
