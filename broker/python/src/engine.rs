//! The tokio runtime of one client. Python threads block on it or poll within it, and the child of a `fork` is kept from using it.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use tokio::runtime::{Builder, Handle, Runtime};
use tracing::{Dispatch, dispatcher};

use crate::errors::ForkError;

/// A waiting thread checks for signals at this interval, so that Ctrl-C seems to act at once.
const SLICE: Duration = Duration::from_millis(50);

/// A runtime with its thread. Each client has its own, so that the child of a `fork` can connect without any state of its parent.
pub(crate) struct Engine {
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
    handle: Handle,
    log: Dispatch,
    process: u32,
}

impl Engine {
    pub(crate) fn start(log: Dispatch) -> std::io::Result<Arc<Self>> {
        let of_threads = log.clone();
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("felix-client")
            // The log dispatcher stays installed until the thread ends.
            .on_thread_start(move || std::mem::forget(dispatcher::set_default(&of_threads)))
            .enable_all()
            .build()?;
        Ok(Arc::new(Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
            log,
            process: std::process::id(),
        }))
    }

    /// Waits for a future for at most `timeout` seconds, and returns `None` after that. Other threads and signal handlers run meanwhile.
    pub(crate) fn wait<T: Send>(
        &self,
        py: Python<'_>,
        timeout: Option<f64>,
        future: impl Future<Output = T> + Send,
    ) -> PyResult<Option<T>> {
        let mut future = pin!(future);
        // Reacquiring the GIL from a busy thread takes milliseconds, so it is not released if the future is ready.
        if let Some(done) = self.poll(&mut future, Waker::noop()) {
            return Ok(Some(done));
        }
        let begun = Instant::now();
        let timeout = timeout.map_or(Duration::MAX, duration);
        while let Some(left) = timeout.checked_sub(begun.elapsed()) {
            let slice =
                || self.block_on(async { tokio::time::timeout(left.min(SLICE), future.as_mut()).await });
            if let Ok(done) = py.detach(slice) {
                return Ok(Some(done));
            }
            py.check_signals()?;
        }
        Ok(None)
    }

    /// Waits without checking for signals. The caller must have released the GIL.
    pub(crate) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        dispatcher::with_default(&self.log, || self.handle.block_on(future))
    }

    /// Polls a future once, on this thread.
    pub(crate) fn poll<T>(&self, future: impl Future<Output = T>, waker: &Waker) -> Option<T> {
        match self.enter(|| pin!(future).poll(&mut Context::from_waker(waker))) {
            Poll::Ready(done) => Some(done),
            Poll::Pending => None,
        }
    }

    /// Runs code that may start tasks and timers, and write to the log.
    pub(crate) fn enter<T>(&self, code: impl FnOnce() -> T) -> T {
        let _entered = self.handle.enter();
        dispatcher::with_default(&self.log, code)
    }

    fn is_inherited(&self) -> bool {
        self.process != std::process::id()
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        // A plain drop would wait for a DNS lookup that hangs, and hold the GIL meanwhile.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Converts seconds that the Python side has validated. They may be infinite.
pub(crate) fn duration(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
}

/// A value and its engine, usable only in the process that created them. The child of a `fork` lacks the engine's thread and shares its
/// sockets, so it must neither use nor drop them.
pub(crate) struct Local<T>(Option<(T, Arc<Engine>)>);

impl<T> Local<T> {
    pub(crate) fn new(value: T, engine: &Arc<Engine>) -> Self {
        Self(Some((value, engine.clone())))
    }

    pub(crate) fn get(&self) -> PyResult<&(T, Arc<Engine>)> {
        self.0
            .as_ref()
            .filter(|(_, engine)| !engine.is_inherited())
            .ok_or_else(inherited)
    }

    pub(crate) fn get_mut(&mut self) -> PyResult<&mut (T, Arc<Engine>)> {
        self.0
            .as_mut()
            .filter(|(_, engine)| !engine.is_inherited())
            .ok_or_else(inherited)
    }
}

fn inherited() -> PyErr {
    ForkError::new_err(
        "this client was connected before a fork and belongs to the parent; make a new felix.Client in this process",
    )
}

impl<T> Drop for Local<T> {
    fn drop(&mut self) {
        let Some((value, engine)) = self.0.take() else {
            return;
        };
        if engine.is_inherited() {
            std::mem::forget((value, engine));
        } else {
            let _entered = engine.handle.enter();
            drop(value);
        }
    }
}
