//! Subscriptions with key filters get all matching records of a quorum stream, directly and forwarded, while its leaders fail.

use serde_json::json;

use super::site::Site;
use crate::{key_filters::Comparison, support::STREAM};

async fn compare_through_failovers(site: Site) {
    let mut site = site.with_three_brokers().await;
    site.put_stream(0, STREAM, json!({"class": "quorum", "shards": 3}))
        .await;
    site.stable_leaders(STREAM).await;
    let client = site[0].client().await;
    let mut comparison = Comparison::start(&client, &[client.subscribe(STREAM)]).await;
    comparison.run(10).await;
    site.kill(1).await;
    comparison.run(10).await;
    site.start(1).await;
    site.until_fully_replicated().await;
    site.stop(2).await;
    comparison.run(10).await;
    assert_eq!(comparison.check().await, 0);
}

#[tokio::test]
async fn at_the_leaders() {
    compare_through_failovers(Site::new()).await;
}

#[tokio::test]
async fn through_forwarding() {
    compare_through_failovers(Site::new().without_direct_routes()).await;
}
