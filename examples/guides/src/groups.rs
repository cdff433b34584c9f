// cargo run -p guides groups
use std::error::Error;

use felix_client::{Client, GroupEvent};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let member = client.subscribe("invitations").group("mailers").open().await?;

    let mut sent = 0;
    while let Some(event) = member.next().await? {
        match event {
            GroupEvent::Job(job) if job.record().value == "bob" && job.attempt() == 1 => {
                println!("could not reach bob");
                job.nack();
            }
            GroupEvent::Job(job) => {
                let guest = str::from_utf8(&job.record().value)?;
                println!("invited {guest} in attempt {}", job.attempt());
                job.ack();
                sent += 1;
            }
            GroupEvent::Gap(gap) => println!("{gap}"),
        }
        if sent == 3 {
            break;
        }
    }
    member.close().await?; // waits until the acks are stored
    client.close().await;
    Ok(())
}
