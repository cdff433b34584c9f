//! The unfinished jobs of a group as people search them, and why a group has stopped.

use serde::{Deserialize, Serialize};

/// The number of jobs in a [`JobList`] unless the query has a limit.
pub const DEFAULT_LISTED_JOBS: usize = 20;
/// The highest limit of a [`JobQuery`].
pub const MAX_LISTED_JOBS: usize = 1000;

/// The query of `GET /api/v1/streams/{name}/groups/{group}/jobs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct JobQuery {
    /// Only the jobs whose key contains this text.
    pub key: Option<String>,
    /// The key is the whole key, so only its shards are searched.
    pub exact: bool,
    /// Only the jobs of this kind.
    pub only: Option<JobFilter>,
    /// Only the jobs of this shard.
    pub shard: Option<u32>,
    /// Only the jobs from this offset of that shard on.
    pub from: Option<u64>,
    /// The most jobs to list.
    pub limit: Option<usize>,
}

/// A kind of jobs to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum JobFilter {
    /// Those that have failed or have lost a worker, whatever their state is now.
    Failed,
    /// Those in the state [`JobState::Running`].
    Running,
}

/// The response to a [`JobQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct JobList {
    /// Oldest first.
    pub jobs: Vec<Job>,
    /// Whether the limit has left out jobs that match.
    pub has_more: bool,
    /// An upper limit of all unfinished jobs in the shards that were asked, whether they match or not.
    pub unfinished: u64,
    /// Those of these shards in which the group has stopped.
    pub stopped: Vec<StoppedShard>,
    /// The shards whose search has run out of time.
    pub cut_short: Vec<CutShort>,
    /// The shards whose jobs are missing.
    pub unavailable: Vec<UnavailableShard>,
}

/// An unfinished job. Its times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Job {
    /// The first 256 bytes of its key, if it has one.
    pub key_base64: Option<String>,
    /// The number of its shard.
    pub shard: u32,
    /// Its offset there.
    pub offset: u64,
    /// When the broker has stored it.
    pub published_ms: u64,
    /// What it does, or waits for.
    pub state: JobState,
    /// The attempts that have failed, and the one that is running.
    pub attempts: u32,
    /// The worker that has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holder: Option<JobHolder>,
    /// Why it has last failed, if the shard's present leader knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// When its backoff or its delay ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_attempt_ms: Option<u64>,
    /// The job of its shard that it waits for, in an ordered group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_offset: Option<u64>,
    /// The shard that an ordered group has to finish first, after a growth.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub behind_shard: Option<u32>,
}

/// What a job does, or waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum JobState {
    /// It is due, and no worker has it.
    Waiting,
    /// A worker has it, and may not have begun it yet.
    Running,
    /// It has failed, and waits for its next attempt.
    Retrying,
    /// It was scheduled or postponed, and is not due.
    Delayed,
    /// It waits for an earlier job.
    Behind,
    /// A state of a newer broker.
    #[default]
    #[serde(other)]
    Unknown,
}

/// The worker that has a job, as the list of clients names it. Only its id is known while it is disconnected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct JobHolder {
    /// Its id among the group's members.
    pub member: String,
    /// Its identity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub who: Option<String>,
    /// Its pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// Its IP address and port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Its library, or its `client.id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent: Option<String>,
}

/// A shard in which a group has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoppedShard {
    /// Its number.
    pub shard: u32,
    /// Why.
    pub reason: StopReason,
}

/// A shard whose search has run out of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutShort {
    /// Its number.
    pub shard: u32,
    /// A query with this [`JobQuery::from`] goes on.
    pub from: u64,
}

/// A shard that could not be searched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnavailableShard {
    /// Its number.
    pub shard: u32,
    /// Why.
    pub message: String,
}

/// Why a group that has lag gets nowhere in a shard. The metrics have the same names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopReason {
    /// The shard's log has failed.
    LogFailed,
    /// A new leader waits for the members of the former one.
    FormerMembers,
    /// No member has joined the shard.
    NoMembers,
    /// An ordered group first has to finish the shard's parent.
    ParentShard,
    /// The failed jobs of a shared group have reached their limit.
    FailedJobs,
    /// The records behind stuck keys have reached their limit.
    StuckKey,
    /// The next jobs lie behind an open transaction.
    OpenTransaction,
    /// The first job of a group that is ordered by shard fails, hangs or is not due.
    FirstJob,
    /// The broker is short of memory.
    Memory,
    /// No more jobs can be set aside for later.
    DelayedJobs,
    /// The members hold as many jobs as the shard allows.
    UnacknowledgedJobs,
    /// All jobs that were delivered have failed, and none has succeeded since.
    Retries,
    /// Jobs wait, and the members ask for none.
    BusyMembers,
    /// A reason of a newer broker.
    #[serde(other)]
    Unknown,
}
