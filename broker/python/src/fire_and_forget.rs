//! A publisher whose calls never wait.

use std::sync::Arc;

use felix_client::{Counts, Record};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

use crate::engine::{Engine, Local, duration};
use crate::operation::Operation;
use crate::publisher::{Outgoing, borrowed};

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct FireAndForget(Local<felix_client::FireAndForget>);

impl FireAndForget {
    pub(crate) fn new(publisher: felix_client::FireAndForget, engine: &Arc<Engine>) -> Self {
        Self(Local::new(publisher, engine))
    }

    fn send_record(&self, record: &Record<'_>) -> PyResult<()> {
        let (publisher, _) = self.0.get()?;
        let sent = publisher.send(record);
        sent.map_err(|error| PyValueError::new_err(error.to_string()))
    }
}

#[pymethods]
impl FireAndForget {
    fn send(&self, record: Outgoing) -> PyResult<()> {
        self.send_record(&borrowed(&record))
    }

    fn send_value(&self, value: &[u8], key: Option<&[u8]>) -> PyResult<()> {
        let record = Record::new(value);
        self.send_record(&match key {
            Some(key) => record.key(key),
            None => record,
        })
    }

    fn counts(&self) -> PyResult<Fields> {
        Ok(fields(self.0.get()?.0.counts()))
    }

    fn close(&self, timeout: f64) -> PyResult<Operation> {
        let (publisher, engine) = self.0.get()?;
        let publisher = publisher.clone();
        Ok(Operation::new(engine, async move {
            Ok(fields(publisher.close(duration(timeout)).await))
        }))
    }
}

/// The fields of `felix.Counts`, in their order.
type Fields = (u64, u64, u64, u64);

const fn fields(counts: Counts) -> Fields {
    (counts.delivered, counts.dropped, counts.unknown, counts.pending)
}
