//! A job, which any thread may settle once.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, UNIX_EPOCH};

use felix_client::SettleError;
use pyo3::prelude::*;

use crate::engine::{Engine, Local, duration};
use crate::errors;
use crate::shared::lock;

/// How long a nacked last attempt waits for the exception that ends its `with` block. The block itself may be waiting for the dead
/// letter, or for the member to close.
const MAX_WAIT_FOR_REASON: Duration = Duration::from_secs(5);

type Slot = Mutex<Option<felix_client::Job>>;

/// The methods that settle it return `false` if it was settled before.
#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Job(Local<JobState>);

struct JobState {
    unsettled: Slot,
    /// The job between `begin_nack` and `finish_nack`.
    awaiting_reason: OnceLock<Arc<Slot>>,
}

fn nack(job: felix_client::Job, delay: Option<f64>, reason: Option<&str>) {
    match (delay.map(duration), reason) {
        (None, None) => job.nack(),
        (None, Some(reason)) => job.nack_with_reason(reason),
        (Some(delay), None) => job.nack_after(delay),
        (Some(delay), Some(reason)) => job.nack_after_with_reason(delay, reason),
    }
}

fn nack_if_present(slot: &Slot, reason: Option<&str>) {
    let job = lock(slot).take();
    if let Some(job) = job {
        nack(job, None, reason);
    }
}

impl Job {
    pub(crate) fn new(job: felix_client::Job, engine: &Arc<Engine>) -> Self {
        let slots = JobState {
            unsettled: Mutex::new(Some(job)),
            awaiting_reason: OnceLock::new(),
        };
        Self(Local::new(slots, engine))
    }

    fn settle(&self, settle: impl FnOnce(felix_client::Job)) -> PyResult<bool> {
        let (slots, engine) = self.0.get()?;
        let job = lock(&slots.unsettled).take();
        Ok(job.map(|job| engine.enter(|| settle(job))).is_some())
    }

    /// After an error the job is not settled.
    fn try_settle(
        &self,
        settle: impl FnOnce(felix_client::Job) -> Result<(), SettleError>,
    ) -> PyResult<bool> {
        let (slots, engine) = self.0.get()?;
        let mut job = lock(&slots.unsettled);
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

    fn nack(&self, delay: Option<f64>, reason: Option<&str>) -> PyResult<bool> {
        self.settle(|job| nack(job, delay, reason))
    }

    /// Nacks the job, but lets a dead letter wait for the reason that `finish_nack` may bring.
    fn begin_nack(&self, delay: Option<f64>) -> PyResult<bool> {
        let (slots, _) = self.0.get()?;
        self.settle(|job| {
            if !job.is_last_attempt() {
                return nack(job, delay, None);
            }
            job.extend(Duration::MAX);
            let slot = Arc::clone(slots.awaiting_reason.get_or_init(Arc::default));
            *lock(&slot) = Some(job);
            tokio::spawn(async move {
                tokio::time::sleep(MAX_WAIT_FOR_REASON).await;
                nack_if_present(&slot, None);
            });
        })
    }

    fn finish_nack(&self, reason: Option<&str>) -> PyResult<()> {
        let (slots, engine) = self.0.get()?;
        if let Some(slot) = slots.awaiting_reason.get() {
            engine.enter(|| nack_if_present(slot, reason));
        }
        Ok(())
    }

    fn discard(&self) -> PyResult<bool> {
        self.settle(drop)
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
        let (slots, engine) = self.0.get()?;
        let mut job = lock(&slots.unsettled);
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
        let (slots, engine) = self.0.get()?;
        if let Some(job) = &*lock(&slots.unsettled) {
            engine.enter(|| job.extend(duration(time)));
        }
        Ok(())
    }
}
