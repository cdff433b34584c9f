//! A job, which any thread may settle once.

use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use felix_client::SettleError;
use pyo3::prelude::*;

use crate::engine::{Engine, Local, duration};
use crate::errors;
use crate::shared::lock;

/// The methods that settle it return `false` if it was settled before.
#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Job(Local<Mutex<Option<felix_client::Job>>>);

impl Job {
    pub(crate) fn new(job: felix_client::Job, engine: &Arc<Engine>) -> Self {
        Self(Local::new(Mutex::new(Some(job)), engine))
    }

    fn settle(&self, settle: impl FnOnce(felix_client::Job)) -> PyResult<bool> {
        let (job, engine) = self.0.get()?;
        let job = lock(job).take();
        Ok(job.map(|job| engine.enter(|| settle(job))).is_some())
    }

    /// After an error the job is not settled.
    fn try_settle(
        &self,
        settle: impl FnOnce(felix_client::Job) -> Result<(), SettleError>,
    ) -> PyResult<bool> {
        let (job, engine) = self.0.get()?;
        let mut job = lock(job);
        let Some(unsettled) = job.take() else {
            return Ok(false);
        };
        let Err(error) = engine.enter(|| settle(unsettled)) else {
            return Ok(true);
        };
        let raised = errors::of_settle(&error);
        *job = Some(error.into_job());
        Err(raised)
    }
}

#[pymethods]
impl Job {
    fn ack(&self) -> PyResult<bool> {
        self.settle(felix_client::Job::ack)
    }

    fn nack(&self, delay: Option<f64>) -> PyResult<bool> {
        self.settle(|job| match delay {
            Some(delay) => job.nack_after(duration(delay)),
            None => job.nack(),
        })
    }

    fn nack_with_reason(&self, reason: &str) -> PyResult<bool> {
        self.settle(|job| job.nack_with_reason(reason))
    }

    fn release(&self) -> PyResult<bool> {
        self.settle(felix_client::Job::release)
    }

    /// `until` counts nanoseconds since 1970.
    fn postpone(&self, until: u64) -> PyResult<bool> {
        self.try_settle(|job| job.postpone(UNIX_EPOCH + Duration::from_nanos(until)))
    }

    fn reject(&self, reason: &str) -> PyResult<bool> {
        self.try_settle(|job| job.reject(reason))
    }

    /// After an error the job is not settled.
    fn reply(&self, value: &[u8]) -> PyResult<bool> {
        let (job, engine) = self.0.get()?;
        let mut job = lock(job);
        let Some(request) = job.take() else {
            return Ok(false);
        };
        let Err(error) = engine.enter(|| request.reply(value)) else {
            return Ok(true);
        };
        let raised = errors::of_reply(&error);
        *job = Some(error.into_job());
        Err(raised)
    }

    fn extend(&self, time: f64) -> PyResult<()> {
        let (job, engine) = self.0.get()?;
        if let Some(job) = &*lock(job) {
            engine.enter(|| job.extend(duration(time)));
        }
        Ok(())
    }
}
