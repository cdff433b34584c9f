//! The state of a client, and its changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use felix_client::ClientState;
use pyo3::prelude::*;
use tokio::sync::Mutex;

use crate::engine::{Engine, Local};
use crate::errors::ClosedError;
use crate::operation::Operation;

/// The fields of `felix.ClientState`, in their order.
pub(crate) type Fields = (
    bool,
    Shards,
    Option<f64>,
    u64,
    u64,
    Shards,
    Parents,
    Rates,
    u64,
    u64,
);

type Shards = BTreeMap<String, Vec<u32>>;
type Rates = BTreeMap<String, BTreeMap<&'static str, u64>>;
type Parents = BTreeMap<String, BTreeMap<u32, u32>>;

pub(crate) fn fields(state: ClientState) -> Fields {
    let slow_tcp = state.slow_tcp.into_iter().map(|(address, found)| {
        let rates = [
            ("udp_bytes_per_second", found.udp_bytes_per_second),
            ("tcp_bytes_per_second", found.tcp_bytes_per_second),
        ];
        (address, rates.into())
    });
    (
        state.is_connected,
        state.unreachable_shards,
        state.round_trip.map(|time| time.as_secs_f64()),
        state.reconnects,
        state.unacknowledged_bytes,
        state.waiting_for_transactions,
        state.waiting_for_parents,
        slow_tcp.collect(),
        state.dropped_records,
        state.unknown_records,
    )
}

#[pyclass(frozen, module = "felix._native")]
pub(crate) struct StateChanges(Local<Arc<Mutex<felix_client::StateChanges>>>);

impl StateChanges {
    pub(crate) fn new(changes: felix_client::StateChanges, engine: &Arc<Engine>) -> Self {
        Self(Local::new(Arc::new(Mutex::new(changes)), engine))
    }
}

#[pymethods]
impl StateChanges {
    fn receive(&self) -> PyResult<Operation> {
        let (changes, engine) = self.0.get()?;
        let changes = changes.clone();
        Ok(Operation::new(engine, async move {
            let state = changes.lock().await.next().await;
            state
                .map(fields)
                .ok_or_else(|| ClosedError::new_err("the client is closed"))
        }))
    }
}
