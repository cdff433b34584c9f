//! The decisions of a broker about one shard: which batches it accepts, which offsets they get, when they are acknowledged, and
//! which records or gaps each subscription and each member of a group gets.
//!
//! The crate is pure. It opens nothing, reads no clock and has no callbacks: time and the log's progress come in as arguments, and
//! actions come out as [`Effect`]s in a list that the caller reuses.
//!
//! # One code path
//! A batch goes through the same steps whatever the class of its stream. [`Shard::publish`] assigns its offsets and asks for it to
//! be written ([`Effect::Write`]). The log reports how far it is synced ([`Shard::synced_to`]). That releases the acks in order and
//! moves the *tail*, the end of what readers see. In a quorum stream, "synced" means committed by Raft. A memory stream is a log
//! that syncs at once: [`sync_at_once`].
//!
//! ```
//! # use felix_core::*; use felix_wire::*; use bytes::BytesMut;
//! let mut shard = Shard::new(ShardConfig {
//!     incarnation: Incarnation(7), shard: ShardId(0), term: Term(1), reached: Reached::InMemory,
//!     ring_bytes: 1 << 20, limits: Limits::default(),
//! });
//! shard.open_publisher(ProducerId(1), ProducerEpoch(0), false);
//! let mut effects = Vec::new();
//! let (cursor, _) = shard.attach(Attach {
//!     start: Start::Latest, incarnation: Incarnation(0), policy: SlowPolicy::DropNew, window: 1 << 16,
//! })?;
//! # let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 16);
//! # builder.push(Nanos(1), None, [].into_iter(), b"hello")?;
//! # let sealed = builder.seal(Origin { producer: ProducerId(1), ..Origin::default() }).unwrap();
//! let batch = IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1 << 20)?;
//! let Publish::Taken = shard.publish(PublisherId(0), batch, Nanos(1), &mut effects) else { panic!("the ring is empty") };
//! sync_at_once(&mut shard, &mut effects);
//! assert!(matches!(effects[..], [Effect::Ack { entry: Ok(_), .. }, Effect::WakeReaders]));
//!
//! let mut deliveries = Vec::new();
//! shard.poll(cursor, 1 << 20, &mut deliveries, &mut effects);
//! assert!(matches!(&deliveries[..], [Delivery::Batch { .. }]));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # What always holds
//! - Offsets are dense: each batch begins where its predecessor ended.
//! - A producer's records are stored in the order of their sequences, each at most once.
//! - Within the shard's window, no two records have the same id.
//! - A batch with a condition is stored only if no record of its key lies between its version and itself.
//! - Nothing is delivered before the log has reported it as synced.
//! - A record of a transaction is delivered only once its commit is synced, unless the reader asks for [`Isolation::Uncommitted`].
//! - The deliveries and gaps of a cursor together cover all offsets from its start on, each once. With a key filter, they leave out
//!   only batches in which no record matches.
//! - A record that a policy drops is counted once, at the moment it can no longer be delivered.
//! - The ring stays within its budget, except for one control batch. In addition, a cursor pins at most its window and two batches,
//!   plus its initial backlog if the ring has since been made smaller.
#![no_std]

extern crate alloc;

mod acks;
mod attach;
mod backward_search;
mod compaction;
mod control;
mod cursor;
mod cursors;
mod deletion;
mod effect;
mod fence;
mod filters;
mod groups;
mod history;
mod id_table;
mod key_index;
mod key_lists;
mod key_search;
mod known_ids;
mod limits;
mod named_subscriptions;
mod pins;
mod producers;
mod recent_keys;
mod restore;
mod ring;
mod selector;
mod shard;
mod state_size;
mod summary;
mod table;
mod timestamp_index;
mod transactions;

pub use attach::{Attach, AttachError};
pub use backward_search::{BackwardSearch, SearchStep};
pub use compaction::{
    Backlog, LogStartOffsets, PART_KEY, PART_OVERHEAD_BYTES, PartialSnapshot, Plan, PublishCredit, Round,
    RoundFailure, RoundSettings, Snapshot, SnapshotCursor, UnfinishedSnapshot, cut_history, empty_delivery,
    split_into_runs,
};
pub use cursor::{CursorId, Delivery};
pub use cursors::{Dropped, dropped_in};
pub use deletion::{Deleted, DeletionStep};
pub use effect::{Answer, Effect, PublisherId, sync_at_once};
pub use fence::FenceStep;
pub use filters::{FilterId, FilterStatus};
pub use groups::{
    Choice, Consumer, ConsumerId, CountedJobs, Demand, FailedJobs, FailedRecords, FoundJob,
    GROUP_ENTRY_BYTES, GROUPS_SPLIT_BYTES, GroupConfig, GroupLogLimits, GroupLookup, GroupRefusal,
    GroupReport, GroupView, Groups, JobOrder, JobRun, JobSelection, JobState, JobStatus, MAX_GROUPS,
    MAX_MEMBERS, MAX_PENDING_REQUESTS, MAX_POSTPONED, MAX_UNACKNOWLEDGED, MemberOutput, MemberProgress,
    MemoryPressure, Missed, NotRedriven, OrderReport, PartlyFailedBatch, Redrive, Repair, RetryReport,
    ScheduledJobs, ShardCondition, StallLimit, StopReason, StuckKeyReport, Taken, TakenJobs, UnfinishedJobs,
    Users,
};
pub use id_table::ID_BYTES;
pub use key_lists::list_keys;
pub use key_search::{Content, FoundRecord, KeySearch, KeySpans, KeyStep, MAX_SEARCHED_BYTES, Piece};
pub use known_ids::{ID_PAGE_KEY, IdCursor};
pub use limits::{BATCH_OVERHEAD, Limits, MAX_BATCHES_PER_POLL, filter_bytes};
pub use named_subscriptions::{
    Claim, MAX_NAMED_SUBSCRIPTIONS, NAMED_SUBSCRIPTION_BYTES, NameRefusal, NameStart, NamedSubscriptions,
};
pub use restore::Positions;
pub use selector::{Matches, Selected, Selector};
pub use shard::{
    Admission, ClientAccess, GroupAccess, LogStart, Publish, ReplicatedState, RequestTime, Requester, Shard,
    ShardConfig, Source, StateUpdate, UnreadBatch, leader_batch,
};
pub use state_size::StateSize;
pub use table::{MAX_TABLE_BYTES, Table, TableChange, TableFull};
pub use timestamp_index::TimestampIndex;
pub use transactions::{
    AwaitedTransaction, CACHED_PAGES, CommittedRead, CutoffFilter, Isolation, Marker, MarkerStep,
    OPEN_TRANSACTION_BYTES, OpenTransaction, Outcome, ReaderStart, Transaction, TransactionRefusal,
    WaitNotices, is_aborted,
};
