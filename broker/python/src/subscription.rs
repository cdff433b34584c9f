//! A subscription, which several threads, tasks and signal handlers may use.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use felix_client::{
    Nanos, Position, Reachability, SlowPolicy, Start, SubscribeBuilder, SubscribeError, Version, Versions,
};
use pyo3::exceptions::{PyRuntimeError, PyValueError};
use pyo3::prelude::*;
use tokio_util::task::AbortOnDropHandle;

use crate::delivery::Delivery;
use crate::engine::{Engine, Local};
use crate::errors::StreamErrors;
use crate::operation::Operation;
use crate::shared::Shared;

/// The arguments of `Client.subscribe`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Options {
    start: Option<(String, Option<u64>)>,
    name: Option<String>,
    shard: Option<u64>,
    resume: Option<String>,
    keys: Vec<Vec<u8>>,
    prefixes: Vec<Vec<u8>>,
    policy: Option<String>,
    window_bytes: u64,
    until_end: bool,
    until: Option<u64>,
}

impl Options {
    pub(crate) fn apply(self, builder: SubscribeBuilder) -> PyResult<SubscribeBuilder> {
        let wrong = PyValueError::new_err::<&str>;
        let mut builder = builder.window_bytes(self.window_bytes);
        if let Some((kind, number)) = self.start {
            builder = builder.start(start(&kind, number)?);
        }
        builder = self.keys.into_iter().fold(builder, SubscribeBuilder::key);
        builder = self.prefixes.into_iter().fold(builder, SubscribeBuilder::prefix);
        if self.until_end {
            builder = builder.until_end();
        }
        if let Some(time) = self.until {
            builder = builder.until(Nanos(time));
        }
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

fn start(kind: &str, number: Option<u64>) -> PyResult<Start> {
    match (kind, number) {
        ("latest", None) => Ok(Start::Latest),
        ("earliest", None) => Ok(Start::Earliest),
        ("offset", Some(offset)) => Ok(Start::Offset(offset)),
        ("last", Some(records)) => Ok(Start::Last(records)),
        ("time", Some(time)) => Ok(Start::exact_time(Nanos(time))),
        _ => Err(PyValueError::new_err(
            "start must be 'latest', 'earliest', an offset or a datetime",
        )),
    }
}

enum State {
    Open(felix_client::Subscription),
    /// A [`Commit`] has the subscription.
    Committing(Progress),
    /// The progress is kept, because a program may save or check it after closing.
    Closed(Progress),
}

/// How far a subscription has been read.
struct Progress {
    position: Position,
    versions: Versions,
    is_caught_up: Result<bool, SubscribeError>,
}

impl State {
    fn position(&self) -> Position {
        match self {
            Self::Open(subscription) => subscription.position(),
            Self::Committing(progress) | Self::Closed(progress) => progress.position.clone(),
        }
    }

    fn is_caught_up(&self) -> Result<bool, SubscribeError> {
        match self {
            Self::Open(subscription) => subscription.is_caught_up(),
            Self::Committing(progress) | Self::Closed(progress) => progress.is_caught_up.clone(),
        }
    }

    fn version(&self, key: &[u8]) -> Option<Version> {
        match self {
            Self::Open(subscription) => subscription.version(key),
            Self::Committing(progress) | Self::Closed(progress) => progress.versions.of(key),
        }
    }

    fn progress(&self) -> Progress {
        Progress {
            position: self.position(),
            versions: match self {
                Self::Open(subscription) => subscription.versions(),
                Self::Committing(progress) | Self::Closed(progress) => progress.versions.clone(),
            },
            is_caught_up: self.is_caught_up(),
        }
    }

    /// Fails with `ClosedError` if no delivery follows.
    fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
        until_caught_up: bool,
        errors: &StreamErrors,
    ) -> Poll<PyResult<Delivery>> {
        let next = match self {
            Self::Open(subscription) if until_caught_up => pin!(subscription.next_until_caught_up()).poll(cx),
            Self::Open(subscription) => pin!(subscription.next()).poll(cx),
            Self::Committing(_) => Poll::Pending,
            Self::Closed(_) => Poll::Ready(Ok(None)),
        };
        next.map(|next| {
            next.map_err(|error| errors.of_subscribe(error))?
                .map(Delivery)
                .ok_or_else(|| closed(errors))
        })
    }

    fn poll_begin_commit(&mut self, errors: &StreamErrors) -> Poll<PyResult<felix_client::Subscription>> {
        if matches!(self, Self::Closed(_)) {
            return Poll::Ready(Err(closed(errors)));
        }
        match std::mem::replace(self, Self::Committing(self.progress())) {
            Self::Open(subscription) => Poll::Ready(Ok(subscription)),
            Self::Committing(_) | Self::Closed(_) => Poll::Pending,
        }
    }
}

/// A commit in progress. It gives the subscription back when it ends or is cancelled.
struct Commit {
    /// `None` only while it is dropped.
    subscription: Option<felix_client::Subscription>,
    state: Arc<Shared<State>>,
}

impl Commit {
    async fn run(mut self, errors: StreamErrors) -> PyResult<()> {
        let subscription = self.subscription.as_mut().ok_or_else(|| closed(&errors))?;
        let committed = subscription.commit().await;
        committed.map_err(|error| errors.of_subscribe(error))
    }
}

impl Drop for Commit {
    fn drop(&mut self) {
        self.state.change(|state| {
            if matches!(state, State::Committing(_))
                && let Some(subscription) = self.subscription.take()
            {
                *state = State::Open(subscription);
            }
        });
    }
}

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Subscription(Local<Arc<Shared<State>>>, StreamErrors, Local<Reachability>);

impl Subscription {
    pub(crate) fn new(
        subscription: felix_client::Subscription,
        errors: StreamErrors,
        engine: &Arc<Engine>,
    ) -> Self {
        let reachability = Local::new(subscription.reachability(), engine);
        let state = Local::new(Shared::new(State::Open(subscription)), engine);
        Self(state, errors, reachability)
    }
}

#[pymethods]
impl Subscription {
    fn receive(&self, until_caught_up: bool) -> PyResult<Operation> {
        let (state, engine) = self.0.get()?;
        let state = state.clone();
        let errors = self.1.clone();
        Ok(Operation::reading(engine, &self.1, async move {
            state
                .wait(|state, cx| state.poll_next(cx, until_caught_up, &errors))
                .await
        }))
    }

