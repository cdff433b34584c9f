//! Allows the logs to begin direct segments. Release 0.2.0 cannot read those, so the first log that wants one finalizes the upgrade.

use std::time::Duration;

use felix_log::Volume;
use tokio::time::sleep;

use crate::{base::memory::shares, cluster::upgrade_gate::Feature, context::BrokerContext};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Never completes.
pub(crate) async fn manage(context: &BrokerContext) {
    loop {
        if let Some(volume) = context.catalogue.streams().storage().volume() {
            allow_if_possible(context, volume).await;
            if volume.has_direct_buffers() {
                context.memory.set_log_buffers(Volume::DIRECT_BUFFER_BYTES);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn allow_if_possible(context: &BrokerContext, volume: &Volume) {
    let gate = &context.upgrade_gate;
    let is_wanted = volume.wants_direct_segments();
    let is_allowed = shares::DIRECT_BUFFERS.of(context.memory.budget()) >= Volume::DIRECT_BUFFER_BYTES
        && if is_wanted {
            // If the upgrade cannot be finalized, the logs keep the older format, and a metric says so.
            gate.finalize_upgrade(Feature::DirectSegments).await.is_ok()
        } else {
            gate.is_finalized(Feature::DirectSegments)
        };
    if is_allowed {
        volume.allow_direct_segments();
    }
    let withheld = &context.metrics.log.direct_segments_withheld;
    withheld.set(i64::from(is_wanted && !is_allowed));
}
