//! The broker's admin API: its JSON types, its [`paths`] and its [`Client`]. `docs/src/admin-api.md` is the reference.
//!
//! The broker writes its responses with these types. The operator, `felix` and the benchmarks read them, from brokers that may be
//! older or newer than they are. So:
//!
//! - Unknown fields are ignored, and each enum has a variant `Unknown`.
//! - A missing field gets its default. Only fields whose default could lead to a wrong decision are required.
//! - A request leaves out each field that an older broker would reject, unless the caller sets it.
//!
//! The broker is strict about requests, so it parses them with types of its own.

mod access;
mod broker;
mod client;
mod cluster;
mod error;
mod group;
mod group_settings;
mod job_list;
mod jobs;
mod limits;
pub mod paths;
mod repair;
mod restore;
mod room;
mod routes;
mod shard;
mod stream;
mod team;
#[cfg(test)]
mod tests;
mod transaction;

pub use felix_fields::{exact_age, log_charge, state_allowance};
pub use hyper::Method;

pub use self::{
    access::{
        Authentication, AuthenticationResponse, ClientInfo, ClientList, Issuer, Kubernetes, Loss, Mode,
        PutAuthentication, Right, Rule, Transport, User,
    },
    broker::{BrokerInfo, Storage, UdpBuffer, UdpBuffers},
    client::{Client, Config},
    cluster::{ClusterStatus, MayStop, Member, MemberState, PatchNodes, PutZone},
    error::{Error, ErrorBody, Setting},
    group::{
        Group, GroupKind, GroupList, GroupNames, GroupShard, GroupUsers, KAFKA_GROUP_PREFIX,
        MAX_REDRIVEN_OFFSETS, NameUsers, RedriveGroup, Redriven, ResetGroup, StuckKey,
    },
    group_settings::{DeclaredGroup, GroupChanges, GroupSettings, GroupSource, GroupSpec, StoredGroup},
    job_list::{
        CutShort, DEFAULT_LISTED_JOBS, Job, JobFilter, JobHolder, JobList, JobQuery, JobState,
        MAX_LISTED_JOBS, StopReason, StoppedShard, UnavailableShard,
    },
    jobs::{JobRun, MAX_RESTORED_RANGES, MAX_RUNS_PER_PAGE, ScheduledJobs, UnfinishedJobs},
    limits::{Limits, LimitsResponse, PutLimits},
    repair::{RepairAction, RepairJob},
    restore::{BeginRestore, JobsPiece, Piece, Restore, ShardEnd, Upload},
    room::Room,
    shard::{
        DeleteRecords, DeletedRecords, FirstOffset, OffsetRange, Placement, PublishedBytes, SHORTEST_JUMP,
        Shard, ShardList, ShardOffset, Subscription, SubscriptionList,
    },
    stream::{
        CatalogueVersion, Compaction, Compression, Growth, KAFKA_OWNER, NO_REVISION, Overload, Partitioner,
        PutOptions, PutStream, Retention, SlowSubscriber, SlowSubscriberPolicy, Stream, StreamClass,
        StreamList, StreamResponse, StreamSpec,
    },
    team::{
        MAX_SHARED_NAMES, PutTeams, ReserveName, Resources, SharedName, Team, Teams, TeamsResponse,
        VolumeRoom,
    },
    transaction::{AbortTransaction, Transaction, TransactionList, TransactionShard, TransactionState},
};
