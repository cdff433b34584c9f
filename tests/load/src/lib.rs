//! A steady load on durable or quorum streams for tests that break brokers. It measures how long shards give no acks, and checks
//! all acks and deliveries against what the streams hold at the end.

mod clients;
mod history;
mod load;
mod record;
mod times;

pub use clients::Pace;
pub use load::Load;
pub use times::Times;
