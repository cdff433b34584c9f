//! Subscribes to one room of a chat. The broker sends nothing of the other rooms.
//!
//!     felix streams create chat
//!     cargo run --package patterns --bin keys

use std::{env, error::Error};

use felix_client::{Client, Delivery, Record};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let address = env::var("FELIX_ADDRESS").unwrap_or_else(|_| "localhost:5000".to_owned());
    let ca = env::var("FELIX_CA").unwrap_or_else(|_| "felix-data/tls/ca.crt".to_owned());
    let client = Client::builder(&address).ca_file(ca).connect().await?;

    let mut room = client.subscribe("chat").prefix("room.7.").open().await?;

    let publisher = client.publisher("chat").open().await?;
    for (key, text) in [
        ("room.7.ann", "hello"),
        ("room.8.bob", "psst"),
        ("room.7.eve", "bye"),
    ] {
        publisher.send(Record::new(text).key(key)).await?.await?;
    }

    for _ in 0..2 {
        match room.next().await? {
            Some(Delivery::Record(record)) => println!("read {:?}", record.value),
            Some(Delivery::Gap(gap)) => eprintln!("{gap}"),
            None => break,
        }
    }
    client.close().await;
    Ok(())
}
