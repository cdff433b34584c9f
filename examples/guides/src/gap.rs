// cargo run -p guides gap
use std::error::Error;

use felix_client::{Client, Delivery, Record, SlowPolicy};

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::builder("localhost:5000")
        .ca_file("felix-data/tls/ca.crt")
        .connect()
        .await?;
    let frames = client.subscribe("frames").policy(SlowPolicy::DropNew);
    let mut frames = frames.window_bytes(1 << 20).open().await?;

    // Publish 20 MB while the subscriber reads nothing.
    let publisher = client.publisher("frames").open().await?;
    for _ in 0..2000 {
        let _ack = publisher.send(Record::new(vec![0; 10_000])).await?;
    }
    publisher.close().await?;

    let mut received = 0;
    while let Some(delivery) = frames.next().await? {
        match delivery {
            Delivery::Record(_) => received += 1,
            Delivery::Gap(gap) => {
                let lost = gap.records().unwrap_or_default();
                println!(
                    "received {received} records, then lost {lost} from offset {} on",
                    gap.from
                );
                break;
            }
        }
    }
    client.close().await;
    Ok(())
}
