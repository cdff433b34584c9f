//! Serves Kafka's clients. A topic is a stream and a partition is a shard. `broker/kafka-protocol/README.md` has the reasons.

mod brokers;
mod cache;
mod client;
mod closed;
pub(crate) mod connection;
pub(crate) mod context;
pub(crate) mod coordinator;
mod delete_records;
mod describe;
mod dispatch;
pub(crate) mod external;
mod fetch;
mod groups;
mod input;
mod list_offsets;
mod metadata;
mod output;
pub(crate) mod partition;
mod produce;
mod request;
mod sasl;
mod tls_input;
mod topic_ids;
mod topics;
mod transactions;
