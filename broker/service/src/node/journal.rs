//! Tells the logs when the upgrade is finalized, and counts the memory of their journal.

use std::time::Duration;

use tokio::time::sleep;

use crate::context::BrokerContext;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Never completes.
pub(crate) async fn manage(context: &BrokerContext) {
    let storage = context.catalogue.streams().storage();
    let finalize = async {
        let mut catalogues = context.catalogue.watch();
        if catalogues
            .wait_for(|catalogue| catalogue.is_finalized())
            .await
            .is_ok()
        {
            while let Err(error) = storage.finalize().await {
                let message =
                    format!("identity.json cannot be written, so the logs hold their formats: {error}");
                context.warn("finalize_logs", message);
                sleep(POLL_INTERVAL).await;
            }
        }
    };
    let count_memory = async {
        loop {
            if let Some(volume) = storage.volume() {
                context
                    .memory
                    .set_log_buffers(volume.journal_status().memory_bytes);
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::join!(finalize, count_memory);
}
