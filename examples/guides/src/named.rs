// cargo run -p guides named
use std::error::Error;

use felix_client::{Client, Delivery, Record, Start};

async fn archive_new_invoices(client: &Client) -> Result<(), Box<dyn Error>> {
    let invoices = client.subscribe("invoices").name("archive");
    let mut invoices = invoices.start(Start::Earliest).until_end().open().await?;
    while let Some(delivery) = invoices.next().await? {
        match delivery {
            Delivery::Record(record) => println!("archived {}", str::from_utf8(&record.value)?),
            Delivery::Gap(gap) => println!("{gap}"),
        }
        invoices.commit().await?;
    }
    Ok(())
}

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let publisher = client.publisher("invoices").open().await?;
    for invoice in ["invoice-1", "invoice-2"] {
        publisher.send(Record::new(invoice)).await?.await?;
        println!("subscribing");
        archive_new_invoices(&client).await?;
    }
    client.close().await;
    Ok(())
}
