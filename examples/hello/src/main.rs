//! Publishes a record to the stream `orders` and reads it back.

use std::{env, error::Error, time::Duration};

use felix_client::{Client, Delivery, Record, Start};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // In a pod beside the FelixCluster `demo`, its Service answers to its name. Elsewhere, these variables say where to look.
    let address = env::var("FELIX_ADDRESS").unwrap_or_else(|_| "demo:5000".to_owned());
    let ca = env::var("FELIX_CA").unwrap_or_else(|_| "/etc/felix/ca.crt".to_owned());
    let token = env::var("FELIX_TOKEN_FILE").unwrap_or_else(|_| "/etc/felix/token".to_owned());

    let client = Client::builder(&address)
        .server_name("demo") // a name in the broker's certificate, whatever the address is
        .ca_file(ca)
        .token_file(token) // Kubernetes renews it, and the client follows
        .ready_timeout(Duration::from_secs(300)) // the cluster and the stream may come later than this program
        .connect()
        .await?;

    let mut orders = client.subscribe("orders").start(Start::Latest).open().await?; // registered at the broker when this returns

    let publisher = client.publisher("orders").open().await?;
    let ack = publisher.send(Record::new("two beers").key("table-4")).await?;
    let receipt = ack.await?; // the broker has the record
    println!("stored at offset {} of shard {}", receipt.offset, receipt.shard);

    match orders.next().await? {
        Some(Delivery::Record(record)) => println!("read {:?}", record.value),
        Some(Delivery::Gap(gap)) => println!("{gap}"), // records that this subscription did not get, and why
        None => println!("closed"),
    }
    publisher.close().await?;
    client.close().await;
    Ok(())
}
