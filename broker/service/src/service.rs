//! What the broker does for its front ends, whichever protocol a request has come by. They and the admin API decode a
//! request, call this layer, and encode the response.

pub(crate) mod access;
pub(crate) mod dead_letters;
pub mod deletion;
pub(crate) mod get;
pub(crate) mod group_declaration;
pub(crate) mod group_names;
pub(crate) mod group_placement;
pub(crate) mod group_settings;
pub(crate) mod growth;
pub(crate) mod hosted_member;
pub(crate) mod job_list;
mod kafka_errors;
pub(crate) mod leaders;
pub(crate) mod local_shard;
pub mod log_health;
pub(crate) mod member;
pub(crate) mod member_settings;
pub mod near_jumps;
pub(crate) mod peers;
pub(crate) mod publisher;
pub(crate) mod reader;
mod repairs;
pub(crate) mod shard_report;
pub(crate) mod share_settings;
pub(crate) mod streams;
pub(crate) mod subscription;
pub(crate) mod table;
pub mod timestamp_search;
pub(crate) mod transactions;
pub mod volume_size;
