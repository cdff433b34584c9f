//! `felix tail --group`: joins a consumer group, and acknowledges each record once it is written out.

use felix_client::{Client, Job, Member};

use super::{format, note_start, until_origin};
use crate::{command::Tail, exit::Failure, input::Input, member::Printer, stop::Stop};

/// Default of `--max-attempts`.
const MAX_ATTEMPTS: u32 = 5;

pub(super) async fn run(
    client: Client,
    flags: &Tail,
    json: bool,
    plugin: Option<Input>,
    stop: &Stop,
) -> Result<(), Failure> {
    let member = stop.guard(join(&client, flags)).await?;
    let printer = Printer {
        style: format::Style::of(flags, json),
        count: flags.count,
        plugin,
    };
    let ack = |job: Job| {
        job.ack();
        Ok(())
    };
    printer.run(client, member, ack, stop).await
}

/// Joins the group without asking for a policy. A new group would keep that policy, also for the programs that join it
/// later.
async fn join(client: &Client, flags: &Tail) -> Result<Member, Failure> {
    let origin = until_origin(flags).await;
    let subscription = client.subscribe(&flags.stream).start(origin.start());
    let mut builder = subscription.group(flags.group.as_deref().unwrap_or_default());
    if flags.ordered {
        builder = builder.ordered();
    }
    if let Some(stream) = &flags.dead_letters {
        builder = builder.dead_letters(stream, flags.max_attempts.unwrap_or(MAX_ATTEMPTS));
    }
    if let Some(timeout) = flags.session_timeout {
        builder = builder.session_timeout(timeout);
    }
    let member = builder.open().await?;
    if !flags.quiet {
        note_start(client, flags, origin).await;
    }
    Ok(member)
}
