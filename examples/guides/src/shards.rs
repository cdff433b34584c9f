// cargo run -p guides shards
use std::error::Error;

use felix_client::{Client, Record};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let publisher = client.publisher("visits").open().await?;
    for user in ["ann", "bob", "ann", "max", "eve", "bob", "ann"] {
        let receipt = publisher.send(Record::new("a visit").key(user)).await?.await?;
        println!("{user}: shard {}, offset {}", receipt.shard, receipt.offset);
    }
    client.close().await;
    Ok(())
}
