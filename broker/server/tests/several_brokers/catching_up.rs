//! Subscriptions end after what was stored at their opening: directly and forwarded, across failovers, and with released brokers.

use felix_client::{Start, SubscribeError};
use serde_json::json;

use super::{
    records::from_the_start,
    test_cluster::TestCluster,
    versions::{V0_3, broker_of},
};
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

#[tokio::test]
async fn slow_test_with_released_brokers_it_ends_too_and_cannot_tell_otherwise() {
    let Some(released) = broker_of(V0_3) else {
        return;
    };
    let mut cluster = TestCluster::new();
    cluster.program = released;
    let cluster = cluster.with_three_brokers().await;
    let client = cluster[0].client().await;
    for class in ["memory", "durable"] {
        cluster
            .put_stream(0, class, json!({"class": class, "shards": 3}))
            .await;
        let readers = Readers::open(&client, class, class == "durable").await;
        readers.check().await;
    }
    let told = from_the_start(&client, "durable").await.is_caught_up();
    assert!(matches!(told, Err(SubscribeError::CaughtUpUnsupported)));
}
