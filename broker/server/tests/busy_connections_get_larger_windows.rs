//! A connection that only has publishers and subscriptions open leaves half of the memory for windows to busy ones.

#![allow(clippy::unwrap_used, reason = "a failed expectation is how a test fails")]

use felix_broker::settings::Bytes;

use crate::support::{STREAM, broker_of, client_of, metric, publish_with, read_until, until_metric, within};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_windows_grow_while_records_flow_and_shrink_afterwards() {
    let broker = broker_of(|settings| settings.memory_budget = Some(Bytes(32 << 20)), |_| {}).await;
    let client = client_of(&broker).await;
    let mut subscription = within(client.subscribe(STREAM).open()).await.unwrap();
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let while_quiet = ["send", "receive"].map(|share| {
        let series = format!("felix_memory_used_bytes{{share=\"{share}\"}}");
        (metric(&broker.metrics_text(), &series).unwrap(), series)
    });
    let are_both_large = || {
        let text = broker.metrics_text();
        while_quiet
            .iter()
            .all(|(quiet, series)| metric(&text, series).unwrap() >= 2 * quiet)
    };
    let mut number = 0;
    let flow = async {
        while !are_both_large() {
            publish_with(&publisher, number..number + 1, 32 << 10).await;
            read_until(&mut subscription, number).await;
            number += 1;
        }
    };
    within(flow).await;
    for (quiet, series) in while_quiet {
        until_metric(&broker, &series, |window| window == quiet).await;
    }
    broker.shutdown().await;
}
