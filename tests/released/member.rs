//! A member of an ordered group with several keys at once. `dev/check/older-broker COMMIT --member` builds it with the client of that
//! commit, so it uses only what 0.6.0 had.
//!
//! Its arguments are the broker's address, the file of its CA, the stream and the group. It prints the bytes of each job's value as a
//! list, and then reads a line with `ack` or `nack`.

use std::time::Duration;

use felix_client::{Client, GroupEvent};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [address, ca, stream, group] = arguments.as_slice() else {
        return Err("it takes four arguments".into());
    };
    let client = Client::builder(address)
        .ca_pem(std::fs::read(ca)?)
        .connect()
        .await?;
    let builder = client.subscribe(stream).group(group).ordered().keys_at_once(4);
    let member = builder.session_timeout(Duration::from_secs(60)).open().await?;
    while let Some(GroupEvent::Job(job)) = member.next().await? {
        println!("{:?}", &job.record().value[..]);
        let verdict = tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?;
        match verdict.transpose()?.as_deref() {
            Some("ack") => job.ack(),
            Some(_) => job.nack_after(Duration::from_millis(50)),
            None => return Ok(()),
        }
    }
    Err("it got a gap".into())
}
