//! What `tail --group` and `reply` share as members of a group: they print each job before they finish it, and leave the group in an
//! orderly way, so that no record repeats.

use felix_client::{Client, GroupEvent, Job, Member};

use crate::{
    exit::{Exit, Failure},
    input::Input,
    output, relay,
    stop::Stop,
    tail::{
        WRITE_BYTES,
        format::{self, Style},
        while_output_flows,
    },
};

/// Prints the jobs of a member.
pub(crate) struct Printer<'a> {
    pub(crate) style: Style<'a>,
    /// The command ends after this many jobs.
    pub(crate) count: Option<u64>,
    /// The frames of `kubectl felix`, if a job is to wait until the plugin has printed it.
    pub(crate) plugin: Option<Input>,
}

impl Printer<'_> {
    /// Calls `finish` with each job that was written out. At the end it closes the member and the client.
    pub(crate) async fn run(
        mut self,
        client: Client,
        member: Member,
        finish: impl Fn(Job) -> Result<(), Failure>,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let mut unfinished = Vec::new();
        let ended = while_output_flows(self.print(&member, &mut unfinished, finish, stop), stop).await;
        // A job that is dropped would count as a failure of its record.
        unfinished.into_iter().for_each(Job::release);
        let closed = tokio::select! {
            closed = member.close() => closed.map_err(|error| Failure::from(error).context("the last records may be delivered again")),
            () = stop.requested_twice() => Err(Failure::interrupted()),
        };
        client.abort().await;
        match ended {
            Err(failure) if failure.exit != Exit::Interrupted => Err(failure),
            ended => closed.and(ended),
        }
    }

    async fn print(
        &mut self,
        member: &Member,
        unfinished: &mut Vec<Job>,
        finish: impl Fn(Job) -> Result<(), Failure>,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let mut jobs_left = self.count.unwrap_or(u64::MAX);
        let mut written_bytes = 0;
        while jobs_left > 0 {
            let mut next = stop.guard(async { Ok(member.next().await?) }).await?;
            if next.is_none() {
                break;
            }
            let mut text = Vec::new();
            while let Some(event) = next.take() {
                match event {
                    GroupEvent::Job(job) => {
                        text.extend(format::record(job.record(), self.style));
                        unfinished.push(job);
                        jobs_left -= 1;
                    }
                    GroupEvent::Gap(gap) => {
                        if self.style.json {
                            text.extend(format::gap_json(&gap).bytes());
                        }
                        output::note(&format::gap(&gap));
                    }
                }
                if jobs_left > 0 && text.len() < WRITE_BYTES {
                    next = member.next_buffered();
                }
            }
            if !output::write(&text).await? {
                break;
            }
            written_bytes += text.len() as u64;
            if let Some(plugin) = &mut self.plugin
                && !text.is_empty()
            {
                relay::until_printed(plugin, written_bytes, stop).await?;
            }
            unfinished.drain(..).try_for_each(&finish)?;
        }
        Ok(())
    }
}
