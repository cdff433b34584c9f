// cargo run -p guides logs
use std::{error::Error, time::Duration};

use felix_client::{Client, Record};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect_in_background()?;
    let logs = client.publisher("logs").fire_and_forget()?;
    for number in 0..1000 {
        logs.send(&Record::new(format!("request {number}")))?;
    }
    let counts = logs.close(Duration::from_secs(30)).await;
    println!("{} delivered, {} dropped", counts.delivered, counts.dropped);
    client.close().await;
    Ok(())
}
