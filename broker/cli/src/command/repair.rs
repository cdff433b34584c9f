//! The flags of `felix groups retry`, `dead-letter` and `skip`.

use std::fmt;

use clap::Args;
use felix_admin::RepairAction;
use serde::{Deserialize, Serialize};

use super::values;

/// One job of a group, as `felix groups show` lists it.
#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ChosenJob {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Name of the group
    #[arg(value_parser = values::subscription)]
    pub(crate) name: String,
    /// The job's shard. A stream with one shard needs none
    #[arg(long, value_name = "NUMBER")]
    pub(crate) shard: Option<u32>,
    /// The job's offset
    #[arg(long, value_name = "NUMBER")]
    pub(crate) offset: u64,
}

impl fmt::Display for ChosenJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shard = self.shard.unwrap_or(0);
        write!(
            f,
            "the job at offset {} in shard {shard} of {}",
            self.offset, self.stream
        )
    }
}

#[derive(Args)]
pub(super) struct DeadLetterJob {
    #[command(flatten)]
    job: ChosenJob,
    /// The reason in the dead letter
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

#[derive(Args)]
pub(super) struct SkipJob {
    #[command(flatten)]
    job: ChosenJob,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// Any of the three commands.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RepairJob {
    pub(crate) action: RepairAction,
    pub(crate) job: ChosenJob,
    pub(crate) reason: Option<String>,
    /// Only a skip loses a job, so the others need no confirmation.
    pub(crate) is_confirmed: bool,
}

impl From<ChosenJob> for RepairJob {
    fn from(job: ChosenJob) -> Self {
        Self {
            action: RepairAction::Retry,
            job,
            reason: None,
            is_confirmed: true,
        }
    }
}

impl From<DeadLetterJob> for RepairJob {
    fn from(flags: DeadLetterJob) -> Self {
        Self {
            action: RepairAction::DeadLetter,
            reason: flags.reason,
            ..flags.job.into()
        }
    }
}

impl From<SkipJob> for RepairJob {
    fn from(flags: SkipJob) -> Self {
        Self {
            action: RepairAction::Skip,
            is_confirmed: flags.yes,
            ..flags.job.into()
        }
    }
}
