//! Keeps the size of this broker's volume in the catalogue while the cluster has teams.

use std::time::Duration;

use tokio::time::sleep;

use crate::context::BrokerContext;

/// A volume can be enlarged while the broker runs, and nothing announces that.
const INTERVAL: Duration = Duration::from_secs(1);

/// This broker's node id, and the bytes of its file system.
pub fn measure(context: &BrokerContext) -> (u64, u64) {
    let node_id = context.cluster.as_ref().map_or(0, |cluster| cluster.node_id);
    (node_id, context.catalogue.streams().storage().space().size)
}

/// Never completes.
pub(crate) async fn run(context: &BrokerContext) {
    if let Some(cluster) = &context.cluster {
        cluster.status.until_serving().await;
    }
    let mut catalogues = context.catalogue.watch();
    loop {
        catalogues
            .wait_for(|catalogue| !catalogue.teams().teams.is_empty())
            .await
            .ok();
        let (node_id, size) = measure(context);
        if context.catalogue.current().lacks_volume(node_id, size) {
            let recorded = context.catalogue.change(|next| {
                next.record_volume(node_id, size);
                Ok(())
            });
            if let Err(error) = recorded.await {
                let message = format_args!("the size of the volume is not recorded yet: {error}");
                context.warnings.warn("volume_size", message);
            }
        }
        sleep(INTERVAL).await;
    }
}
