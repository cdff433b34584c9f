//! A connected client, which opens publishers and subscriptions.

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;

use crate::engine::Local;
use crate::errors;
use crate::publisher::Publisher;
use crate::subscription::{Options, Subscription};

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Client(pub(crate) Local<felix_client::Client>);

#[pymethods]
impl Client {
    fn publisher(&self, py: Python<'_>, stream: &str) -> PyResult<Publisher> {
        let (client, engine) = self.0.get()?;
        // A fork copies this thread's random number generator. Two processes would then draw the same producer id, and the broker would
        // drop the records of one as duplicates of the other's.
        rand::rng()
            .reseed()
            .map_err(|error| PyOSError::new_err(error.to_string()))?;
        let opened = engine.wait(py, None, client.publisher(stream).open())?;
        Ok(Publisher(Local::new(opened.map_err(errors::of_publish)?, engine)))
    }

    fn subscribe(&self, py: Python<'_>, stream: &str, options: Options) -> PyResult<Subscription> {
        let (client, engine) = self.0.get()?;
        let opened = engine.wait(py, None, options.apply(client.subscribe(stream))?.open())?;
        Ok(Subscription::new(opened.map_err(errors::of_subscribe)?, engine))
    }

    fn close(&self, py: Python<'_>) -> PyResult<()> {
        let (client, engine) = self.0.get()?;
        engine.wait(py, None, client.close())
    }
}
