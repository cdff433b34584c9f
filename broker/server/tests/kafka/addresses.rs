//! The address at which clients are told to reach a broker.

use felix_broker::settings::Settings;
use serde_json::json;

use super::client::{Kafka, broker_of, tcp};
use crate::authentication::setup::start;

#[tokio::test]
async fn a_broker_without_peers_tells_its_advertised_address() {
    let advertise = |settings: &mut Settings| {
        settings.kafka_advertised_address = Some("localhost:19092".to_owned());
    };
    let (_broker, mut kafka) = broker_of(advertise, json!({})).await;
    let told = kafka.metadata().await.brokers.remove(0);
    assert_eq!((told.host.as_str(), told.port), ("localhost", 19092));
}

#[tokio::test]
async fn a_plain_port_on_loopback_is_not_told_as_the_advertised_host() {
    let advertise = |settings: &mut Settings| settings.advertised_host = Some("felix.test".to_owned());
    let (broker, mut kafka) = broker_of(advertise, json!({})).await;
    let told = kafka.metadata().await.brokers.remove(0);
    let port = broker.kafka_addr().unwrap().port();
    assert_eq!((told.host.as_str(), told.port), ("127.0.0.1", port.into()));
}

#[tokio::test]
async fn its_own_certificate_has_the_host_that_it_tells() {
    for host in ["felix.test", "192.0.2.7"] {
        let broker = start(|config| {
            config.settings.kafka_bind = Some(([127, 0, 0, 1], 0).into());
            config.settings.kafka_advertised_address = Some(format!("{host}:19092"));
        })
        .await;
        let socket = tcp(broker.kafka_addr().unwrap()).await;
        let mut kafka = Kafka::handshake(socket, broker.ca_pem(), host).await.unwrap();
        assert_eq!(kafka.metadata().await.brokers[0].host.as_str(), host);
    }
}
