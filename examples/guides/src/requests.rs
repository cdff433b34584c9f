// cargo run -p guides requests
use std::error::Error;

use felix_client::{Client, GroupEvent, Member, Record};

async fn respond(responder: Member) -> Result<(), Box<dyn Error>> {
    while let Some(event) = responder.next().await? {
        match event {
            GroupEvent::Job(job) if !job.is_request() => job.ack(),
            GroupEvent::Job(job) if job.record().value == "beer" => job.reply("4.20")?,
            GroupEvent::Job(job) => job.reply("sold out")?,
            GroupEvent::Gap(gap) => println!("{gap}"),
        }
    }
    Ok(())
}

async fn ask(client: &Client) -> Result<(), Box<dyn Error>> {
    let quotes = client.requester("quotes").open().await?;
    for item in ["beer", "coffee"] {
        let reply = quotes.request(Record::new(item)).await?;
        println!("{item}: {}", str::from_utf8(&reply)?);
    }
    Ok(())
}

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let responder = client.responder("quotes").open().await?;
    tokio::select! {
        result = respond(responder.clone()) => result?,
        result = ask(&client) => result?,
    }
    responder.close().await?;
    client.close().await;
    Ok(())
}
