//! A steady load on durable or quorum streams for tests that break brokers. It measures how long shards give no acks, and checks
//! all acks and deliveries against what the streams hold at the end. For consumer groups it has a worker, and a check of what all
//! workers have handled.

mod clients;
mod group_history;
mod history;
mod keyed;
mod load;
mod record;
mod times;
mod worker;

pub use clients::Pace;
pub use group_history::{GroupFault, GroupHistory, Place};
pub use keyed::KeyedLoad;
pub use load::Load;
pub use times::Times;
pub use worker::{POISON_HEADER, POISONED, WorkerEvents, work};
