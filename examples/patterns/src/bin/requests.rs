//! A requester asks for a price, and a responder replies. Usually each is a process of its own.
//!
//!     felix streams create prices
//!     cargo run --package patterns --bin requests

use std::{env, error::Error};

use felix_client::{Client, GroupEvent, Member, Record};

type Done = Result<(), Box<dyn Error + Send + Sync>>;

async fn respond(responder: Member) -> Done {
    while let Some(event) = responder.next().await? {
        if let GroupEvent::Job(request) = event {
            let price = if request.record().value == "beer" {
                "4.20"
            } else {
                "sold out"
            };
            request.reply(price)?;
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
