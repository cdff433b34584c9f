//! Hands dead letters back to the group that has failed them, for `felix groups redrive` and for Python.
//!
//! A letter names its record, and the broker makes that due again in the one group. `progress` remembers which letters are done. It
//! is stored only after the broker has stored their redrive, so a run that is killed repeats letters, but skips none.

mod checks;
mod choice;
mod delivery;
mod dry_run;
mod error;
mod letter;
mod moved_keys;
mod progress;
mod progress_stream;
mod run;

use std::time::Duration;

use felix_client::{Client, Gap};
use tokio::time::{Instant, sleep};

pub use choice::Choice;
pub use error::Error;

/// The pause before a request to the admin API is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A redrive, which [`run`](Self::run) carries out.
#[derive(Debug)]
pub struct Redrive {
    /// Reads the dead letters.
    pub client: Client,
    /// The admin API of the same cluster.
    pub api: felix_admin::Client,
    /// The stream of the jobs.
    pub stream: String,
    /// The group that has failed them.
    pub group: String,
    /// The stream of the dead letters.
    pub dead_letters: String,
    /// Which letters to take.
    pub choice: Choice,
    /// What to do with them.
    pub action: Action,
    /// Whether to count and name the letters, and change nothing.
    pub is_dry_run: bool,
    /// For how long a request to the admin API is retried without progress.
    pub timeout: Duration,
}

/// What a redrive does with the chosen letters.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Action {
    /// Hands their original records back to the group.
    HandBack,
    /// Does the same, and publishes a job again if its record is gone, or an ordered group cannot take it back.
    HandBackOrRepublish,
    /// Marks them as done, and delivers nothing.
    Discard,
}

/// What a run has done so far.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Counts {
    /// Records that the group has got back.
    pub redriven: u64,
    /// Jobs that were published again.
    pub republished: u64,
    /// Letters that were discarded.
    pub discarded: u64,
    /// Chosen letters that could not be handed back. The next run tries them again.
    pub left: u64,
    /// Letters that the choice has left for a later run.
    pub not_chosen: u64,
    /// Gaps among the letters.
    pub gaps: u64,
}

/// What the user should be told during a run.
#[derive(Debug)]
pub enum Note {
    /// The dead-letter stream has lost records.
    Gap(Gap),
    /// A sentence, such as why a letter is left.
    Text(String),
}

impl Redrive {
    /// The name under which the progress is stored.
    fn progress_name(&self) -> String {
        felix_dead_letter::progress_name(&self.stream, &self.group)
    }

    /// Repeats a request to the admin API through a failover.
    async fn retried<T, F>(&self, request: impl Fn() -> F) -> Result<T, felix_admin::Error>
    where
        F: Future<Output = Result<T, felix_admin::Error>>,
    {
        let began = Instant::now();
        loop {
            match request().await {
                Err(error) if error.is_retryable() && began.elapsed() < self.timeout => {}
                result => return result,
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}
