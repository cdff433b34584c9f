//! Measures latency and throughput of a running broker through `felix-client`, and verifies every delivery.
//!
//! [`run_latency`] is what `felix bench` and `felix-bench latency` run. The other commands of `felix-bench` use the [`engine`].

mod class;
pub mod clock;
pub mod cpu;
pub mod engine;
pub mod environment;
mod measure;
mod options;
pub mod outcome;
pub mod pods;
pub mod result_file;
pub mod row;
mod session;
pub mod stream;
mod table;
pub mod units;

pub use class::Class;
pub use options::{Options, PolicyChoice, Target};
pub use result_file::open_json_file;
pub use session::{Results, follow_latency, run_latency};
pub use table::verdict;

/// Bytes by which a subscriber may lag before the publisher is paced.
pub const WINDOW_BYTES: u64 = 8 << 20;
