//! Subscriptions end after what was stored at their opening: directly and forwarded, and across failovers.

use felix_client::Start;
use serde_json::json;

use super::test_cluster::TestCluster;
use crate::{
    catching_up::{Readers, to_the_end},
    support::{STREAM, publish, within},
};

async fn through_a_failover(cluster: TestCluster) {
    // More than a subscription's credit, so that it has to go on at the next leader.
    const RECORDS: u64 = 600;
    let mut cluster = cluster.with_three_brokers().await;
    for (stream, class, shards) in [
        ("prices", "memory", 3),
        ("ledger", "quorum", 3),
        (STREAM, "quorum", 1),
    ] {
        cluster
            .put_stream(0, stream, json!({"class": class, "shards": shards}))
            .await;
    }
    let leader = cluster.stable_leaders(STREAM).await[0];
    let builder = cluster[(leader + 1) % 3].client_builder();
    let client = within(builder.unread_bytes(1 << 20).connect()).await.unwrap();
    Readers::open(&client, "prices", false).await.check().await;
    let readers = Readers::open(&client, "ledger", true).await;
    publish(&client, 0..RECORDS, 4 << 10).await;
    let ending = client.subscribe(STREAM).start(Start::Earliest).until_end();
    let before = within(ending.clone().open()).await.unwrap();
    cluster.kill(leader).await;
    // A new leader counts all that the former one has acknowledged.
    let after = within(ending.start(Start::Offset(0)).open()).await.unwrap();
    publish(&client, RECORDS..RECORDS + 10, 8).await;
    readers.check().await;
    for mut subscription in [before, after] {
        assert!(to_the_end(&mut subscription).await.into_iter().eq(0..RECORDS));
    }
}

#[tokio::test]
async fn at_the_leaders() {
    through_a_failover(TestCluster::new()).await;
}

#[tokio::test]
async fn through_forwarding() {
    through_a_failover(TestCluster::new().without_direct_routes()).await;
}