    /// The next delivery, if it has arrived. That saves the operation for most records.
    fn try_receive(&self, until_caught_up: bool) -> PyResult<Option<Delivery>> {
        let (state, engine) = self.0.get()?;
        match engine.enter(|| state.poll_once(|state, cx| state.poll_next(cx, until_caught_up, &self.1))) {
            Poll::Ready(delivery) => delivery.map(Some),
            Poll::Pending => Ok(None),
        }
    }

    fn commit(&self) -> PyResult<Operation> {
        let (state, engine) = self.0.get()?;
        let state = state.clone();
        let errors = self.1.clone();
        Ok(Operation::new(engine, async move {
            let subscription = Some(state.wait(|state, _| state.poll_begin_commit(&errors)).await?);
            // The commit is a task, so that it finishes while a signal handler waits for a record.
            let task = AbortOnDropHandle::new(tokio::spawn(Commit { subscription, state }.run(errors)));
            task.await
                .map_err(|error| PyRuntimeError::new_err(error.to_string()))?
        }))
    }

    fn position(&self) -> PyResult<String> {
        let (state, _) = self.0.get()?;
        Ok(state.read(State::position).to_string())
    }

    fn version(&self, key: &[u8]) -> PyResult<String> {
        let (state, _) = self.0.get()?;
        let version = state.read(|state| state.version(key));
        Ok(version.ok_or_else(|| self.1.without_version())?.to_string())
    }

    fn is_caught_up(&self) -> PyResult<bool> {
        let (state, _) = self.0.get()?;
        let is_caught_up = state.read(State::is_caught_up);
        is_caught_up.map_err(|error| self.1.of_subscribe(error))
    }

    fn unreachable_shards(&self) -> PyResult<Vec<u32>> {
        let (reachability, _) = self.2.get()?;
        Ok(reachability.unreachable_shards())
    }

    fn close(&self) -> PyResult<()> {
        let (state, engine) = self.0.get()?;
        engine.enter(|| state.change(|state| *state = State::Closed(state.progress())));
        Ok(())
    }
}

fn closed(errors: &StreamErrors) -> PyErr {
    errors.closed(&"the subscription has ended, or its client is closed")
}
