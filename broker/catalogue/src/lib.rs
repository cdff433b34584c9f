//! The catalogue of a Felix cluster: one versioned document behind compare-and-swap.
//!
//! [`Catalogue`] is the document and the rules for changing it, without any IO. A [`Store`] keeps it: it swaps the whole document
//! if the version is the one that the writer has seen, and lets readers watch for changes. [`FileStore`] is the store of a single
//! broker.

mod catalogue;
mod charge;
mod failure_domains;
mod file;
mod group_changes;
mod group_spec;
mod reader_room;
mod reserve;
mod spec;
mod status;
mod store;
mod stuck_keys;

pub use catalogue::{
    Announcement, BeginRestore, BudgetRefusal, Catalogue, Change, ChangeError, Contact, GroupEntry,
    GroupNames, GroupSource, Growth, GrowthRefusal, Limits, MAX_BROKERS, Member, Move, NODE_GRAMMAR,
    NameRefusal, NameUse, Omitted, PutAuthentication, PutOutcome, PutStream, REPLICATION_FACTOR,
    ReplicaEntry, Replicas, Restore, RestoreRefusal, RestoredShard, SettingsRefusal, ShardEntry, ShardRef,
    ShareSettings, SharedName, StreamEntry, Team, Teams, TopicExtras, VolumeRoom, WITHOUT_NAMESPACE,
    ZONE_GRAMMAR, hosts_coordinator, is_node, is_zone, kafka_node_id,
};
pub use charge::{CHARGE_PER_ID, Resources};
pub use failure_domains::{Crowding, Domain, FailureDomains};
pub use felix_fields::{MAX_AGE_SECONDS, Release};
pub use file::{FileStore, OpenError};
pub use group_changes::GroupChanges;
pub use group_spec::{GroupSettings, GroupSpec, GroupStart};
pub use reader_room::{
    ConnectionLimits, ConnectionUse, PlannedGrowth, ReaderCost, ReaderLoad, ReopeningShard, ShardDemand,
};
pub use reserve::{RESERVE_FILE, refill_reserve, with_reserve};
pub use spec::{
    Compaction, Compression, MAX_DEDUPLICATION_WINDOW, MAX_RING_BYTES, MAX_SHARDS, MIN_AGE_SECONDS,
    MIN_RETENTION_BYTES, MIN_RING_BYTES, MIN_WINDOW_BYTES, OverloadPolicy, Partitioner, RetentionSpec,
    SlowSubscriberPolicy, SlowSubscriberSpec, SpecError, StreamClass, StreamSpec,
};
pub use status::{BrokerStatus, BrokerStatuses, LeaderStatus, ReplicaStatus, Voters};
pub use store::{CatchUpFuture, Store, SwapError, SwapFuture};
pub use stuck_keys::StuckJob;
