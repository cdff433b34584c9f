// cargo run -p guides batch
use std::error::Error;

use felix_client::{Client, Record};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let publisher = client.publisher("ledger").open().await?;

    let mut batch = publisher.batch();
    batch.push(&Record::new("debit cash 20").key("transfer-81"))?;
    batch.push(&Record::new("credit savings 20").key("transfer-81"))?;
    let ack = publisher.send_batch(batch).await?;
    println!("both records are stored, from offset {} on", ack.await?.offset);

    publisher.close().await?;
    client.close().await;
    Ok(())
}
