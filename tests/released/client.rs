//! Publishes a record, and then prints the values of a stream, one in a line. `dev/check/older-broker --client` builds it with the
//! client of the last release, so it uses only what that release has.
//!
//! Its arguments are the broker's address, the file of its CA, the stream, the value to publish, and the number of records to print.

use felix_client::{Client, Delivery, Record, Start};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [address, ca, stream, value, count] = arguments.as_slice() else {
        return Err("it takes five arguments".into());
    };
    let builder = Client::builder(address).ca_pem(std::fs::read(ca)?);
    let client = builder.connect().await?;
    let publisher = client.publisher(stream).open().await?;
    publisher.send(Record::new(value)).await?.await?;
    let mut subscription = client.subscribe(stream).start(Start::Earliest).open().await?;
    for _ in 0..count.parse::<u32>()? {
        match subscription.next().await? {
            Some(Delivery::Record(record)) => println!("{}", str::from_utf8(&record.value)?),
            other => return Err(format!("it got {other:?}").into()),
        }
    }
    Ok(())
}
