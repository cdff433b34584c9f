//! The table of a stream's fields, and the releases whose formats a broker can write.
//!
//! A stream's spec has three types: the catalogue's is strict, that of the admin API's client is tolerant, and the FelixStream's
//! follows Kubernetes. [`STREAM_FIELDS`] has what they share, and works on the JSON of each. The README says how to add a field.

mod age;
mod benchmark;
mod charge;
mod field;
mod release;
mod stream;

pub use age::{exact_age, history_warning};
pub use benchmark::{benchmark_stream, is_benchmark_stream};
pub use charge::{log_charge, state_allowance};
pub use field::{Field, Kind, Scope};
pub use release::Release;
pub use stream::{MAX_AGE_SECONDS, MAX_SYNC_INTERVAL_SECONDS, STREAM_FIELDS};
