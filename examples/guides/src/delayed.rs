// cargo run -p guides delayed
use std::{
    error::Error,
    time::{Duration, SystemTime},
};

use felix_client::{Client, GroupEvent, Record};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let member = client.subscribe("reminders").group("senders").open().await?;

    let publisher = client.publisher("reminders").open().await?;
    let now = SystemTime::now();
    for (text, seconds) in [("in an hour", 3600), ("in a second", 1)] {
        let record = Record::new(text).deliver_at(now + Duration::from_secs(seconds));
        publisher.send(record).await?.await?;
    }

    if let Some(GroupEvent::Job(job)) = member.next().await? {
        let text = str::from_utf8(&job.record().value)?;
        println!("got '{text}' after {:.1} s", now.elapsed()?.as_secs_f64());
        job.ack();
    }
    member.close().await?;
    client.close().await;
    Ok(())
}
