//! What all other folders use: settings, clock, memory budget, files and keys, limits and counters.

pub(crate) mod clock;
pub(crate) mod data_dir;
pub mod fatal;
pub(crate) mod files;
pub(crate) mod limits;
pub mod logging;
pub(crate) mod memory;
pub(crate) mod metrics;
pub(crate) mod pool;
pub(crate) mod request_error;
pub(crate) mod session_clock;
pub mod settings;
pub(crate) mod shutdown;
pub(crate) mod stall_timeout;
pub(crate) mod tls;
pub(crate) mod warnings;
