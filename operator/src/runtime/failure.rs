//! Collects the failures of a reconcile's steps. A failure stops no independent step, and the status or an event reports it.

use std::time::Duration;

use felix_crds::Reason;
use kube::{Resource, runtime::controller::Action};

use crate::runtime::{
    context::Context,
    controllers::{RECONCILE_TIMEOUT, with_timeout},
    retry::ReconcileError,
};

/// Timeout for writing a failure into the status.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a reconcile cannot reach the desired state, in the form of a condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Obstacle {
    /// The reason of the condition.
    pub(crate) reason: Reason,
    /// The cause and the remedy.
    pub(crate) message: String,
}

impl From<&ReconcileError> for Obstacle {
    fn from(error: &ReconcileError) -> Self {
        Self {
            reason: error.reason(),
            message: error.to_string(),
        }
    }
}

/// The errors of the steps of one reconcile.
#[derive(Debug, Default)]
pub(crate) struct Failures(Vec<ReconcileError>);

impl Failures {
    /// Returns the value of a step, or records its error and returns `None`.
    ///
    /// # Errors
    /// A race with another writer. The reconcile must end then, because what it has read is stale.
    pub(crate) fn record<T>(
        &mut self,
        result: Result<T, impl Into<ReconcileError>>,
    ) -> Result<Option<T>, ReconcileError> {
        match result.map_err(Into::into) {
            Ok(value) => Ok(Some(value)),
            Err(error) if error.is_race() => Err(error),
            Err(error) => {
                self.0.push(error);
                Ok(None)
            }
        }
    }

    /// Joins all messages, beginning with that of `other`. The reason is that of the first.
    pub(crate) fn obstacle(&self, other: Option<Obstacle>) -> Option<Obstacle> {
        let all = other.into_iter().chain(self.0.iter().map(Obstacle::from));
        all.reduce(|first, next| Obstacle {
            reason: first.reason,
            message: format!("{}. {}", first.message, next.message),
        })
    }

    /// The result of a reconcile that has written these failures into the status.
    ///
    /// # Errors
    /// The first failure, so that it is counted and retried.
    pub(crate) fn into_result(self, requeue: Duration) -> Result<Action, ReconcileError> {
        match self.0.into_iter().next() {
            None => Ok(Action::requeue(requeue)),
            Some(error) => Err(ReconcileError::Reported {
                error: Box::new(error),
                requeue,
            }),
        }
    }
}

/// Runs the steps of a reconcile with a timeout. If they end before the status is written, `report` writes the cause. If that
/// fails too, an event reports it.
///
/// # Errors
/// The error of the steps.
pub(crate) async fn reporting<K, F>(
    context: &Context,
    object: &K,
    steps: impl Future<Output = Result<Action, ReconcileError>>,
    report: impl FnOnce(Obstacle) -> F,
) -> Result<Action, ReconcileError>
where
    K: Resource<DynamicType = ()>,
    F: Future<Output = Result<(), ReconcileError>>,
{
    let error = match with_timeout(RECONCILE_TIMEOUT, steps).await {
        Err(error) if !error.is_race() && !matches!(error, ReconcileError::Reported { .. }) => error,
        result => return result,
    };
    let reported = with_timeout(REPORT_TIMEOUT, report(Obstacle::from(&error))).await;
    if reported.is_err_and(|again| !again.is_race()) {
        let note = format!("the status is out of date, because the operator cannot write it: {error}");
        let event = context.events.warning(object, "StatusNotWritten", note);
        // The API server may not respond at all. Only the log has the error then.
        let _ = tokio::time::timeout(REPORT_TIMEOUT, event).await;
    }
    Err(error)
}
