// cargo run -p guides gap
use std::error::Error;

use felix_client::{Client, Delivery, ErrorKind, Record, SlowPolicy};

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
    loop {
        match frames.next().await {
            Ok(Some(Delivery::Record(_))) => received += 1,
            Ok(Some(Delivery::Gap(gap))) => {
                let lost = gap.records().unwrap_or_default();
                println!(
                    "received {received} records, then lost {lost} from offset {} on",
                    gap.from
                );
                break;
            }
            Ok(None) => break,
            Err(error) if error.kind() == ErrorKind::Retry => eprintln!("{error}"), // such as a broker that is away
            Err(error) => return Err(error.into()),
        }
    }
    client.close().await;
    Ok(())
}
