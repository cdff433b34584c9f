//! The address at which clients are told to reach a broker.

use felix_broker::settings::Settings;
use serde_json::json;

use super::client::broker_of;

#[tokio::test]
async fn a_broker_without_peers_tells_its_advertised_address() {
    let advertise = |settings: &mut Settings| {
        settings.kafka_advertised_address = Some("localhost:19092".to_owned());
    };
    let (_broker, mut kafka) = broker_of(advertise, json!({})).await;
    let told = kafka.metadata().await.brokers.remove(0);
    assert_eq!((told.host.as_str(), told.port), ("localhost", 19092));
}
