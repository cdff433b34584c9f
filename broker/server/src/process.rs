//! The process: its settings, memory, files and keys, what it reports, and how it starts and stops.

pub(crate) mod broker;
pub(crate) mod check;
pub(crate) mod clock;
pub(crate) mod data_dir;
pub(crate) mod embedded;
pub(crate) mod fatal;
pub(crate) mod files;
pub(crate) mod gauge;
pub(crate) mod limits;
pub mod logging;
pub(crate) mod memory;
pub(crate) mod metrics;
pub mod reference;
pub(crate) mod server;
pub mod settings;
pub(crate) mod tls;
pub(crate) mod upkeep;
