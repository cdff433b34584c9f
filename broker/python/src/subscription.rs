//! A subscription, which several threads and signal handlers may use.

use std::sync::Arc;

use felix_client::{Delivery, Gap, GapReason, Lost, Nanos, Received, SlowPolicy, Start, SubscribeBuilder};
use pyo3::exceptions::{PyRuntimeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyTuple;
use tokio::sync::{MappedMutexGuard, Mutex, MutexGuard};
use tokio_util::task::AbortOnDropHandle;

use crate::engine::{Engine, Local};
use crate::errors::{self, ClosedError};

/// The arguments of `Client.subscribe`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Options {
    start: (String, Option<u64>),
    name: Option<String>,
    shard: Option<u64>,
    resume: Option<String>,
    policy: Option<String>,
    window_bytes: u64,
}

impl Options {
    pub(crate) fn apply(self, builder: SubscribeBuilder) -> PyResult<SubscribeBuilder> {
        let wrong = PyValueError::new_err::<&str>;
        let start = match (self.start.0.as_str(), self.start.1) {
            ("latest", None) => Start::Latest,
            ("earliest", None) => Start::Earliest,
            ("offset", Some(offset)) => Start::Offset(offset),
            ("time", Some(time)) => Start::Time(Nanos(time)),
            _ => {
                return Err(wrong(
                    "start must be 'latest', 'earliest', an offset or a datetime",
                ));
            }
        };
        let mut builder = builder.start(start).window_bytes(self.window_bytes);
        if let Some(name) = self.name {
            builder = builder.name(&name);
        }
        if let Some(shard) = self.shard {
            builder = builder.shard(
                shard
                    .try_into()
                    .map_err(|_| wrong("shard must be less than 2**32"))?,
            );
        }
        if let Some(text) = self.resume {
            let position = text
                .parse()
                .map_err(|_| wrong("resume must be what position() has returned"))?;
            builder = builder.resume(position);
        }
        if let Some(name) = self.policy {
            let known = [SlowPolicy::Block, SlowPolicy::DropNew, SlowPolicy::DropOld];
            let policy = known.into_iter().find(|policy| policy.as_str() == name);
            builder = builder
                .policy(policy.ok_or_else(|| wrong("policy must be 'block', 'drop_new' or 'drop_old'"))?);
        }
        Ok(builder)
    }
}

enum State {
    Open(felix_client::Subscription),
    /// The last position is kept, because a program may save it after closing.
    Closed {
        position: String,
    },
}

impl State {
    fn position(&self) -> String {
        match self {
            Self::Open(subscription) => subscription.position().to_string(),
            Self::Closed { position } => position.clone(),
        }
    }
}

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Subscription(Local<Arc<Mutex<State>>>);

impl Subscription {
    pub(crate) fn new(subscription: felix_client::Subscription, engine: &Arc<Engine>) -> Self {
        Self(Local::new(
            Arc::new(Mutex::new(State::Open(subscription))),
            engine,
        ))
    }
}

#[pymethods]
impl Subscription {
    /// Waits for a delivery. Returns whether it is a gap, and the fields of `felix.Gap` or `felix.Record`.
    fn receive<'py>(&self, py: Python<'py>, timeout: Option<f64>) -> PyResult<(bool, Bound<'py, PyTuple>)> {
        let (state, engine) = self.0.get()?;
        let next = async || lock_open(state).await?.next().await.map_err(errors::of_subscribe);
        match engine.repeat(py, timeout, next)??.ok_or_else(closed)? {
            Delivery::Record(record) => Ok((false, record_fields(py, &record)?)),
            Delivery::Gap(gap) => Ok((true, gap_fields(py, &gap)?)),
        }
    }

    fn commit(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<()> {
        let (state, engine) = self.0.get()?;
        let state = state.clone();
        let commit = async move {
            lock_open(&state)
                .await?
                .commit()
                .await
                .map_err(errors::of_subscribe)
        };
        // The commit is a task, so that it finishes while a signal handler waits for the lock.
        let task = async { AbortOnDropHandle::new(tokio::spawn(commit)).await };
        engine
            .wait(py, timeout, task)?
            .map_err(|error| PyRuntimeError::new_err(error.to_string()))?
    }

    fn position(&self, py: Python<'_>) -> PyResult<String> {
        let (state, engine) = self.0.get()?;
        engine.repeat(py, None, async || state.lock().await.position())
    }

    fn close(&self, py: Python<'_>) -> PyResult<()> {
        let (state, engine) = self.0.get()?;
        engine.repeat(py, None, async || {
            let mut state = state.lock().await;
            let position = state.position();
            *state = State::Closed { position };
        })
    }
}

async fn lock_open(state: &Mutex<State>) -> PyResult<MappedMutexGuard<'_, felix_client::Subscription>> {
    let open = MutexGuard::try_map(state.lock().await, |state| match state {
        State::Open(subscription) => Some(subscription),
        State::Closed { .. } => None,
    });
    open.map_err(|_| closed())
}

fn closed() -> PyErr {
    ClosedError::new_err("the subscription has ended, or its client is closed")
}

fn record_fields<'py>(py: Python<'py>, record: &Received) -> PyResult<Bound<'py, PyTuple>> {
    let headers: Vec<_> = record
        .headers
        .iter()
        .map(|header| (header.name, header.value))
        .collect();
    (
        &*record.value,
        record.key.as_deref(),
        PyTuple::new(py, headers)?,
        record.shard,
        record.offset,
        record.timestamp.0,
        record.deletes,
    )
        .into_pyobject(py)
}

fn gap_fields<'py>(py: Python<'py>, gap: &Gap) -> PyResult<Bound<'py, PyTuple>> {
    let reason = match gap.reason {
        GapReason::DropNew => "drop_new",
        GapReason::DropOld => "drop_old",
        GapReason::NotKept => "not_kept",
        GapReason::FormerIncarnation => "former_incarnation",
        GapReason::Damaged => "damaged",
        GapReason::Unlisted(_) | _ => "other",
    };
    let is_exact = matches!(gap.lost, Lost::Exactly(_));
    (gap.shard, gap.from, gap.to, reason, gap.records(), is_exact).into_pyobject(py)
}
