//! A connected client, which opens publishers, subscriptions, tables, members and requesters.

use std::sync::Arc;

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;

use crate::delivery::Entry;
use crate::engine::{Engine, Local, duration};
use crate::errors::StreamErrors;
use crate::fire_and_forget::FireAndForget;
use crate::member::{self, Member};
use crate::operation::Operation;
use crate::publisher::Publisher;
use crate::redrive;
use crate::requester::Requester;
use crate::state::{self, StateChanges};
use crate::subscription::{self, Subscription};
use crate::table::{self, Table};

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Client(pub(crate) Local<felix_client::Client>);

#[pymethods]
impl Client {
    fn publisher(&self, stream: &str, linger: f64) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let builder = client.publisher(stream).linger(duration(linger));
        opening(
            engine,
            &StreamErrors::new(stream),
            builder.open(),
            StreamErrors::of_publish,
            Publisher::new,
        )
    }

    fn fire_and_forget(&self, stream: &str, buffer_bytes: usize, linger: f64) -> PyResult<FireAndForget> {
        let (client, engine) = self.0.get()?;
        let builder = client
            .publisher(stream)
            .buffer_bytes(buffer_bytes)
            .linger(duration(linger));
        let opened = engine.enter(|| builder.fire_and_forget());
        let publisher = opened.map_err(|error| StreamErrors::new(stream).of_publish(error))?;
        Ok(FireAndForget::new(publisher, engine))
    }

    fn subscribe(&self, stream: &str, options: subscription::Options) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let builder = options.apply(client.subscribe(stream))?;
        opening(
            engine,
            &StreamErrors::of_reader(stream, client),
            builder.open(),
            StreamErrors::of_subscribe,
            Subscription::new,
        )
    }

    fn table(&self, stream: &str, options: table::Options) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let builder = options.apply(client.table(stream));
        opening(
            engine,
            &StreamErrors::of_reader(stream, client),
            builder.open(),
            StreamErrors::of_table,
            Table::new,
        )
    }

    fn get(&self, stream: String, key: Vec<u8>) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let client = client.clone();
        Ok(Operation::new(engine, async move {
            let entry = client.get(&stream, key).await;
            entry
                .map(Entry)
                .map_err(|error| StreamErrors::new(&stream).of_subscribe(error))
        }))
    }

    fn member(&self, stream: &str, options: member::Options) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let builder = options.builder(client, stream)?;
        opening(
            engine,
            &StreamErrors::of_reader(stream, client),
            builder.open(),
            StreamErrors::of_subscribe,
            Member::new,
        )
    }

    fn requester(&self, stream: &str, timeout: f64) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let builder = client.requester(stream).timeout(duration(timeout));
        opening(
            engine,
            &StreamErrors::new(stream),
            builder.open(),
            StreamErrors::of_publish,
            Requester::new,
        )
    }

    fn state(&self) -> PyResult<state::Fields> {
        let (client, _) = self.0.get()?;
        Ok(state::fields(client.state()))
    }

    fn state_changes(&self) -> PyResult<StateChanges> {
        let (client, engine) = self.0.get()?;
        Ok(StateChanges::new(client.state_changes(), engine))
    }

    fn redrive(&self, options: redrive::Options) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        reseed()?;
        Ok(Operation::new(engine, redrive::run(client.clone(), options)))
    }

    fn close_fire_and_forget(&self, timeout: f64) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let client = client.clone();
        Ok(Operation::new(engine, async move {
            client.close_fire_and_forget(duration(timeout)).await;
            Ok(())
        }))
    }

    fn close(&self) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let client = client.clone();
        Ok(Operation::new(engine, async move {
            client.abort().await;
            Ok(())
        }))
    }
}

/// The operation that opens something, and wraps it for Python.
fn opening<T: 'static, E: 'static, Wrapped>(
    engine: &Arc<Engine>,
    stream: &StreamErrors,
    open: impl Future<Output = Result<T, E>> + Send + 'static,
    raise: fn(&StreamErrors, E) -> PyErr,
    wrap: fn(T, StreamErrors, &Arc<Engine>) -> Wrapped,
) -> PyResult<Operation>
where
    Wrapped: for<'py> IntoPyObject<'py> + Send + 'static,
{
    reseed()?;
    let owner = engine.clone();
    let errors = stream.clone();
    Ok(Operation::reading(engine, stream, async move {
        let opened = open.await.map_err(|error| raise(&errors, error))?;
        Ok(wrap(opened, errors, &owner))
    }))
}

/// A fork copies this thread's random number generator. Two processes would then draw the same ids, and the broker would take
/// their publishers or members for one.
fn reseed() -> PyResult<()> {
    rand::rng()
        .reseed()
        .map_err(|error| PyOSError::new_err(error.to_string()))
}
