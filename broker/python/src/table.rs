//! A table and its changes. The Rust client's task keeps it current, so no lookup waits.

use std::sync::Arc;

use felix_client::{Reached, Receipt, TableBuilder, TableError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyTuple};

use crate::delivery::{Entry, gap_fields};
use crate::engine::{Engine, Local};
use crate::errors::StreamErrors;
use crate::operation::Operation;

/// The arguments of `Client.table`.
#[derive(FromPyObject)]
#[pyo3(from_item_all)]
pub(crate) struct Options {
    keys: Vec<Vec<u8>>,
    prefixes: Vec<Vec<u8>>,
    max_bytes: u64,
    max_queued_bytes: u64,
}

impl Options {
    pub(crate) fn apply(self, builder: TableBuilder) -> TableBuilder {
        let builder = builder
            .max_bytes(self.max_bytes)
            .max_queued_bytes(self.max_queued_bytes);
        let builder = self.keys.into_iter().fold(builder, TableBuilder::key);
        self.prefixes.into_iter().fold(builder, TableBuilder::prefix)
    }
}

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Table(Local<felix_client::Table>, StreamErrors);

impl Table {
    pub(crate) fn new(table: felix_client::Table, errors: StreamErrors, engine: &Arc<Engine>) -> Self {
        Self(Local::new(table, engine), errors)
    }

    fn read<T>(&self, read: impl FnOnce(&felix_client::Table) -> Result<T, TableError>) -> PyResult<T> {
        let (table, _) = self.0.get()?;
        read(table).map_err(|error| self.1.of_table(error))
    }

    fn wrap(&self, changes: felix_client::Changes) -> PyResult<Changes> {
        let (_, engine) = self.0.get()?;
        Ok(Changes(Local::new(Arc::new(changes), engine), self.1.clone()))
    }
}

#[pymethods]
impl Table {
    fn get<'py>(&self, py: Python<'py>, key: &[u8]) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let value = self.read(|table| table.get(key))?;
        Ok(value.map(|value| PyBytes::new(py, &value)))
    }

    fn entry(&self, key: &[u8]) -> PyResult<Entry> {
        self.read(|table| table.entry(key)).map(Entry)
    }

    fn wait_until_current(&self) -> PyResult<Operation> {
        let (table, engine) = self.0.get()?;
        let table = table.clone();
        let errors = self.1.clone();
        Ok(Operation::reading(engine, &self.1, async move {
            let waited = table.wait_until_current().await;
            waited.map_err(|error| errors.of_table(error))
        }))
    }

    fn wait_for(&self, shard: u32, offset: u64) -> PyResult<Operation> {
        let (table, engine) = self.0.get()?;
        let table = table.clone();
        let errors = self.1.clone();
        // Python's receipts do not tell the durability, and the table does not ask for it.
        let reached = Reached::Synced;
        Ok(Operation::reading(engine, &self.1, async move {
            let waited = table
                .wait_for(Receipt::of_any_stream(shard, offset, reached))
                .await;
            waited.map_err(|error| errors.of_table(error))
        }))
    }

    fn partitioner_warning(&self) -> PyResult<Option<String>> {
        let (table, _) = self.0.get()?;
        Ok(table.partitioner_warning())
    }

    fn count(&self) -> PyResult<usize> {
        self.read(felix_client::Table::len)
    }

    fn snapshot<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        to_dict(py, &self.read(felix_client::Table::snapshot)?)
    }

    fn changes(&self) -> PyResult<Changes> {
        self.wrap(self.read(felix_client::Table::changes)?)
    }

    fn watch<'py>(&self, py: Python<'py>) -> PyResult<(Bound<'py, PyDict>, Changes)> {
        let (snapshot, changes) = self.read(felix_client::Table::watch)?;
        Ok((to_dict(py, &snapshot)?, self.wrap(changes)?))
    }

    fn is_following(&self) -> PyResult<bool> {
        let (table, _) = self.0.get()?;
        Ok(table.is_following())
    }

    fn is_rebuilding(&self) -> PyResult<bool> {
        let (table, _) = self.0.get()?;
        Ok(table.is_rebuilding())
    }

    fn gaps<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyTuple>>> {
        let (table, _) = self.0.get()?;
        table.gaps().iter().map(|gap| gap_fields(py, gap)).collect()
    }

    fn close(&self) -> PyResult<()> {
        let (table, _) = self.0.get()?;
        table.close();
        Ok(())
    }
}

fn to_dict<'py, B: AsRef<[u8]>>(py: Python<'py>, entries: &[(B, B)]) -> PyResult<Bound<'py, PyDict>> {
    let dict = PyDict::new(py);
    for (key, value) in entries {
        dict.set_item(key.as_ref(), value.as_ref())?;
    }
    Ok(dict)
}

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Changes(Local<Arc<felix_client::Changes>>, StreamErrors);

#[pymethods]
impl Changes {
    /// Fails with `ClosedError` if no change follows.
    fn receive(&self) -> PyResult<Operation> {
        let (changes, engine) = self.0.get()?;
        let changes = changes.clone();
        let errors = self.1.clone();
        Ok(Operation::reading(engine, &self.1, async move {
            let next = changes.next().await.map_err(|error| errors.of_table(error))?;
            next.map(Change)
                .ok_or_else(|| errors.closed(&"the changes, their table or its client are closed"))
        }))
    }

    /// The next change, if one is queued. That saves the operation for most changes.
    fn try_receive(&self) -> PyResult<Option<Change>> {
        let (changes, _) = self.0.get()?;
        Ok(changes.next_buffered().map(Change))
    }

    fn close(&self) -> PyResult<()> {
        let (changes, _) = self.0.get()?;
        changes.close();
        Ok(())
    }
}

/// Python gets the fields of `felix.Change`.
struct Change(felix_client::Change);

impl<'py> IntoPyObject<'py> for Change {
    type Target = PyTuple;
    type Output = Bound<'py, PyTuple>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Self::Output> {
        let change = &self.0;
        (
            &*change.key,
            change.value.as_deref(),
            change.previous.as_deref(),
            change.after_gap,
        )
            .into_pyobject(py)
    }
}
