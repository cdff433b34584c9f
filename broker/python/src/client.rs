//! A connected client, which opens publishers, subscriptions, members and requesters.

use std::sync::Arc;

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;

use crate::engine::{Engine, Local, duration};
use crate::errors;
use crate::member::{self, Member};
use crate::operation::Operation;
use crate::publisher::Publisher;
use crate::requester::Requester;
use crate::subscription::{self, Subscription};

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Client(pub(crate) Local<felix_client::Client>);

#[pymethods]
impl Client {
    fn publisher(&self, stream: &str) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let builder = client.publisher(stream);
        let open = async { builder.open().await.map_err(errors::of_publish) };
        opening(engine, open, Publisher::new)
    }

    fn subscribe(&self, stream: &str, options: subscription::Options) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let builder = options.apply(client.subscribe(stream))?;
        let open = async { builder.open().await.map_err(errors::of_subscribe) };
        opening(engine, open, Subscription::new)
    }

    fn member(&self, stream: &str, options: member::Options) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let builder = options.builder(client, stream)?;
        let open = async { builder.open().await.map_err(errors::of_subscribe) };
        opening(engine, open, Member::new)
    }

    fn requester(&self, stream: &str, timeout: f64) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let builder = client.requester(stream).timeout(duration(timeout));
        let open = async { builder.open().await.map_err(errors::of_publish) };
        opening(engine, open, Requester::new)
    }

    fn close(&self) -> PyResult<Operation> {
        let (client, engine) = self.0.get()?;
        let client = client.clone();
        Ok(Operation::new(engine, async move {
            client.close().await;
            Ok(())
        }))
    }
}

/// The operation that opens something, and wraps it for Python.
fn opening<T: 'static, Wrapped>(
    engine: &Arc<Engine>,
    open: impl Future<Output = PyResult<T>> + Send + 'static,
    wrap: fn(T, &Arc<Engine>) -> Wrapped,
) -> PyResult<Operation>
where
    Wrapped: for<'py> IntoPyObject<'py> + Send + 'static,
{
    // A fork copies this thread's random number generator. Two processes would then draw the same ids, and the broker would take
    // their publishers or members for one.
    rand::rng()
        .reseed()
        .map_err(|error| PyOSError::new_err(error.to_string()))?;
    let owner = engine.clone();
    Ok(Operation::new(
        engine,
        async move { Ok(wrap(open.await?, &owner)) },
    ))
}
