//! Hands a member's gains and losses of shards to Python. One whose callback fails is handed out again, so that no job of its shard
//! begins without the program's state.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use pyo3::prelude::*;

use crate::engine::{Engine, Local};
use crate::shared::{Shared, lock};

/// The changes whose callbacks have failed. Each shard has at most one.
pub(crate) type Unhandled = Arc<Shared<VecDeque<felix_client::ShardChange>>>;

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct ShardChange {
    #[pyo3(get)]
    shard: u32,
    #[pyo3(get)]
    is_gained: bool,
    pending: Local<Pending>,
}

struct Pending {
    change: Mutex<Option<felix_client::ShardChange>>,
    unhandled: Unhandled,
}

impl ShardChange {
    /// Like [`felix_client::Member::next_shard_change`].
    pub(crate) async fn next(
        member: &felix_client::Member,
        unhandled: &Unhandled,
        engine: &Arc<Engine>,
    ) -> Option<Self> {
        let again = unhandled.wait(|changes, _| changes.pop_front().map_or(Poll::Pending, Poll::Ready));
        let change = tokio::select! {
            biased;
            change = member.next_shard_change() => change?,
            change = again => change,
        };
        let shard = change.shard();
        let is_gained = change.is_gained();
        let pending = Pending {
            change: Mutex::new(Some(change)),
            unhandled: unhandled.clone(),
        };
        Some(Self {
            shard,
            is_gained,
            pending: Local::new(pending, engine),
        })
    }
}

#[pymethods]
impl ShardChange {
    /// The traceback of an exception may keep this object for a long time, so Python does not wait for its drop.
    fn end(&self, is_handled: bool) -> PyResult<()> {
        let (pending, engine) = self.pending.get()?;
        engine.enter(|| pending.end(is_handled));
        Ok(())
    }
}

impl Pending {
    fn end(&self, is_handled: bool) {
        let change = lock(&self.change).take();
        if let Some(change) = change
            && !is_handled
        {
            self.unhandled.change(|changes| changes.push_back(change));
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.end(false);
    }
}
