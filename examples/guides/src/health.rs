// cargo run -p guides health
use std::error::Error;

use felix_client::Client;

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let publisher = client.publisher("orders").open().await?;
    let state = client.state();
    println!("{}healthy", if state.is_healthy() { "" } else { "not " });
    println!("{} reconnects", state.reconnects);
    publisher.close().await?;
    client.close().await;
    Ok(())
}
