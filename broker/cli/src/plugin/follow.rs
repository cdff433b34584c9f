//! Polls Kubernetes until the operator has done something, and tells the user what it waits for.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::{
    exit::{Exit, Failure},
    output,
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) const NOT_REPORTED: &str = "the operator has not reported on the current spec yet";

#[derive(Debug, PartialEq)]
pub(super) enum Step<T> {
    Waiting(String),
    Done(T),
}

/// Repeats `look` until it is done, and prints each new reason for waiting. After `limit`, it fails with the words `unfinished`.
pub(super) async fn follow<T>(
    limit: Option<Duration>,
    unfinished: &str,
    look: impl AsyncFn() -> Result<Step<T>, Failure>,
) -> Result<T, Failure> {
    let polling = async {
        let mut printed = String::new();
        loop {
            let line = match look().await {
                Ok(Step::Done(result)) => return Ok(result),
                Ok(Step::Waiting(line)) => line,
                // The operator goes on when the API server is back.
                Err(failure) if failure.exit == Exit::Retry => failure.message,
                Err(failure) => return Err(failure),
            };
            if line != printed {
                output::note(&line);
                printed = line;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(limit.unwrap_or(Duration::MAX), polling)
        .await
        .map_err(|_| {
            Failure::retry(format!(
                "{unfinished}; `kubectl felix status` shows what it waits for"
            ))
        })?
}
