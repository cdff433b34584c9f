//! The copies of quorum shards. Each shard is a Raft group, and each entry of the group is a batch of the shard's log.
//!
//! A [`Replica`] is one copy. It has no lock, thread, clock or socket: messages, ticks and the news of its log come in through its
//! methods, and what is to be done comes out in an [`Output`]. The same inputs and seeds give the same output.
//!
//! # What always holds
//! - A copy answers for a batch or a vote only when its log has said that it is safe.
//! - A batch is *settled* when it is committed and safe in this copy's log. State files and retention know only such batches.
//! - A copy that finds that it has lost something says nothing any more. Another one, with a new id, takes its place.
//! - A copy whose committed batches differ from the leader's counts for no majority.
//! - No bytes reach the protobuf parser of the library.

mod budget;
mod driver;
mod group;
mod log_state;
mod members;
mod message;
mod output;
mod placement;
mod publish;
mod raft_storage;
mod read;
mod replica;
mod status;
mod writes;

pub use budget::{Limits, ReplicationBudget};
pub use driver::{Driver, Host, Tick, TickSchedule};
pub use members::Members;
pub use message::{MAX_MESSAGE_BYTES, Message, MessageError};
use output::Output;
pub use output::{Cause, Event};
pub use placement::{PeerStatus, Placement, ReplicaId};
pub use publish::reserve_and_publish;
pub use read::{FinishedRead, LogRead};
pub use replica::{
    Replica, ReplicaConfig,
    lifecycle::{floor_after_restores, offset_beyond_lost_replicas},
    log_events::LogEvent,
};
pub use status::{Progress, Role, Status};
