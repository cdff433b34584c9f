//! Says on standard error when a command waits for an open transaction.

use std::time::Instant;

use felix_client::{TransactionWaits, WaitLog};
use tokio::time::sleep;

use crate::{output, tail::POLL_INTERVAL};

/// Runs `read`, and notes the waits that the client would log. A quiet command passes `None`.
pub(crate) async fn noting<T>(waits: Option<TransactionWaits>, read: impl Future<Output = T>) -> T {
    let mut read = Box::pin(read);
    let Some(waits) = waits else { return read.await };
    let mut log = WaitLog::default();
    loop {
        tokio::select! {
            ended = &mut read => return ended,
            () = sleep(POLL_INTERVAL) => {}
        }
        for wait in waits.all() {
            if log.admit(&wait, Instant::now()) {
                output::note(&wait.to_string());
            }
        }
    }
}
