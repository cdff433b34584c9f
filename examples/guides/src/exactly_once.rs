// cargo run -p guides exactly_once
use std::error::Error;

use felix_client::{Client, GroupEvent, Record};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let publisher = client.publisher("confirmations").open().await?;
    let member = client.subscribe("reservations").group("clerks").open().await?;
    while let Some(event) = member.next().await? {
        match event {
            GroupEvent::Job(job) => {
                let record = job.record();
                let id = format!("reservations/{}/{}", record.shard, record.offset);
                let result = Record::new(record.value.clone());
                publisher.send_with_id(id, result).await?.await?;
                println!("published in attempt {}", job.attempt());
                if job.attempt() > 1 {
                    job.ack();
                    break;
                }
                job.nack(); // stands for a crash before the ack
            }
            GroupEvent::Gap(gap) => println!("{gap}"),
        }
    }
    member.close().await?;
    client.close().await;
    Ok(())
}
