// cargo run -p guides keys
use std::error::Error;

use felix_client::{Client, Delivery, ErrorKind};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let chat = client.subscribe("chat").key("lobby").prefix("room.7.");
    let mut chat = chat.until_end().open().await?;
    loop {
        match chat.next().await {
            Ok(Some(Delivery::Record(record))) => {
                let key = record.key.unwrap_or_default();
                println!("{}: {}", str::from_utf8(&key)?, str::from_utf8(&record.value)?);
            }
            Ok(Some(Delivery::Gap(gap))) => println!("{gap}"),
            Ok(None) => break,
            Err(error) if error.kind() == ErrorKind::Retry => eprintln!("{error}"), // such as a broker that is away
            Err(error) => return Err(error.into()),
        }
    }
    client.close().await;
    Ok(())
}
