//! The requests and responses of the advertised versions, with a module for each API.

pub mod api_versions;
pub mod fetch;
pub mod init_producer_id;
pub mod list_offsets;
pub mod metadata;
pub mod produce;
pub mod sasl;
mod topic;

pub use topic::Topic;
