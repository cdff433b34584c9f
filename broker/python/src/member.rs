//! A member of a consumer group. It gets a job from the Rust client only while the program waits for one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use felix_client::{GroupBuilder, GroupEvent, SubscribeError};
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::delivery::{gap_fields, record_fields};
use crate::engine::{Engine, Local, duration};
use crate::errors::StreamErrors;
use crate::job::Job;
use crate::operation::Operation;
use crate::shard_change::{ShardChange, Unhandled};
use crate::shared::Shared;
use crate::subscription;

/// The arguments of `Client.member` and `Client.responder`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Options {
    /// The name, and the settings for a new group. A responder has neither.
    group: Option<(String, subscription::Options)>,
    ordered: bool,
    keys_at_once: usize,
    wait_for_deliver_at: bool,
    shard_changes: bool,
    max_in_flight: usize,
    ack_timeout: f64,
    session_timeout: f64,
    dead_letters: Option<(String, u64)>,
}

impl Options {
    pub(crate) fn builder(self, client: &felix_client::Client, stream: &str) -> PyResult<GroupBuilder> {
        let builder = match self.group {
            Some((name, options)) => options.apply(client.subscribe(stream))?.group(&name),
            None => client.responder(stream),
        };
        let mut builder = builder
            .keys_at_once(self.keys_at_once)
            .max_in_flight(self.max_in_flight)
            .ack_timeout(duration(self.ack_timeout))
            .session_timeout(duration(self.session_timeout));
        if self.ordered {
            builder = builder.ordered();
        }
        if !self.wait_for_deliver_at {
            builder = builder.ignore_deliver_at();
        }
        if self.shard_changes {
            builder = builder.shard_changes();
        }
        if let Some((stream, max_attempts)) = self.dead_letters {
            builder = builder.dead_letters(&stream, max_attempts.try_into().unwrap_or(u32::MAX));
        }
        Ok(builder)
    }
}

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Member(Local<Receiver>, StreamErrors);

impl Member {
    pub(crate) fn new(member: felix_client::Member, errors: StreamErrors, engine: &Arc<Engine>) -> Self {
        let unhandled = Shared::new(VecDeque::new());
        Self(Local::new(Receiver { member, unhandled }, engine), errors)
    }
}

#[derive(Clone)]
struct Receiver {
    member: felix_client::Member,
    unhandled: Unhandled,
}

impl Receiver {
    /// A change comes first, because the jobs of other shards might never end.
    async fn change_or(
        &self,
        next: impl Future<Output = Result<Option<GroupEvent>, SubscribeError>>,
        engine: &Arc<Engine>,
    ) -> Result<Option<Received>, SubscribeError> {
        tokio::select! {
            biased;
            Some(change) = ShardChange::next(&self.member, &self.unhandled, engine) => Ok(Some(Received::Change(change))),
            event = next => Ok(event?.map(|event| Received::Event(Event { event, engine: engine.clone() }))),
        }
    }
}

#[pymethods]
impl Member {
    fn receive(&self) -> PyResult<Operation> {
        let (receiver, engine) = self.0.get()?;
        let receiver = receiver.clone();
        let errors = self.1.clone();
        let owner = engine.clone();
        Ok(Operation::reading(engine, &self.1, async move {
            let received = receiver.change_or(receiver.member.next(), &owner).await;
            received
                .map_err(|error| errors.of_subscribe(error))?
                .ok_or_else(|| errors.closed(&"the member is stopped, or its client is closed"))
        }))
    }

    /// The result is `None` if no record waits for the member.
    fn try_receive(&self) -> PyResult<Operation> {
        let (receiver, engine) = self.0.get()?;
        let receiver = receiver.clone();
        let errors = self.1.clone();
        let owner = engine.clone();
        Ok(Operation::new(engine, async move {
            let received = receiver.change_or(receiver.member.try_next(), &owner).await;
            received.map_err(|error| errors.of_subscribe(error))
        }))
    }

    fn begin_close(&self) -> PyResult<()> {
        let (Receiver { member, .. }, engine) = self.0.get()?;
        engine.enter(|| member.begin_close());
        Ok(())
    }

    /// Begins to close, and releases the jobs that are still in progress after this many seconds.
    fn leave_after(&self, seconds: f64) -> PyResult<()> {
        let (Receiver { member, .. }, engine) = self.0.get()?;
        let member = member.clone();
        engine.enter(|| {
            member.begin_close();
            tokio::spawn(async move {
                tokio::time::sleep(duration(seconds)).await;
                member.leave();
            });
        });
        Ok(())
    }

    fn close(&self) -> PyResult<Operation> {
        let (Receiver { member, .. }, engine) = self.0.get()?;
        let member = member.clone();
        let errors = self.1.clone();
        Ok(Operation::new(engine, async move {
            member.close().await.map_err(|error| errors.of_subscribe(error))
        }))
    }
}

#[derive(IntoPyObject)]
enum Received {
    Event(Event),
    Change(ShardChange),
}

/// Python gets whether it is a gap, and then the gap's fields, or else the job, its record's fields, its attempt, and for a
/// request the seconds until its deadline.
struct Event {
    event: GroupEvent,
    engine: Arc<Engine>,
}

impl<'py> IntoPyObject<'py> for Event {
    type Target = PyTuple;
    type Output = Bound<'py, PyTuple>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Self::Output> {
        match self.event {
            GroupEvent::Job(job) => {
                let record = record_fields(py, job.record())?;
                let attempt = job.attempt();
                let seconds_until = |at: Instant| at.saturating_duration_since(Instant::now()).as_secs_f64();
                let time_left = job.deadline().map(seconds_until);
                (false, (Job::new(job, &self.engine), record, attempt, time_left)).into_pyobject(py)
            }
            GroupEvent::Gap(gap) => (true, gap_fields(py, &gap)?).into_pyobject(py),
        }
    }
}
