//! [`Shared`]: a member's state behind its one lock, and the wake-ups that follow from each change.

use std::sync::{Arc, Mutex};

use felix_wire::GroupKind;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::state::State;
use crate::{
    error::{ConnectError, SubscribeError},
    lock::lock,
};

/// What the program's calls and the member's tasks share.
pub(super) struct Shared {
    /// This lock is never held across an `await`.
    locked: Mutex<Locked>,
    /// Wakes one waiting call of `next`. That call wakes the next one if there is more.
    available: Notify,
    /// The same for the calls that wait for a change of the shards.
    pub(super) shard_changed: Notify,
    ended: CancellationToken,
    pub(super) kind: GroupKind,
}

struct Locked {
    state: State,
    /// For each shard, wakes its task when it has frames to send.
    due: Vec<Arc<Notify>>,
}

impl Shared {
    pub(super) fn new(state: State, shards: u32, kind: GroupKind) -> Self {
        let due = (0..shards).map(|_| Arc::default()).collect();
        Self {
            locked: Mutex::new(Locked { state, due }),
            available: Notify::new(),
            shard_changed: Notify::new(),
            ended: CancellationToken::new(),
            kind,
        }
    }

    /// Changes the state, and wakes those who have work now.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut locked = lock(&self.locked);
        let Locked { state, due } = &mut *locked;
        let result = change(state);
        let wakes_caller = state.has_event_for_waiter();
        if state.has_shard_change() {
            self.shard_changed.notify_one();
        }
        while let Some(shard) = state.pop_due() {
            due[shard].notify_one();
        }
        drop(locked);
        if wakes_caller {
            self.available.notify_one();
        }
        result
    }

    /// Waits until a call of `next` may find something.
    pub(super) async fn available(&self) {
        self.available.notified().await;
    }

    /// Is notified when a shard has frames to send.
    pub(super) fn due(&self, shard: usize) -> Arc<Notify> {
        lock(&self.locked).due[shard].clone()
    }

    /// Raises the number of shards.
    pub(super) fn grow(&self, shards: u32) {
        let mut locked = lock(&self.locked);
        locked.state.grow(shards);
        locked.due.resize_with(shards as usize, Arc::default);
    }

    pub(super) fn close(&self) {
        self.update(State::close);
    }

    /// Records that the member's tasks have ended. Only the first outcome counts.
    pub(super) fn end(&self, outcome: Result<(), SubscribeError>) {
        self.update(|state| state.end(outcome));
        self.ended.cancel();
    }

    /// Waits until the member's tasks have ended.
    pub(super) async fn ended(&self) -> Result<(), SubscribeError> {
        self.ended.cancelled().await;
        let outcome = self.update(|state| state.outcome());
        outcome.unwrap_or_else(|| Err(ConnectError::Closed.into()))
    }
}
