//! The flags of `groups show`.

use clap::Args;
use felix_admin::{JobFilter, JobQuery, MAX_LISTED_JOBS};
use serde::{Deserialize, Serialize};

use super::values;

#[derive(Args, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ShowGroup {
    /// Name of the stream
    #[arg(value_parser = values::stream)]
    pub(crate) stream: String,
    /// Name of the group
    pub(crate) name: String,
    /// List only the jobs whose key contains this text
    #[arg(long, short, value_name = "TEXT", allow_negative_numbers = true)]
    key: Option<String>,
    /// Take --key as the whole key, and search only its shard
    #[arg(long, requires = "key")]
    exact: bool,
    /// List only the jobs that have failed or have lost a worker
    #[arg(long, conflicts_with = "running")]
    failed: bool,
    /// List only the jobs that workers are running
    #[arg(long)]
    running: bool,
    /// List only the jobs of this shard
    #[arg(long)]
    shard: Option<u32>,
    /// Begin at this offset of that shard
    #[arg(long, value_name = "OFFSET", requires = "shard")]
    from: Option<u64>,
    /// The most jobs to list, up to 1000 [default: 20]
    #[arg(long, value_name = "JOBS", value_parser = clap::value_parser!(u16).range(1..=MAX_LISTED_JOBS as i64))]
    limit: Option<u16>,
}

impl ShowGroup {
    pub(crate) fn query(&self) -> JobQuery {
        let failed = self.failed.then_some(JobFilter::Failed);
        JobQuery {
            key: self.key.clone(),
            exact: self.exact,
            only: failed.or_else(|| self.running.then_some(JobFilter::Running)),
            shard: self.shard,
            from: self.from,
            limit: self.limit.map(usize::from),
        }
    }
}
