//! What only the plugin can meet. The other files run it beside `felix`.

use crate::support::Broker;

#[tokio::test]
async fn a_pod_that_gives_no_result_leaves_a_publish_unknown() {
    let broker = Broker::start().await;
    broker.plugin_with("/no/such", "publish orders one").ends(4).await;
    broker.plugin_with("/no/such", "tail orders").ends(3).await;
}
