// cargo run -p guides publish
use std::error::Error;

use felix_client::{Client, Record};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let publisher = client.publisher("purchases").open().await?;

    let record = Record::new("two beers").key("table-4").header("waiter", "7");
    let ack = publisher.send(record).await?;
    let receipt = ack.await?; // waits until the record is stored
    println!("stored at offset {} of shard {}", receipt.offset, receipt.shard);

    for number in 0..10_000 {
        let _ack = publisher.send(Record::new(format!("purchase {number}"))).await?;
    }
    publisher.close().await?; // waits for all acks, and fails if a record has failed
    println!("stored 10000 more");
    client.close().await;
    Ok(())
}
