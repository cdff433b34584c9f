//! The decisions about share groups (KIP-932). A share group is Felix's shared group of the same name, so the shards keep its records.
//!
//! The leader of a shard has a [`Session`] for each consumer, with the locks of its records. The coordinator only knows the [`Members`].

mod acknowledgements;
mod members;
mod session;
pub mod settings;

pub use acknowledgements::{Discarded, Reason, Settlements};
pub use members::{Heartbeat, ISOLATION_LEASE, MAX_MEMBER_ID_BYTES, Members};
pub use session::{Delivery, NextAcquisition, Rules, Session};
pub use settings::Settings;

/// The type of a share group in ListGroups, and its protocol type.
pub const GROUP_TYPE: &str = "share";
