// cargo run -p guides ids
use std::error::Error;

use felix_client::{Client, Record};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    // The second publisher stands for the same program after a restart.
    for _ in 0..2 {
        let publisher = client.publisher("tickets").open().await?;
        let ack = publisher
            .send_with_id("order-17", Record::new("two seats"))
            .await?;
        let receipt = ack.await?;
        let outcome = if receipt.duplicate {
            "duplicate of"
        } else {
            "stored at"
        };
        println!("{outcome} offset {}", receipt.offset);
        publisher.close().await?;
    }
    client.close().await;
    Ok(())
}
