//! A worker of a consumer group for tests that kill it, and the file in which all workers of a group write down what they do.
//!
//! Each event is one append to that file. So the file has the events of all processes in their true order, without a clock.

use std::{
    fs::File,
    io::{BufRead, BufReader, Write},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use felix_client::{GroupEvent, Job, Member};
use tokio::{task::JoinSet, time::sleep};

use crate::group_history::GroupHistory;

/// A record with a header of this name ends the process of the worker that takes it.
pub const POISON_HEADER: &str = "poison";
/// The exit code of that process.
pub const POISONED: i32 = 86;
/// Number of jobs that a worker handles at once.
const TASKS: usize = 4;

/// Handles the jobs of a member until it is closed, and appends the events to `file`.
///
/// # Errors
/// Any error of the member, and any gap.
pub async fn work(name: String, member: Member, file: &Path) -> Result<()> {
    let file = File::options().append(true).open(file)?;
    let worker = Arc::new(Worker { name, member, file });
    let mut tasks = JoinSet::from_iter((0..TASKS).map(|_| Arc::clone(&worker).run()));
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

struct Worker {
    name: String,
    member: Member,
    file: File,
}

impl Worker {
    async fn run(self: Arc<Self>) -> Result<()> {
        while let Some(event) = self.member.next().await? {
            match event {
                GroupEvent::Job(job) => self.handle(job).await?,
                GroupEvent::Gap(gap) => bail!("{} got a gap: {gap}", self.name),
            }
        }
        Ok(())
    }

    /// A few jobs fail once, and a few are slow, so that faults meet retries and jobs in progress.
    async fn handle(&self, job: Job) -> Result<()> {
        self.write("begins", &job)?;
        if job
            .record()
            .headers
            .iter()
            .any(|header| header.name == POISON_HEADER)
        {
            std::process::exit(POISONED);
        }
        let offset = job.offset();
        if offset % 37 == 36 && job.attempt() == 1 {
            job.nack_after(Duration::from_millis(10));
            return Ok(());
        }
        sleep(Duration::from_millis(if offset % 20 == 19 {
            200
        } else {
            offset % 5
        }))
        .await;
        self.write("handled", &job)?;
        job.ack();
        Ok(())
    }

    fn write(&self, event: &str, job: &Job) -> Result<()> {
        let line = format!("{} {event} {} {}\n", self.name, job.shard(), job.offset());
        Ok((&self.file).write_all(line.as_bytes())?)
    }
}

/// Reads the events that the workers of one group append to a file.
pub struct WorkerEvents {
    file: BufReader<File>,
    /// A line whose end was not read yet.
    line: String,
    /// All events that were read.
    pub history: GroupHistory,
}

impl WorkerEvents {
    /// Creates the file.
    ///
    /// # Errors
    /// If it exists.
    pub fn create(file: &Path) -> Result<Self> {
        Ok(Self {
            file: BufReader::new(File::create_new(file)?),
            line: String::new(),
            history: GroupHistory::default(),
        })
    }

    /// Adds the new events to the history.
    ///
    /// # Errors
    /// If a line is no event.
    pub fn read(&mut self) -> Result<&GroupHistory> {
        while self.file.read_line(&mut self.line)? > 0 && self.line.ends_with('\n') {
            let words = Vec::from_iter(self.line.split_whitespace());
            let [member, event, shard, offset] = words.try_into().ok().context("an event has four words")?;
            let place = (shard.parse()?, offset.parse()?);
            match event {
                "begins" => self.history.begin(place),
                _ => self.history.handle(member, place),
            }
            self.line.clear();
        }
        Ok(&self.history)
    }
}
