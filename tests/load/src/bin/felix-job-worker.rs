//! A member of a group in Rust, with the behaviour and the output of `tests/kafka/share_workers.py`. It gives its group no settings.
//!
//! Its command line is NAME ADDRESSES CA STREAM, and the group is named like the stream. A gap ends it, unless `IS_RESTORED` is set.

use std::{
    env,
    io::{self, Write},
    time::UNIX_EPOCH,
};

use anyhow::{Result, anyhow, bail};
use felix_client::{Client, GroupEvent, Job};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = <[String; 4]>::try_from(Vec::from_iter(env::args().skip(1)));
    let [name, addresses, ca, stream] = arguments.map_err(|_| anyhow!("give NAME ADDRESSES CA STREAM"))?;
    let mut terminated = signal(SignalKind::terminate())?;
    let client = Client::builder(&addresses).ca_file(ca).connect().await?;
    let member = client.subscribe(&stream).group(&stream).open().await?;
    loop {
        let event = tokio::select! {
            _ = terminated.recv() => None,
            event = member.next() => event?,
        };
        match event {
            Some(GroupEvent::Job(job)) => handle(&name, job)?,
            Some(GroupEvent::Gap(_)) if env::var_os("IS_RESTORED").is_some() => {}
            Some(GroupEvent::Gap(gap)) => bail!("{gap}"),
            None => return Ok(member.close().await?),
        }
    }
}

fn handle(name: &str, job: Job) -> Result<()> {
    let value = String::from_utf8_lossy(&job.record().value).into_owned();
    let (shard, offset, attempt) = (job.shard(), job.offset(), job.attempt());
    let show = |outcome: &str| -> Result<()> {
        let millis = UNIX_EPOCH.elapsed()?.as_millis();
        // One write, because all workers share the file.
        let line = format!("{name} {outcome} {shard} {offset} {attempt} {millis} {value}\n");
        Ok(io::stdout().write_all(line.as_bytes())?)
    };
    if value.starts_with("invalid-") {
        show("reject")?;
        job.reject("it is invalid")?;
    } else if value.starts_with("failing-") || (value.starts_with("flaky-") && attempt == 1) {
        show("release")?;
        job.nack();
    } else {
        show("accept")?;
        job.ack();
    }
    Ok(())
}
