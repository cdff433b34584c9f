//! Steps of a reconcile that fail. They stop no independent step, and the object's status or an event names them.

use std::time::Duration;

use kube::{Resource, runtime::controller::Action};

use crate::runtime::{
    context::Context,
    controllers::{TIME_LIMIT, within},
    retry::ReconcileError,
};

/// How long it may take to write a failure into the status.
const REPORT_LIMIT: Duration = Duration::from_secs(10);

/// Something that keeps the operator from going on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Obstacle {
    /// In one word.
    pub(crate) reason: &'static str,
    /// What and what to do.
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
    /// Records the error of a step, and returns `None` then.
    ///
    /// # Errors
    /// A race, after which no step may go on with what was read.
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

    /// All messages, beginning with that of `other`, under the first reason.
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

/// Runs the steps of a reconcile within the time limit. If they end before the status is written, `report` writes why. If that
/// fails too, an event says so.
///
/// # Errors
/// That of the steps.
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
    let error = match within(TIME_LIMIT, steps).await {
        Err(error) if !error.is_race() && !matches!(error, ReconcileError::Reported { .. }) => error,
        result => return result,
    };
    let reported = within(REPORT_LIMIT, report(Obstacle::from(&error))).await;
    if reported.is_err_and(|again| !again.is_race()) {
        let note = format!("the status is out of date, because the operator cannot write it: {error}");
        let event = context.events.warning(object, "StatusNotWritten", note);
        // The API server may not answer at all. The log has the error then.
        let _ = tokio::time::timeout(REPORT_LIMIT, event).await;
    }
    Err(error)
}
