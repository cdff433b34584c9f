//! A publisher and the acknowledgements of its records.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use felix_client::{Nanos, PushBatchError, Reached, Record, TrySendError, Version, VersionedAck};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::pybacked::{PyBackedBytes, PyBackedStr};

use crate::engine::{Engine, Local};
use crate::errors::StreamErrors;
use crate::operation::Operation;
use crate::shared::Shared;

/// Operations share the publisher, because each clone of it would report a failure again.
#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Publisher(Local<Arc<felix_client::Publisher>>, StreamErrors);

impl Publisher {
    pub(crate) fn new(
        publisher: felix_client::Publisher,
        errors: StreamErrors,
        engine: &Arc<Engine>,
    ) -> Self {
        Self(Local::new(Arc::new(publisher), engine), errors)
    }
}

/// Value, key, headers and timestamp. A record without a value deletes its key.
pub(crate) type Outgoing = (
    Option<PyBackedBytes>,
    Option<PyBackedBytes>,
    Vec<(PyBackedStr, PyBackedBytes)>,
    Option<u64>,
);

#[pymethods]
impl Publisher {
    fn send(&self, record: Outgoing, id: Option<PyBackedBytes>) -> PyResult<Operation> {
        let (publisher, engine) = self.0.get()?;
        let publisher = publisher.clone();
        let errors = self.1.clone();
        let owner = engine.clone();
        Ok(Operation::new(engine, async move {
            let sent = match id {
                Some(id) => publisher
                    .send_with_id(id, borrowed(&record))
                    .await
                    .map(VersionedAck::from),
                None => publisher.send(borrowed(&record)).await.map(VersionedAck::from),
            };
            let ack = sent.map_err(|error| errors.of_publish(error))?;
            Ok(Ack::new(ack, errors, &owner))
        }))
    }

    /// Sends a record unless `send` would wait. That saves the operation for most records.
    fn try_send(&self, record: Outgoing, id: Option<PyBackedBytes>) -> PyResult<Option<Ack>> {
        let (publisher, engine) = self.0.get()?;
        // The client's own `try_send` would take more than a slow link carries.
        let mut cx = Context::from_waker(Waker::noop());
        let sent = engine.enter(|| match id {
            Some(id) => pin!(publisher.send_with_id(id, borrowed(&record)))
                .poll(&mut cx)
                .map_ok(VersionedAck::from),
            None => pin!(publisher.send(borrowed(&record)))
                .poll(&mut cx)
                .map_ok(VersionedAck::from),
        });
        match sent {
            Poll::Ready(Ok(ack)) => Ok(Some(Ack::new(ack, self.1.clone(), engine))),
            Poll::Ready(Err(error)) => Err(self.1.of_publish(error)),
            Poll::Pending => Ok(None),
        }
    }

    /// Sends a record unless the buffer is full, however slow the link is.
    fn try_buffer(&self, record: Outgoing, id: Option<PyBackedBytes>) -> PyResult<Option<Ack>> {
        let (publisher, engine) = self.0.get()?;
        let sent = engine.enter(|| match id {
            Some(id) => publisher
                .try_send_with_id(id, &borrowed(&record))
                .map(VersionedAck::from),
            None => publisher.try_send(&borrowed(&record)).map(VersionedAck::from),
        });
        match sent {
            Ok(ack) => Ok(Some(Ack::new(ack, self.1.clone(), engine))),
            Err(TrySendError::Failed(error)) => Err(self.1.of_publish(error)),
            Err(_) => Ok(None),
        }
    }

    /// Sends records of one key as one batch, with a condition if there is a version.
    fn send_batch(&self, records: Vec<Outgoing>, version: Option<&str>) -> PyResult<Operation> {
        let (publisher, engine) = self.0.get()?;
        let version = version.map(str::parse::<Version>).transpose().map_err(|_| {
            PyValueError::new_err("if_unchanged must be the version of an entry, a receipt or a subscription")
        })?;
        let mut batch = publisher.batch();
        for record in &records {
            match batch.push(&borrowed(record)) {
                Ok(()) => {}
                Err(PushBatchError::Full) => return Err(self.1.of_full_batch(batch.records())),
                Err(error) => return Err(self.1.of_publish(error.into())),
            }
        }
        let publisher = publisher.clone();
        let errors = self.1.clone();
        let owner = engine.clone();
        Ok(Operation::new(engine, async move {
            let sent = match version {
                Some(version) => publisher.send_batch_if_unchanged(version, batch).await,
                None => publisher.send_batch(batch).await.map(VersionedAck::from),
            };
            let ack = sent.map_err(|error| errors.of_publish(error))?;
            Ok(Ack::new(ack, errors, &owner))
        }))
    }

    fn flush(&self) -> PyResult<Operation> {
        let (publisher, engine) = self.0.get()?;
        let publisher = publisher.clone();
        let errors = self.1.clone();
        Ok(Operation::new(engine, async move {
            publisher.flush().await.map_err(|error| errors.of_publish(error))
        }))
    }

    fn unreachable_shards(&self) -> PyResult<Vec<u32>> {
        let (publisher, _) = self.0.get()?;
        Ok(publisher.unreachable_shards())
    }

    fn unacknowledged_bytes(&self) -> PyResult<u64> {
        let (publisher, _) = self.0.get()?;
        Ok(publisher.unacknowledged_bytes())
    }

    fn throttled(&self) -> PyResult<Option<u64>> {
        Ok(self.0.get()?.0.throttled())
    }

    fn begin_close(&self) -> PyResult<()> {
        let (publisher, _) = self.0.get()?;
        publisher.begin_close();
        Ok(())
    }

    fn close(&self) -> PyResult<Operation> {
        self.begin_close()?;
        self.flush()
    }
}

pub(crate) fn borrowed((value, key, headers, timestamp): &Outgoing) -> Record<'_> {
    let mut record = match (value.as_deref(), key.as_deref()) {
        (Some(value), Some(key)) => Record::new(value).key(key),
        (Some(value), None) => Record::new(value),
        (None, key) => Record::deletion(key.unwrap_or_default()),
    };
    for (name, value) in headers {
        record = record.header(name, &**value);
    }
    match timestamp {
        Some(timestamp) => record.exact_timestamp(Nanos(*timestamp)),
        None => record,
    }
}

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Ack(Local<Arc<Shared<VersionedAck>>>, StreamErrors);

impl Ack {
    fn new(ack: VersionedAck, errors: StreamErrors, engine: &Arc<Engine>) -> Self {
        Self(Local::new(Shared::new(ack), engine), errors)
    }
}

#[pymethods]
impl Ack {
    /// Waits for shard, offset, whether the record was a duplicate, the version, and the durability.
    fn result(&self) -> PyResult<Operation> {
        let (ack, engine) = self.0.get()?;
        let ack = ack.clone();
        let errors = self.1.clone();
        Ok(Operation::new(engine, async move {
            let outcome = ack.wait(|ack, cx| Pin::new(ack).poll(cx)).await;
            let receipt = outcome.map_err(|error| errors.of_publish(error))?;
            Ok((
                receipt.shard,
                receipt.offset,
                receipt.duplicate,
                receipt.version.to_string(),
                match receipt.reached {
                    Reached::InMemory => "memory",
                    Reached::Synced => "synced",
                    Reached::Quorum => "quorum",
                },
            ))
        }))
    }
}
