//! The test that `docs/src/testing.md` shows.

use std::error::Error;

use felix_broker::{EmbeddedConfig, StreamSpec, embedded};
use felix_client::{Client, Delivery, Record};

#[tokio::test]
async fn an_order_arrives() -> Result<(), Box<dyn Error>> {
    let broker = embedded(EmbeddedConfig::default()).await?;
    broker.create_stream("orders", StreamSpec::default()).await?;
    let builder = Client::builder(&broker.addr().to_string());
    let client = builder.ca_pem(broker.ca_pem()).connect().await?;

    let mut orders = client.subscribe("orders").open().await?;
    let publisher = client.publisher("orders").open().await?;
    publisher.send(Record::new("two beers")).await?.await?;

    let delivery = orders.next().await?;
    assert!(matches!(delivery, Some(Delivery::Record(order)) if order.value == "two beers"));
    Ok(())
}

#[test]
fn the_manual_shows_this_test() {
    let page = include_str!("../../../docs/src/testing.md");
    let (_, rest) = page.split_once("```rust,ignore\n").unwrap();
    let (shown, _) = rest.split_once("```").unwrap();
    assert!(include_str!("testing.rs").contains(shown));
}
