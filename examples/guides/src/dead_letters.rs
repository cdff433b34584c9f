// cargo run -p guides dead_letters
use std::error::Error;

use felix_client::{Client, GroupEvent};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let billing = client.subscribe("charges").group("billing");
    let member = billing.dead_letters("charges-dead", 2).open().await?;

    while let Some(event) = member.next().await? {
        match event {
            GroupEvent::Job(job) => {
                let attempt = job.attempt();
                println!("attempt {attempt} has failed");
                job.nack_with_reason("no such account");
                if attempt == 2 {
                    break;
                }
            }
            GroupEvent::Gap(gap) => println!("{gap}"),
        }
    }
    member.close().await?;
    client.close().await;
    Ok(())
}
