//! The requests and responses of the advertised versions, with a module for each API.

pub mod api_versions;
