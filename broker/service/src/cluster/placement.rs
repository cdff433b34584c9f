//! Finds the brokers that get no new shards.

use std::time::Duration;

use tokio::time;

use super::Cluster;
use crate::peers::replication::TICK;

/// How long a new stream waits for a broker that has just joined or restarted, or that stalls. Memory shards never move, so a stream
/// that avoids such a broker stays unbalanced. The operator creates streams as soon as the last broker has joined.
/// Its requests time out after 5 s.
const WAIT_FOR_BROKERS: Duration = Duration::from_secs(3);

/// The members without heartbeats. If a change `adds_shards`, this first gives them a moment to be heard.
pub(crate) async fn brokers_to_avoid(cluster: Option<&Cluster>, adds_shards: bool) -> Vec<u64> {
    let Some(cluster) = cluster else {
        return Vec::new();
    };
    if adds_shards {
        let until_all_are_heard = async {
            while awaits_a_broker(cluster) {
                time::sleep(TICK).await;
            }
        };
        time::timeout(WAIT_FOR_BROKERS, until_all_are_heard).await.ok();
    }
    let catalogue = cluster.catalogue();
    let members = catalogue.members().keys().copied();
    members
        .filter(|node_id| !cluster.replication.is_alive(*node_id))
        .collect()
}

/// Whether a member that should take shards has not recorded its start yet, or sends no heartbeats.
fn awaits_a_broker(cluster: &Cluster) -> bool {
    let catalogue = cluster.catalogue();
    catalogue.members().iter().any(|(node_id, member)| {
        let is_expected = !member.silent && !member.draining;
        is_expected && (member.boot_id == 0 || !cluster.replication.is_alive(*node_id))
    })
}
