//! A requester asks for a price, and a responder replies. Usually each is a process of its own.
//!
//!     felix streams create prices
//!     cargo run --package patterns --bin requests

use std::{env, error::Error};

use felix_client::{Client, GroupEvent, Member, Record};

type Done = Result<(), Box<dyn Error + Send + Sync>>;

async fn respond(responder: Member) -> Done {
    while let Some(event) = responder.next().await? {
        match event {
            GroupEvent::Job(job) if !job.is_request() => job.ack(), // an ordinary publisher has sent it
            GroupEvent::Job(job) if job.record().value == "beer" => job.reply("4.20")?,
            GroupEvent::Job(job) => job.reply("sold out")?,
            GroupEvent::Gap(gap) => eprintln!("{gap}"),
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Done {
    let address = env::var("FELIX_ADDRESS").unwrap_or_else(|_| "localhost:5000".to_owned());
    let ca = env::var("FELIX_CA").unwrap_or_else(|_| "felix-data/tls/ca.crt".to_owned());
    let client = Client::builder(&address).ca_file(ca).connect().await?;

    let responder = client.responder("prices").open().await?;
    let responding = tokio::spawn(respond(responder.clone()));

    let prices = client.requester("prices").open().await?;
    for item in ["beer", "coffee"] {
        let reply = prices.request(Record::new(item)).await?; // waits for up to 10 s
        println!("{item}: {reply:?}");
    }

    responder.close().await?;
    client.close().await;
    responding.await?
}
