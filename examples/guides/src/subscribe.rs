// cargo run -p guides subscribe
use std::error::Error;

use felix_client::{Client, Delivery, ErrorKind, Record, Start};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let mut news = client.subscribe("news").start(Start::Earliest).open().await?;
    let publisher = client.publisher("news").open().await?;
    publisher.send(Record::new("closing time")).await?.await?;

    loop {
        match news.next().await {
            Ok(Some(Delivery::Record(record))) => {
                println!("{} {}", record.offset, str::from_utf8(&record.value)?);
                if record.value == "closing time" {
                    break;
                }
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
