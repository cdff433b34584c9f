// cargo run -p guides named
use std::error::Error;

use felix_client::{Client, Delivery, ErrorKind, Record};

async fn archive_new_invoices(client: &Client) -> Result<(), Box<dyn Error>> {
    let invoices = client.subscribe("invoices").name("archive");
    let mut invoices = invoices.until_end().open().await?;
    loop {
        match invoices.next().await {
            Ok(Some(Delivery::Record(record))) => println!("archived {}", str::from_utf8(&record.value)?),
            Ok(Some(Delivery::Gap(gap))) => println!("{gap}"),
            Ok(None) => break,
            Err(error) if error.kind() == ErrorKind::Retry => eprintln!("{error}"), // such as a broker that is away
            Err(error) => return Err(error.into()),
        }
        while let Err(error) = invoices.commit().await {
            if error.kind() != ErrorKind::Retry {
                return Err(error.into());
            }
        }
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
