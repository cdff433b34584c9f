//! The request that repairs one job of a consumer group.

use serde::{Deserialize, Serialize};

/// The body of `POST /api/v1/streams/{name}/groups/{group}/repair`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RepairJob {
    /// What is to become of the job.
    pub action: RepairAction,
    /// The number of its shard. A stream with one shard needs none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<u32>,
    /// The offset of its record.
    pub offset: u64,
    /// For the dead letter, and for the broker's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// What an operator does with a job that was delivered and is not finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RepairAction {
    /// Ends its delay. Its attempts go on counting.
    Retry,
    /// Copies it to the group's dead-letter stream, and then acknowledges it.
    DeadLetter,
    /// Acknowledges it without a copy.
    Skip,
}
