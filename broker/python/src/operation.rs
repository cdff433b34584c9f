//! A call that may have to wait. The blocking interface waits for it, and the asyncio interface polls it.
//!
//! An operation advances only while its caller waits or polls, and its result goes straight to that caller. So it is as safe to
//! cancel as the Rust future in it.

use std::pin::Pin;
use std::sync::{Arc, Mutex};

use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;

use crate::engine::{Engine, Local};
use crate::errors::{StreamErrors, of_timeout};
use crate::shared::lock;

/// Makes the Python value of a result. That needs the GIL, which a blocking wait does not hold.
type Output = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

type Pending = Local<Pin<Box<dyn Future<Output = Output> + Send>>>;

#[pyclass(frozen, generic, module = "felix._native")]
pub(crate) struct Operation {
    pending: Mutex<Option<Pending>>,
    reader: Option<StreamErrors>,
}

/// Tells an event loop that an operation should be polled again.
#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Waker(pub(crate) std::task::Waker);

impl Operation {
    pub(crate) fn new<T>(
        engine: &Arc<Engine>,
        future: impl Future<Output = PyResult<T>> + Send + 'static,
    ) -> Self
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        let converting = async move {
            let result = future.await;
            Box::new(move |py: Python<'_>| result?.into_py_any(py)) as Output
        };
        Self {
            pending: Mutex::new(Some(Local::new(Box::pin(converting), engine))),
            reader: None,
        }
    }

    /// Like [`Self::new`], for a call that an open transaction may hold up.
    pub(crate) fn reading<T>(
        engine: &Arc<Engine>,
        reader: &StreamErrors,
        future: impl Future<Output = PyResult<T>> + Send + 'static,
    ) -> Self
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        Self {
            reader: Some(reader.clone()),
            ..Self::new(engine, future)
        }
    }

    /// Takes the future out, so that the lock is free while signal handlers run.
    fn take(&self) -> PyResult<Pending> {
        let pending = lock(&self.pending).take();
        pending.ok_or_else(|| PyRuntimeError::new_err("the operation has ended"))
    }
}

#[pymethods]
impl Operation {
    /// Blocks for at most `timeout` seconds. A timeout or a signal cancels the operation.
    fn wait(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<Py<PyAny>> {
        let mut pending = self.take()?;
        let (future, engine) = pending.get_mut()?;
        match engine.wait(py, timeout, future)? {
            Some(output) => output(py),
            None => Err(self.timeout_error(timeout.unwrap_or_default())),
        }
    }

    /// The exception for a timeout of this many seconds. It has the reason only until the operation is cancelled.
    fn timeout_error(&self, timeout: f64) -> PyErr {
        of_timeout(timeout, self.reader.as_ref())
    }

    /// Returns the result in a tuple. Without a result, `waker` is woken when another poll is worthwhile.
    fn poll(&self, py: Python<'_>, waker: &Waker) -> PyResult<Option<(Py<PyAny>,)>> {
        let mut pending = self.take()?;
        let (future, engine) = pending.get_mut()?;
        match engine.poll(future, &waker.0) {
            Some(output) => Ok(Some((output(py)?,))),
            None => {
                *lock(&self.pending) = Some(pending);
                Ok(None)
            }
        }
    }

    /// Drops the future now. The traceback of an exception may keep this object for a long time.
    fn cancel(&self) {
        drop(self.take());
    }
}
