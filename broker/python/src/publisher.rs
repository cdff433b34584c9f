//! A publisher and the acknowledgements of its records.

use felix_client::{Nanos, Record};
use pyo3::prelude::*;
use pyo3::pybacked::{PyBackedBytes, PyBackedStr};
use tokio::sync::Mutex;

use crate::engine::Local;
use crate::errors;

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Publisher(pub(crate) Local<felix_client::Publisher>);

/// Value, key, headers and timestamp. A record without a value deletes its key.
type Outgoing = (
    Option<PyBackedBytes>,
    Option<PyBackedBytes>,
    Vec<(PyBackedStr, PyBackedBytes)>,
    Option<u64>,
);

#[pymethods]
impl Publisher {
    fn send(&self, py: Python<'_>, record: Outgoing, timeout: Option<f64>) -> PyResult<Ack> {
        let (publisher, engine) = self.0.get()?;
        let sent = engine.wait(py, timeout, publisher.send(borrowed(&record)))?;
        Ok(Ack(Local::new(
            Mutex::new(sent.map_err(errors::of_publish)?),
            engine,
        )))
    }

    fn flush(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<()> {
        let (publisher, engine) = self.0.get()?;
        engine
            .wait(py, timeout, publisher.flush())?
            .map_err(errors::of_publish)
    }

    fn begin_close(&self) -> PyResult<()> {
        let (publisher, _) = self.0.get()?;
        publisher.begin_close();
        Ok(())
    }
}

fn borrowed((value, key, headers, timestamp): &Outgoing) -> Record<'_> {
    let mut record = match (value.as_deref(), key.as_deref()) {
        (Some(value), Some(key)) => Record::new(value).key(key),
        (Some(value), None) => Record::new(value),
        (None, key) => Record::deletion(key.unwrap_or_default()),
    };
    for (name, value) in headers {
        record = record.header(name, &**value);
    }
    match timestamp {
        Some(timestamp) => record.timestamp(Nanos(*timestamp)),
        None => record,
    }
}

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Ack(Local<Mutex<felix_client::Ack>>);

#[pymethods]
impl Ack {
    /// Waits for shard and offset.
    fn result(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<(u32, u64)> {
        let (ack, engine) = self.0.get()?;
        let answer = engine.repeat(py, timeout, async || (&mut *ack.lock().await).await)?;
        let receipt = answer.map_err(errors::of_publish)?;
        Ok((receipt.shard, receipt.offset))
    }
}
