// cargo run -p guides table
use std::error::Error;

use felix_client::{Client, Record};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let menu = client.table("menu").open().await?; // returns once the table is caught up
    for (item, price) in menu.snapshot()? {
        println!("{} costs {}", str::from_utf8(&item)?, str::from_utf8(&price)?);
    }

    let changes = menu.changes()?;
    let publisher = client.publisher("menu").open().await?;
    publisher.send(Record::new("3").key("tea")).await?.await?;
    publisher.send(Record::deletion("wine")).await?.await?;
    for _ in 0..2 {
        let Some(change) = changes.next().await? else {
            break;
        };
        let item = str::from_utf8(&change.key)?;
        match &change.value {
            Some(price) => println!("{item} now costs {}", str::from_utf8(price)?),
            None => println!("{item} is gone"),
        }
    }
    client.close().await;
    Ok(())
}
