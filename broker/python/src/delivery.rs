//! Turns records, gaps and entries into the fields of `felix.Record`, `felix.Gap` and `felix.Entry`.

use felix_client::{Gap, GapReason, Lost, Nanos, Received};
use pyo3::prelude::*;
use pyo3::types::PyTuple;

/// Python gets whether it is a gap, and its fields.
pub(crate) struct Delivery(pub(crate) felix_client::Delivery);

impl<'py> IntoPyObject<'py> for Delivery {
    type Target = PyTuple;
    type Output = Bound<'py, PyTuple>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Self::Output> {
        match &self.0 {
            felix_client::Delivery::Record(record) => (false, record_fields(py, record)?).into_pyobject(py),
            felix_client::Delivery::Gap(gap) => (true, gap_fields(py, gap)?).into_pyobject(py),
        }
    }
}

/// Python gets its value, its version, the fields of its record, and whether it is after a gap.
pub(crate) struct Entry(pub(crate) felix_client::Entry);

impl<'py> IntoPyObject<'py> for Entry {
    type Target = PyTuple;
    type Output = Bound<'py, PyTuple>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Self::Output> {
        let entry = &self.0;
        let record = entry.record.as_ref().map(|record| record_fields(py, record));
        (
            entry.value.as_deref(),
            entry.version.to_string(),
            record.transpose()?,
            entry.after_gap,
        )
            .into_pyobject(py)
    }
}

pub(crate) fn record_fields<'py>(py: Python<'py>, record: &Received) -> PyResult<Bound<'py, PyTuple>> {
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
        timestamp(py, record.timestamp)?,
        record.deletes,
    )
        .into_pyobject(py)
}

/// Marks a time that `publish` would otherwise refuse, so that a program can copy the record.
fn timestamp(py: Python<'_>, time: Nanos) -> PyResult<Bound<'_, PyAny>> {
    if time.seems_another_unit() {
        return py.import("felix._records")?.call_method1("StoredTime", (time.0,));
    }
    Ok(time.0.into_pyobject(py)?.into_any())
}

pub(crate) fn gap_fields<'py>(py: Python<'py>, gap: &Gap) -> PyResult<Bound<'py, PyTuple>> {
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
