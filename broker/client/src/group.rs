//! Consumer groups: a [`Member`] shares the records of a stream with the other members of its group, and gets each as a [`Job`].
//!
//! `state` makes all decisions, and is pure. `shared` puts it behind one lock, which the program's calls and the member's tasks
//! take. There is one task for each shard (`session`), and one for the timers (`tasks`).

mod arrival;
mod builder;
mod configure;
mod deliver_at;
mod job;
mod member;
mod session;
mod settle_error;
mod shard_change;
mod shared;
mod state;
mod tasks;
mod writer;

pub use builder::GroupBuilder;
pub use job::{Job, ReplyError};
pub use member::{GroupEvent, Member};
pub use settle_error::SettleError;
pub use shard_change::ShardChange;
