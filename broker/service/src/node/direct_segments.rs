//! Allows the logs to begin direct segments if the memory budget has room for their buffers, and counts those.

use std::time::Duration;

use felix_log::Volume;
use tokio::time::sleep;

use crate::{base::memory::shares, context::BrokerContext};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Never completes.
pub(crate) async fn manage(context: &BrokerContext) {
    let is_allowed = shares::DIRECT_BUFFERS.of(context.memory.budget()) >= Volume::DIRECT_BUFFER_BYTES;
    loop {
        if let Some(volume) = context.catalogue.streams().storage().volume() {
            if is_allowed {
                volume.allow_direct_segments();
            } else if volume.wants_direct_segments() {
                context.metrics.log.direct_segments_withheld.set(1);
            }
            if volume.has_direct_buffers() {
                context.memory.set_log_buffers(Volume::DIRECT_BUFFER_BYTES);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
